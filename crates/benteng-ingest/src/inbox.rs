//! Files that are dropped by S3: `satu-data-inbox/<agency>/<file>` becomes tables, and a letter about it lies beside it.
//! Who may write to the bucket speaks for all agencies there.

use std::collections::HashSet;
use std::time::Duration;

use benteng_consensus::Group;
use benteng_lake::Viewer;
use benteng_meta::query::Listed;
use benteng_meta::{DeleteKey, Match, Rejection};
use benteng_objects::{Bucket, GetOptions, ListAfter, ListOptions, PutOptions};
use benteng_sheets::{Message, Severity, Text, Unpivot};
use bytes::{Bytes, BytesMut};
use futures::TryStreamExt;
use futures::future::BoxFuture;
use tokio::time::sleep;

use crate::files::identifier;
use crate::{Error, Files, Handed, Receipt, Result, Status};

/// Where files are dropped.
const INBOX: &str = "satu-data-inbox";
/// The folder of an agency that its letters are in.
const LETTERS: &str = "laporan";
/// Between two looks.
const LOOK: Duration = Duration::from_secs(5);
/// Files that one look takes.
const FILES: usize = 100;

/// A file in the inbox.
struct Dropped<'a> {
    key: &'a str,
    opd: &'a str,
    name: &'a str,
}

impl<'a> Dropped<'a> {
    /// `None` for what is no file of an agency: a folder, a letter.
    fn of(key: &'a str) -> Option<Dropped<'a>> {
        let (opd, rest) = key.split_once('/')?;
        let name = rest.rsplit('/').next().filter(|name| !name.is_empty())?;
        (!opd.is_empty() && !rest.starts_with(&format!("{LETTERS}/"))).then_some(Dropped { key, opd, name })
    }
}

impl Files {
    /// Takes what is dropped, again and again, while this node leads.
    pub fn keep_inbox<'a>(&'a self, group: &'a Group) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            loop {
                sleep(LOOK).await;
                if group.is_leader()
                    && let Err(e) = self.empty_inbox().await
                {
                    tracing::info!(error = %e, "files in the inbox wait");
                }
            }
        })
    }

    async fn empty_inbox(&self) -> Result<()> {
        let bucket = self.bucket(INBOX).await?;
        let mut after = ListAfter::Start;
        // Agencies of which a file has failed: their later ones must not overtake it.
        let mut waiting = HashSet::new();
        loop {
            let options = ListOptions { after, limit: FILES, ..ListOptions::default() };
            let page = self.objects.list(&bucket, &options).await?;
            for line in &page.lines {
                let Listed::Row(key, row) = line else { continue };
                let Some(dropped) = Dropped::of(key) else { continue };
                let agency = identifier("agency", dropped.opd).unwrap_or_else(|_| dropped.opd.to_owned());
                if waiting.contains(&agency) {
                    continue;
                }
                if let Err(e) = self.take(&bucket, &dropped, &Match::Tags(vec![row.etag])).await {
                    let Dropped { opd, name, .. } = dropped;
                    tracing::warn!(error = %e, opd, file = name, "a dropped file waits, and its agency's later ones");
                    waiting.insert(agency);
                }
            }
            match page.lines.last() {
                Some(last) if page.more => after = ListAfter::Line(last.name().to_owned()),
                _ => return Ok(()),
            }
        }
    }

    /// Imports a file, writes the letter, and takes the file out of the inbox unless there is another one by now.
    async fn take(&self, bucket: &Bucket, dropped: &Dropped<'_>, seen: &Match) -> Result<()> {
        let Dropped { key, opd, name } = *dropped;
        let turn = self.turn().await?;
        let got = self.objects.get(bucket, key, GetOptions::default()).await?;
        let letter = if got.size > Files::bytes_max() {
            let limit = Files::bytes_max() >> 20;
            format!(
                "{name}\n\nDitolak: berkas lebih dari {limit} MiB; bagilah.\nRefused: the file has more than {limit} MiB; split it.\n"
            )
        } else {
            let bytes = got.body.try_collect::<BytesMut>().await?.freeze();
            let file = Handed {
                opd: opd.to_owned(),
                dataset: None,
                name: name.to_owned(),
                bytes,
                unpivot: Unpivot::default(),
            };
            match self.import(turn, &Viewer::site().0, file).await {
                Ok(receipt) => letter(&receipt),
                Err(e @ Error::Name { .. }) => format!("{name}\n\nDitolak / refused: {e}\n"),
                // The site's trouble: the file stays, and is taken later.
                Err(e) => return Err(e),
            }
        };
        let to = format!("{opd}/{LETTERS}/{name}.txt");
        let letter = Bytes::from(letter);
        let options = PutOptions { length: u64::try_from(letter.len()).ok(), ..PutOptions::default() };
        self.objects.put(bucket, &to, options, Box::pin(futures::stream::iter([Ok(letter)]))).await?;
        let gone = vec![DeleteKey { key: key.to_owned(), if_match: Some(seen.clone()) }];
        for outcome in self.objects.delete(bucket, gone).await? {
            match outcome {
                // Somebody has dropped a newer one, or taken it away.
                Ok(()) | Err(Rejection::PreconditionFailed | Rejection::NoSuchKey) => {}
                Err(e) => return Err(benteng_objects::Error::Rejected(e).into()),
            }
        }
        tracing::info!(opd, file = name, "a dropped file was taken");
        Ok(())
    }
}

/// What the agency reads about its file, in Indonesian and English.
fn letter(receipt: &Receipt) -> String {
    let mut out = format!("{}\n", receipt.report.file);
    for (english, words) in [
        (
            false,
            [
                "Diterima",
                "Tidak berubah sejak kiriman terakhir",
                "Ditolak",
                "baris",
                "disisihkan",
                "Perlu diperiksa",
                "Keterangan",
            ],
        ),
        (
            true,
            [
                "Imported",
                "Unchanged since the last delivery",
                "Refused",
                "rows",
                "set aside",
                "Please check",
                "Notes",
            ],
        ),
    ] {
        let [imported, unchanged, refused, rows, aside, check, notes] = words;
        let status = match receipt.status {
            Status::Imported => imported,
            Status::Unchanged => unchanged,
            Status::Refused => refused,
        };
        out.push_str(&format!("\n== {status}\n"));
        for table in &receipt.tables {
            out.push_str(&format!("- {}: {} {rows}, {} {aside}\n", table.table, table.rows, table.set_aside));
        }
        for (title, grave) in [(check, true), (notes, false)] {
            let mut messages = receipt
                .report
                .all()
                .filter(|message| (message.severity != Severity::Info) == grave)
                .peekable();
            if messages.peek().is_some() {
                out.push_str(&format!("\n{title}:\n"));
            }
            messages.for_each(|message| out.push_str(&line(message, english)));
        }
    }
    out
}

fn line(message: &Message, english: bool) -> String {
    let said = |text: &Text| if english { text.en.clone() } else { text.id.clone() };
    let mut out = format!("- {}", said(&message.text));
    if let Some(action) = &message.action {
        out.push_str(&format!(" → {}", said(action)));
    }
    if !message.cells.is_empty() {
        out.push_str(&format!(" [{}]", message.cells.join(", ")));
    }
    out.push('\n');
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_lie_in_the_folder_of_their_agency() {
        let check = |key: &str, expected: Option<(&str, &str)>| {
            assert_eq!(Dropped::of(key).map(|dropped| (dropped.opd, dropped.name)), expected, "{key}");
        };
        check("dinkes/Data 2024.xlsx", Some(("dinkes", "Data 2024.xlsx")));
        check("dinkes/2024/triwulan 1/a.csv", Some(("dinkes", "a.csv")));
        for key in ["a.csv", "/a.csv", "dinkes/", "dinkes/2024/", "dinkes/laporan/a.csv.txt"] {
            check(key, None);
        }
    }
}
