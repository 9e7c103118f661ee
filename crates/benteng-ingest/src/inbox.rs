//! Files that are dropped by S3: `satu-data-inbox/<agency>/<file>` becomes tables, and a letter about it lies beside it.
//! Who may write to the bucket speaks for all agencies there.

use std::collections::{HashMap, HashSet};
use std::io::ErrorKind;
use std::time::Duration;

use benteng_consensus::Group;
use benteng_lake::Viewer;
use benteng_meta::query::Listed;
use benteng_meta::{DeleteKey, ETag, Match, Rejection};
use benteng_objects::{Bucket, GetOptions, ListAfter, ListOptions, PutOptions};
use benteng_sheets::{Message, Severity, Text, Unpivot};
use benteng_telemetry::Micros;
use bytes::{Bytes, BytesMut};
use futures::TryStreamExt;
use futures::future::BoxFuture;
use ring::digest::{SHA256, digest};
use tokio::time::sleep;

use crate::files::{ARCHIVE, identifier};
use crate::{Error, Files, Handed, Receipt, Result, Status};

/// Where files are dropped.
const INBOX: &str = "satu-data-inbox";
/// The folder of an agency that its letters are in.
const LETTERS: &str = "laporan";
/// Between two looks.
const LOOK: Duration = Duration::from_secs(5);
/// Looks between two warnings of a file that goes on failing: an hour.
const REMINDER: u32 = 720;
/// Files that one look takes.
const FILES: usize = 100;
/// The folder of the archive with an empty object `<entity tag>/<start of the process>` while a file is taken.
const READING: &str = "_reading";
/// Processes that may end over one file before it is refused unread. The first may have lost its power.
const ENDED_MAX: usize = 2;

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
            let started = Micros(self.lake.now().0);
            let mut failed = HashMap::new();
            loop {
                sleep(LOOK).await;
                if group.is_leader()
                    && let Err(e) = self.empty_inbox(started, &mut failed).await
                {
                    tracing::info!(error = %e, "files in the inbox wait");
                }
            }
        })
    }

    /// `failed`: of each agency that waits, the key of the file and how often it has failed since the last warning.
    async fn empty_inbox(&self, started: Micros, failed: &mut HashMap<String, (String, u32)>) -> Result<()> {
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
                if let Err(e) = self.take_noted(&bucket, &dropped, row.etag, started).await {
                    let Dropped { opd, name, .. } = dropped;
                    let same = failed.get(&agency).filter(|(before, _)| before == key);
                    let times = same.map_or(0, |(_, times)| (times + 1) % REMINDER);
                    if times == 0 {
                        tracing::warn!(error = %e, opd, file = name, "a dropped file waits, and its agency's later ones");
                    }
                    failed.insert(agency.clone(), (key.clone(), times));
                    waiting.insert(agency);
                }
            }
            match page.lines.last() {
                Some(last) if page.more => after = ListAfter::Line(last.name().to_owned()),
                _ => break,
            }
        }
        failed.retain(|agency, _| waiting.contains(agency));
        Ok(())
    }

    /// Takes a file under a note that outlives the process. Without it, a file that takes all memory of the machine
    /// would end every next reader or leader, for ever.
    async fn take_noted(
        &self,
        bucket: &Bucket,
        dropped: &Dropped<'_>,
        etag: ETag,
        started: Micros,
    ) -> Result<()> {
        let archive = self.bucket(ARCHIVE).await?;
        let prefix = format!("{READING}/{etag}/");
        let own = format!("{prefix}{}", started.0);
        let options = ListOptions { prefix, limit: FILES, ..ListOptions::default() };
        let page = self.objects.list(&archive, &options).await?;
        let mut others: Vec<String> = page.lines.iter().map(|line| line.name().to_owned()).collect();
        others.retain(|key| *key != own);
        self.note(&archive, &own).await?;
        let taken = self.take(bucket, dropped, &Match::Tags(vec![etag]), others.len()).await;
        if matches!(&taken, Err(Error::Reader(e)) if e.kind() == ErrorKind::Interrupted) {
            self.note(&archive, &format!("{own}-reader-{}", self.lake.now().0)).await?;
        }
        let mut gone = if taken.is_ok() { others } else { Vec::new() };
        gone.push(own);
        let gone: Vec<DeleteKey> = gone.into_iter().map(|key| DeleteKey { key, if_match: None }).collect();
        if let Err(e) = self.objects.delete(&archive, gone).await {
            tracing::info!(error = %e, "the note that a dropped file is being read stays");
        }
        taken
    }

    async fn note(&self, archive: &Bucket, key: &str) -> Result<()> {
        let options = PutOptions { length: Some(0), ..PutOptions::default() };
        self.objects.put(archive, key, options, Box::pin(futures::stream::empty())).await?;
        Ok(())
    }

    /// Keeps a file that is not read again; returns the letter about it.
    async fn give_up(&self, file: &Handed) -> Result<String> {
        let (opd, name) = (identifier("agency", &file.opd)?, &file.name);
        let sha256 = hex::encode(digest(&SHA256, &file.bytes));
        let original = self.keep(&opd, &sha256, file).await?;
        tracing::error!(original, "processes ended over a dropped file; it is refused, look at it");
        Ok(format!(
            "{name}\n\nDitolak: pembacaan berkas terputus {ENDED_MAX} kali; bagilah, atau hubungi pengelola.\n\
             Refused: reading the file broke off {ENDED_MAX} times; split it, or ask the operator.\n{original}\n"
        ))
    }

    /// Imports a file, writes the letter, and takes the file out of the inbox unless there is another one by now.
    /// `ended`: how many processes began with it and did not finish.
    async fn take(&self, bucket: &Bucket, dropped: &Dropped<'_>, seen: &Match, ended: usize) -> Result<()> {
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
            let answer = if ended < ENDED_MAX {
                self.import(turn, &Viewer::site().0, file).await.map(|receipt| letter(&receipt))
            } else {
                self.give_up(&file).await
            };
            match answer {
                Ok(letter) => letter,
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
