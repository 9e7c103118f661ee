//! Where the terms of the committed log begin and end, also behind its purge (decision 0054).
//!
//! Any two committed entries stand in one log. So a node may know as few of them as it likes: it then misses a fork, and
//! never sees one where there is none. Source: the leader epochs of Kafka's KIP-101.

use crate::wire::WireLogId;

/// Entries that are remembered: those of 256 terms at least.
const KEPT: usize = 512;

/// The first and the last entry of each term that are known to be committed, oldest first.
#[derive(Default)]
pub(super) struct Terms(Vec<WireLogId>);

impl Terms {
    /// Takes in committed entries, oldest first. What contradicts them was of a history that has been given up (S7).
    pub(super) fn learn(&mut self, committed: &[WireLogId]) {
        self.0.retain(|known| fits_all(*known, committed));
        self.0.extend(newest(committed));
        self.0.sort_by_key(|id| id.index);
        let terms = self.0.chunk_by(|a, b| a.term == b.term);
        let mut bounds: Vec<_> = terms.flat_map(|term| [term[0], term[term.len() - 1]]).collect();
        bounds.dedup();
        self.0 = newest(&bounds).to_vec();
    }

    pub(super) fn bounds(&self) -> &[WireLogId] {
        &self.0
    }

    /// Without the end of the newest term, which moves with each commit.
    pub(super) fn settled(&self) -> &[WireLogId] {
        match self.0.as_slice() {
            [.., first, last] if first.term == last.term => &self.0[..self.0.len() - 1],
            all => all,
        }
    }
}

fn newest(ids: &[WireLogId]) -> &[WireLogId] {
    &ids[ids.len().saturating_sub(KEPT)..]
}

/// Terms never fall along a log.
pub(super) fn fit_one_log(a: WireLogId, b: WireLogId) -> bool {
    a.term == b.term || a.term.cmp(&b.term) == a.index.cmp(&b.index)
}

/// Whether `id` can stand in the log of `others`.
pub(super) fn fits_all(id: WireLogId, others: &[WireLogId]) -> bool {
    newest(others).iter().all(|other| fit_one_log(id, *other))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn log(terms: impl IntoIterator<Item = u64>) -> Vec<WireLogId> {
        terms.into_iter().zip(0..).map(|(term, index)| WireLogId { term, index }).collect()
    }

    fn logs() -> impl Strategy<Value = Vec<WireLogId>> {
        prop::collection::vec(0..4_u64, 1..12).prop_map(|mut terms| {
            terms.sort_unstable();
            log(terms)
        })
    }

    fn learnt(log: &[WireLogId]) -> Terms {
        let mut terms = Terms::default();
        log.chunks(3).for_each(|some| terms.learn(some));
        terms
    }

    proptest! {
        #[test]
        fn s3_bounds_fit_unless_an_index_has_two_terms(a in logs(), b in logs()) {
            let fit = learnt(&a).bounds().iter().all(|id| fits_all(*id, learnt(&b).bounds()));
            prop_assert_eq!(fit, a.iter().zip(&b).all(|(a, b)| a == b));
        }

        #[test]
        fn s7_a_history_that_was_given_up_accuses_nobody(old in logs(), new in logs()) {
            let mut terms = learnt(&old);
            terms.learn(learnt(&new).bounds());
            prop_assert!(new.iter().all(|id| fits_all(*id, terms.bounds())));
        }
    }

    #[test]
    fn i7_the_newest_terms_are_kept_and_a_commit_unsettles_none() {
        let long = log(0..2000);
        let mut terms = learnt(&long);
        assert_eq!(terms.settled(), &long[2000 - KEPT..]);
        terms = learnt(&log([1, 1, 2]));
        terms.learn(&[WireLogId { term: 2, index: 9 }]);
        assert_eq!(terms.settled(), log([1, 1, 2]));
    }
}
