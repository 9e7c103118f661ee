//! What commands do to the rows: a function of the two and nothing else (I6). So the leader may work it out before they
//! are committed, and use it if those very commands then meet those very rows (decision 0060).

use benteng_host::planted::{Bug, planted};
use benteng_host::{Batch, KvView};
use benteng_meta::ids::CommandId;
use benteng_meta::{ClockRow, Envelope, Result, Tx, codec, query};

use crate::compare::Markers;
use crate::types::{Applied, LogId, Proposal};

/// A transaction of this size takes no further entry: a DELETE of a few bytes reads and moves thousands of rows.
const TX_BYTES: usize = 8 << 20;
/// Nor one that reads so many rows ahead: they are read again if it ends before their entries.
const AHEAD_ROWS: usize = 4096;

/// One write to the store, for as many entries as it has answers.
pub(super) struct Effect {
    pub(super) changes: Batch,
    pub(super) answers: Vec<Applied>,
    pub(super) clock: ClockRow,
    /// What the last entry is, if a view is wanted as of it.
    pub(super) marker: Option<CommandId>,
}

impl Effect {
    /// Of entries, each with its proposal if it holds one, until the transaction is full or a marker has come; one at least.
    pub(super) fn of<'a>(
        rows: &dyn KvView,
        entries: impl Iterator<Item = Option<&'a Proposal>>,
        markers: &Markers,
    ) -> Result<Effect> {
        let mut tx = Tx::new(rows);
        let (mut commands, mut ahead) = (Vec::with_capacity(entries.size_hint().0), Vec::new());
        let mut marker = None;
        for proposal in entries {
            let command = proposal.map(command).transpose()?;
            marker = command.as_ref().and_then(|command| markers.awaited(command));
            ahead.extend(command.iter().flat_map(benteng_meta::apply::asked_first));
            commands.push(command);
            if ahead.len() >= AHEAD_ROWS || marker.is_some() {
                break;
            }
        }
        tx.read_ahead(ahead)?;
        let mut answers = Vec::with_capacity(commands.len());
        for command in &commands {
            answers.push(command.as_ref().map_or(Ok(Applied::Nothing), |command| apply(&mut tx, command))?);
            if tx.bytes() >= TX_BYTES {
                break;
            }
        }
        let clock = query::clock(&tx)?;
        let marker = marker.filter(|_| answers.len() == commands.len());
        Ok(Effect { changes: tx.into_batch(), answers, clock, marker })
    }
}

/// The effect of a round that is not committed yet, and may never be.
pub(super) struct Foreseen {
    /// The last entry that the rows had in them.
    after: Option<LogId>,
    /// One for each answer.
    proposals: Vec<Proposal>,
    effect: Effect,
}

impl Foreseen {
    /// `rows` are as of the entry `after`.
    pub(super) fn new(
        rows: &dyn KvView,
        after: Option<LogId>,
        mut proposals: Vec<Proposal>,
        markers: &Markers,
    ) -> Result<Foreseen> {
        let effect = Effect::of(rows, proposals.iter().map(Some), markers)?;
        proposals.truncate(effect.answers.len());
        Ok(Foreseen { after, proposals, effect })
    }

    /// The effect, if the rows are still as of `last` and the committed `entries` begin with what was foreseen.
    pub(super) fn come_true<'a>(
        self,
        last: Option<LogId>,
        mut entries: impl Iterator<Item = Option<&'a Proposal>>,
    ) -> Option<Effect> {
        let same = self.proposals.iter().all(|proposal| entries.next() == Some(Some(proposal)));
        let same = same || planted(Bug::ForeseenIsTrusted);
        (self.after == last && same && !self.proposals.is_empty()).then_some(self.effect)
    }
}

/// Gateways decode what they are about to propose, so this fails on a newer version only.
fn command(proposal: &Proposal) -> Result<Envelope> {
    Ok(Envelope { stamp: proposal.stamp, ..codec::decode(&proposal.envelope)? })
}

fn apply(tx: &mut Tx<'_>, envelope: &Envelope) -> Result<Applied> {
    let outcome = match benteng_meta::apply::apply(tx, envelope) {
        Err(e) if planted(Bug::BrokenStateRejects) => Err(benteng_meta::Rejection::Invalid(e.to_string())),
        outcome => outcome?,
    };
    Ok(Applied::Outcome(Box::new(outcome)))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use benteng_meta::ids::*;
    use benteng_meta::{BlobRow, Body, Command, DeleteKey, ETag, ObjectRow, UsageRow, key};
    use bytes::Bytes;

    use super::*;
    use crate::wire::WireLogId;

    /// Four objects of `bytes`, and for each a DELETE that names it so many `times`.
    fn deletes(bytes: usize, times: usize) -> (BTreeMap<Bytes, Bytes>, Vec<Proposal>) {
        let (bucket, at) = (BucketId::default(), SiteTime(0));
        let usage = codec::encode(&UsageRow::default());
        let mut rows = BTreeMap::from([(key::site(), Bytes::new()), (key::usage(bucket), usage)]);
        let mut proposals = Vec::new();
        for n in 1..=4_u8 {
            let (blob, name) = (BlobId::from_random([n; 16]), n.to_string());
            let etag = ETag { md5: [0; 16], parts: None };
            let row = ObjectRow { blob, size: 0, etag, modified: at, seq: StateSeq(0), checksum: None };
            rows.insert(key::object(bucket, name.as_bytes()), codec::encode(&row));
            let (dek, body) = (Bytes::new(), Body::Inline(vec![0_u8; bytes].into()));
            let described = benteng_meta::Described::default();
            let row = BlobRow { bucket, key: name.clone(), size: 0, dek, checksum: None, described, body };
            rows.insert(key::blob(blob), codec::encode(&row));
            let keys = vec![DeleteKey { key: name, if_match: None }; times];
            let (id, command) = (CommandId::from_random([n; 16]), Command::DeleteObjects { bucket, keys });
            let envelope = codec::encode(&Envelope { id, stamp: at, deadline: at, gateway: None, command });
            proposals.push(Proposal { stamp: at, envelope });
        }
        (rows, proposals)
    }

    /// Of those DELETEs, `expected` go into the first write, foreseen or not.
    fn check(bytes: usize, times: usize, expected: usize) {
        let (rows, proposals) = deletes(bytes, times);
        let effect = Effect::of(&rows, proposals.iter().map(Some), &Markers::default()).expect("readable");
        assert_eq!(effect.answers.len(), expected);
        let foreseen = Foreseen::new(&rows, None, proposals.clone(), &Markers::default()).expect("readable");
        let foreseen = foreseen.come_true(None, proposals.iter().map(Some)).expect("nothing has changed");
        assert_eq!((foreseen.answers, foreseen.changes.ops), (effect.answers, effect.changes.ops));
    }

    #[test]
    fn i7_a_write_ends_with_the_entry_that_fills_it() {
        check(1, 1, 4);
        check(TX_BYTES / 2, 1, 2);
        check(1, AHEAD_ROWS / 3, 3);
    }

    #[test]
    fn i6_what_is_foreseen_holds_for_the_same_commands_on_the_same_rows_only() {
        let (rows, all) = deletes(1, 1);
        let id = |term| Some(LogId::from(WireLogId { term, index: 7 }));
        let holds = |last, entries: &[Option<&Proposal>]| {
            let foreseen = Foreseen::new(&rows, id(1), all[..2].to_vec(), &Markers::default());
            foreseen.expect("readable").come_true(last, entries.iter().copied()).is_some()
        };
        let later = Proposal { stamp: SiteTime(1), ..all[1].clone() };
        let (one, two, three) = (Some(&all[0]), Some(&all[1]), Some(&all[2]));
        assert!(holds(id(1), &[one, two]) && holds(id(1), &[one, two, three]));
        assert!(!holds(id(2), &[one, two]), "other rows");
        assert!(!holds(id(1), &[one]), "the second is not committed");
        assert!(!holds(id(1), &[one, three]) && !holds(id(1), &[None, one, two]));
        assert!(!holds(id(1), &[one, Some(&later)]), "sent again, and stamped again");
    }
}
