//! Commits of one table take turns on a node: of several at once all but one would be lost, and made again. Other nodes
//! still race; compare and swap decides (L1).

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use benteng_host::{random_u64, sleep};
use benteng_meta::ids::RelationId;
use tokio::sync::{Mutex as Turn, OwnedMutexGuard};

use super::Tables;

/// How often a commit is tried on a newer state before its writer is told.
pub(super) const TRIES: usize = 100;
/// A commit that lost a race waits for up to this before its second try, twice as long before each later one.
const PAUSE: Duration = Duration::from_millis(10);

impl Tables {
    /// Waits after a race that another node has won: whoever tries again at once does the others' work for nothing.
    pub(crate) async fn give_way(&self, tried: usize) {
        let most = PAUSE.saturating_mul(1 << tried.min(5)).as_micros();
        let pause = u128::from(random_u64(&*self.0.host.random)) % most.max(1);
        sleep(&*self.0.host.clock, Duration::from_micros(u64::try_from(pause).unwrap_or_default())).await;
    }
}

/// Who commits to which table.
#[derive(Debug, Default)]
pub(crate) struct Turns(Mutex<HashMap<RelationId, Weak<Turn<()>>>>);

impl Turns {
    /// Waits for the turn at each of some tables, which ends when the guards are dropped. Says whether somebody else
    /// was before.
    pub(crate) async fn take(&self, mut tables: Vec<RelationId>) -> (Vec<OwnedMutexGuard<()>>, bool) {
        // In one order everywhere: nobody waits for who waits for him.
        tables.sort_unstable();
        tables.dedup();
        let (mut held, mut waited) = (Vec::with_capacity(tables.len()), false);
        for table in tables {
            let turn = self.of(table);
            held.push(if let Ok(free) = Arc::clone(&turn).try_lock_owned() {
                free
            } else {
                waited = true;
                turn.lock_owned().await
            });
        }
        (held, waited)
    }

    fn of(&self, table: RelationId) -> Arc<Turn<()>> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(turn) = all.get(&table).and_then(Weak::upgrade) {
            return turn;
        }
        all.retain(|_, turn| turn.strong_count() > 0);
        let turn = Arc::new(Turn::new(()));
        all.insert(table, Arc::downgrade(&turn));
        turn
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    #[tokio::test]
    async fn one_table_has_one_turn_and_none_is_kept() {
        let (turns, [a, b]) = (Turns::default(), [1, 2].map(|n| RelationId(Uuid::from_u128(n))));
        let (held, waited) = turns.take(vec![b, a, b]).await;
        assert_eq!((held.len(), waited), (2, false));
        assert!(turns.of(a).try_lock().is_err());
        drop(held);
        assert!(!turns.take(vec![a]).await.1);
        turns.of(b);
        assert_eq!(turns.0.lock().expect("sound").len(), 1, "what nobody holds is forgotten");
    }
}
