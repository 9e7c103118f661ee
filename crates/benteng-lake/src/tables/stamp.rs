//! The times in a table's metadata. Engines refuse a commit, and metadata, whose time lies over a minute before the last
//! one: a single stamp of a wrong clock would leave the table unchangeable, or unreadable (C4, decision 0047).

use std::collections::HashMap;

use iceberg::TableUpdate;
use iceberg::spec::{Operation, Snapshot, Summary, TableMetadata, TableMetadataBuilder};

use super::{Table, Tables};
use crate::{Error, Result};

/// Milliseconds by which another engine's clock may be ahead: as much as its signatures may (SigV4).
const AHEAD_MAX: i64 = 15 * 60_000;
/// Milliseconds by which a time may lie before the last one. Source: Apache Iceberg, `TableMetadata.ONE_MINUTE`.
const BEHIND_MAX: i64 = 60_000;

impl Tables {
    /// Site time in milliseconds.
    pub(crate) fn now(&self) -> i64 {
        self.0.group.site_time().0 / 1000
    }

    /// Site time in milliseconds, never before the table's last update.
    pub(crate) fn now_after(&self, metadata: &TableMetadata) -> i64 {
        self.now().max(metadata.last_updated_ms())
    }
}

/// Makes what `builder` builds be of the time `at`; `before`: what it began with, unless the table is new.
///
/// `iceberg` 0.10 reads the machine's clock unless a snapshot is added, and takes no other. So one is added and removed.
pub(super) fn stamped(
    builder: TableMetadataBuilder,
    before: Option<&TableMetadata>,
    at: i64,
) -> Result<TableMetadataBuilder> {
    let logged = |metadata: &TableMetadata| metadata.history().last().map(|entry| entry.snapshot_id);
    // The library removes no snapshot of a table whose log, which is optional, lacks the current one. Until
    // its next snapshot such a table has the machine's clock, and `check_order`.
    if before.is_some_and(|table| table.current_snapshot_id().is_some_and(|id| logged(table) != Some(id))) {
        return Ok(builder);
    }
    let is_free = |id: &i64| before.is_none_or(|table| table.snapshot_by_id(*id).is_none());
    let id = (0..=i64::MAX).find(is_free).unwrap_or_default();
    let passing = Snapshot::builder()
        .with_snapshot_id(id)
        .with_timestamp_ms(at)
        .with_sequence_number(before.map_or(0, TableMetadata::last_sequence_number))
        .with_row_range(before.map_or(0, TableMetadata::next_row_id), 0)
        .with_manifest_list("")
        .with_summary(Summary { operation: Operation::Append, additional_properties: HashMap::new() });
    Ok(builder.add_snapshot(passing.build())?.remove_snapshots(&[id]))
}

/// The library builds metadata that it refuses to read. Errors: `BadMetadata`: `next` is such.
pub(super) fn check_order(before: &TableMetadata, next: &TableMetadata) -> Result<()> {
    if before.last_updated_ms().saturating_sub(next.last_updated_ms()) > BEHIND_MAX {
        let why = "this node's clock is behind the table's last change; set it right, or use another node";
        return Err(Error::BadMetadata(why.to_owned()));
    }
    Ok(())
}

/// Errors: `BadMetadata`: another engine brings a snapshot from the future.
pub(super) fn check_snapshots(table: &Table, updates: &[TableUpdate]) -> Result<()> {
    let tables = &table.catalog.tables;
    let now = tables.now_after(&table.metadata).max(tables.0.group.wall().0 / 1000);
    for update in updates {
        let TableUpdate::AddSnapshot { snapshot } = update else { continue };
        let ahead = snapshot.timestamp_ms().saturating_sub(now);
        if ahead > AHEAD_MAX {
            return Err(Error::BadMetadata(format!(
                "the snapshot is {} minutes ahead of the site, and no other engine could commit until then; set your \
                 clock right",
                ahead / 60_000
            )));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use iceberg::spec::{
        FormatVersion, MAIN_BRANCH, Schema, SnapshotReference, SnapshotRetention, SortOrder,
        UnboundPartitionSpec,
    };

    use super::*;

    /// 2101: the machine's own clock is behind.
    const AT: i64 = 4_133_980_800_000;

    fn next(before: &TableMetadata, at: i64) -> TableMetadataBuilder {
        stamped(before.clone().into_builder(None), Some(before), at).expect("a stamp")
    }

    fn built(builder: TableMetadataBuilder) -> TableMetadata {
        builder.build().expect("it fits").metadata
    }

    fn appended(before: TableMetadata, id: i64) -> TableMetadata {
        let snapshot = Snapshot::builder()
            .with_snapshot_id(id)
            .with_timestamp_ms(AT)
            .with_sequence_number(before.next_sequence_number())
            .with_row_range(before.next_row_id(), 7)
            .with_manifest_list("s3://lake/t/list.avro")
            .with_summary(Summary { operation: Operation::Append, additional_properties: HashMap::new() });
        let builder = before.into_builder(None).set_branch_snapshot(snapshot.build(), MAIN_BRANCH);
        built(builder.expect("a snapshot"))
    }

    #[test]
    fn c4_a_stamp_changes_the_time_and_nothing_else() {
        for version in [FormatVersion::V1, FormatVersion::V2, FormatVersion::V3] {
            let schema = Schema::builder().build().expect("no columns");
            let (spec, order) = (UnboundPartitionSpec::builder().build(), SortOrder::unsorted_order());
            let new =
                TableMetadataBuilder::new(schema, spec, order, "s3://lake/t".into(), version, HashMap::new());
            let empty = built(stamped(new.expect("a table"), None, AT).expect("a stamp"));
            assert_eq!((empty.last_updated_ms(), empty.snapshots().len()), (AT, 0));
            let table = appended(appended(empty.clone(), 0), 1);
            assert_eq!(built(next(&table, AT)), table, "{version}");

            let unstamped =
                TableMetadataBuilder::new_from_metadata(empty.clone(), Some("s3://lake/t/0.json".into()));
            let unstamped = built(unstamped);
            let json = serde_json::to_vec(&unstamped).expect("it can be written");
            assert!(serde_json::from_slice::<TableMetadata>(&json).is_err(), "the library minds no more");
            assert!(check_order(&empty, &unstamped).is_err() && check_order(&empty, &table).is_ok());

            let back = SnapshotReference::new(0, SnapshotRetention::branch(None, None, None));
            let back = built(next(&table, AT + 5).set_ref(MAIN_BRANCH, back).expect("it is there"));
            let log: Vec<_> =
                back.history().iter().map(|entry| (entry.snapshot_id, entry.timestamp_ms)).collect();
            assert_eq!((log, back.last_updated_ms()), (vec![(0, AT), (1, AT), (0, AT + 5)], AT + 5));
        }
    }
}
