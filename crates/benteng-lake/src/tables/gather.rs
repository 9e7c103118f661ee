//! Few manifests rather than many. Each append brings one of its own, and whoever plans a query or commits reads them
//! all; so now and then many small ones become one.

use std::collections::HashSet;

use futures::{StreamExt, TryStreamExt};
use iceberg::spec::{FormatVersion, ManifestContentType, ManifestFile, UNASSIGNED_SEQUENCE_NUMBER};

use super::catalog::{Table, is_data};
use super::produce::{Stage, again};
use crate::Result;

/// A table whose property says `false` keeps each manifest as it was written.
const ENABLED: &str = "commit.manifest-merge.enabled";
/// So many manifests are left alone; a table's property may say otherwise.
const FEW: (&str, usize) = ("commit.manifest.min-count-to-merge", 100);
/// Bytes of a manifest that gets no more entries, about.
const FULL: i64 = 8 << 20;
/// Manifests that are read at once.
const READ_AHEAD: usize = 8;

impl Stage<'_> {
    /// The manifests of a table's next snapshot, those of data files in few pieces. Those that come with the snapshot
    /// stay as they are: should another commit be faster, they are named again.
    ///
    /// Source: Apache Iceberg, table properties "Write properties", `commit.manifest`.
    pub(super) async fn gathered(
        &self,
        table: &Table,
        manifests: Vec<ManifestFile>,
    ) -> Result<Vec<ManifestFile>> {
        let properties = table.metadata.properties();
        let few = properties.get(FEW.0).and_then(|count| count.parse().ok()).unwrap_or(FEW.1);
        // Rows of version 3 are numbered by the manifest that lists them.
        if manifests.len() <= few
            || table.metadata.format_version() == FormatVersion::V3
            || properties.get(ENABLED).is_some_and(|enabled| enabled == "false")
        {
            return Ok(manifests);
        }
        let spec = table.metadata.default_partition_spec();
        let fits = |manifest: &ManifestFile| {
            is_data(manifest)
                && manifest.partition_spec_id == spec.spec_id()
                && manifest.sequence_number != UNASSIGNED_SEQUENCE_NUMBER
        };
        let sizes = manifests.iter().enumerate().filter(|(_, manifest)| fits(manifest));
        let sizes: Vec<(usize, i64)> = sizes.map(|(at, manifest)| (at, manifest.manifest_length)).collect();
        if sizes.len() <= few {
            return Ok(manifests);
        }
        let kinds = spec.partition_type(table.metadata.current_schema())?;
        let mut all: Vec<Option<ManifestFile>> = manifests.into_iter().map(Some).collect();
        for group in groups(&sizes) {
            let parts: Vec<ManifestFile> = group.iter().filter_map(|at| all[*at].take()).collect();
            let room = table.room();
            let reads: Vec<_> = parts.iter().map(|part| table.entries_within(part, &room)).collect();
            let entries: Vec<_> = futures::stream::iter(reads).buffered(READ_AHEAD).try_collect().await?;
            let living = || entries.iter().flat_map(|part| part.iter()).filter(|entry| entry.is_alive());
            if living().next().is_some() {
                let fill = |writer: &mut _| {
                    living().try_for_each(|entry| again(writer, entry, &kinds, &HashSet::new()))
                };
                all[group[0]] = Some(self.manifest(spec, ManifestContentType::Data, fill).await?);
            }
        }
        Ok(all.into_iter().flatten().collect())
    }
}

/// Which manifests become one, the oldest first: of neighbours as many as a full one holds. The newest are put together
/// first, so that what is nearly full is not written again with each few that come.
fn groups(sizes: &[(usize, i64)]) -> Vec<Vec<usize>> {
    let (mut out, mut bytes) = (vec![Vec::new()], 0_i64);
    for (at, size) in sizes.iter().rev() {
        bytes = bytes.saturating_add(*size);
        if bytes > FULL {
            out.push(Vec::new());
            bytes = *size;
        }
        out.last_mut().into_iter().for_each(|group| group.push(*at));
    }
    out.retain(|group| group.len() > 1);
    out.iter_mut().for_each(|group| group.reverse());
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_manifests_become_one_and_full_ones_stay() {
        let check = |sizes: &[i64], expected: &[&[usize]]| {
            let sizes: Vec<(usize, i64)> = sizes.iter().copied().enumerate().collect();
            assert_eq!(groups(&sizes), expected, "{sizes:?}");
        };
        check(&[], &[]);
        check(&[5], &[]);
        check(&[5, 5, 5], &[&[0, 1, 2]]);
        check(&[FULL - 10, 5, 6], &[&[1, 2]]);
        check(&[FULL - 11, 5, 6], &[&[0, 1, 2]]);
        check(&[FULL, FULL + 1, 5], &[]);
        check(&[5, 5, FULL - 7, 3, 4], &[&[2, 3, 4], &[0, 1]]);
    }
}
