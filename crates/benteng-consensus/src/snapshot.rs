//! Snapshots that this node hands out: it keeps a view open under a session, from which `fetch` pulls (S5).

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use benteng_host::{Host, KvView, Mono, Visit};
use benteng_meta::ids::NodeId;
use bytes::Bytes;

use crate::state::{Rows, State};
use crate::wire::*;

/// Bytes of rows in one page.
const PAGE_BYTES: usize = 512 << 10;
/// A session that nobody pulled from for so long is dropped: its view pins old data.
const IDLE: Duration = Duration::from_secs(600);
/// Sessions open at once.
const SESSIONS_MAX: usize = 8;
/// How long after its last page both ends try to go on with a transfer that was cut off.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);
/// Between two tries.
pub(crate) const AGAIN: Duration = Duration::from_millis(200);

/// Whether the way has failed, not the other end.
pub(crate) fn is_cut_off(e: &benteng_rpc::Error) -> bool {
    use benteng_rpc::Error::{Closed, DeadlinePassed, Unreachable};
    matches!(e, Closed { .. } | DeadlinePassed { .. } | Unreachable { .. })
}

struct Open {
    rows: Arc<Rows>,
    meta: WireSnapshotMeta,
    used: Mono,
    /// Whether a page was asked for.
    begun: bool,
}

/// The snapshots that this node is handing out.
pub(crate) struct Sessions {
    host: Host,
    open: Mutex<BTreeMap<u64, Open>>,
    /// What each member was offered last: the session, and the log index that it covers.
    offered: Mutex<BTreeMap<NodeId, (u64, u64)>>,
}

/// Ends its session when dropped.
pub(crate) struct Session {
    sessions: Arc<Sessions>,
    number: u64,
}

impl Session {
    pub(crate) fn number(&self) -> u64 {
        self.number
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.sessions.lock().remove(&self.number);
    }
}

impl Sessions {
    pub(crate) fn new(host: Host) -> Arc<Sessions> {
        Arc::new(Sessions { host, open: Mutex::default(), offered: Mutex::default() })
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Open>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Opens a session for `member`; it lives as long as the returned guard.
    pub(crate) fn open(self: &Arc<Self>, member: NodeId, rows: Arc<Rows>, meta: WireSnapshotMeta) -> Session {
        let covered = meta.last.map_or(0, |last| last.index);
        let number = self.insert(rows, meta);
        self.offers().insert(member, (number, covered));
        Session { sessions: self.clone(), number }
    }

    fn offers(&self) -> MutexGuard<'_, BTreeMap<NodeId, (u64, u64)>> {
        self.offered.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The log index of the last snapshot for `member`, also once it is installed.
    pub(crate) fn offered_to(&self, member: NodeId) -> Option<u64> {
        self.offers().get(&member).map(|(_, covered)| *covered)
    }

    /// Whether that one is still offered, and a page of it was pulled within [`PATIENCE`].
    pub(crate) fn is_pulled_by(&self, member: NodeId) -> bool {
        let Some((number, _)) = self.offers().get(&member).copied() else { return false };
        self.lock()
            .get(&number)
            .is_some_and(|open| open.begun && self.host.clock.now().since(open.used) < PATIENCE)
    }

    /// Ends the sessions that nobody pulls from: who begins one by a pull never says that it is done.
    pub(crate) fn expire(&self) {
        let now = self.host.clock.now();
        self.lock().retain(|_, session| now.since(session.used) < IDLE);
    }

    fn insert(&self, rows: Arc<Rows>, meta: WireSnapshotMeta) -> u64 {
        let number = benteng_host::random_u64(&*self.host.random);
        let now = self.host.clock.now();
        let mut open = self.lock();
        while open.len() >= SESSIONS_MAX {
            let oldest = open.iter().min_by_key(|(_, session)| session.used).map(|(number, _)| *number);
            oldest.and_then(|number| open.remove(&number));
        }
        open.insert(number, Open { rows, meta, used: now, begun: false });
        number
    }

    /// Answers a pull; without a session it begins one over `state`. A page ends before a row that cannot be read;
    /// the next pull gets the error.
    pub(crate) fn pull(&self, state: &State, pull: &WirePull) -> Result<Option<WirePage>, crate::Error> {
        let number = match pull.session {
            Some(number) => number,
            None => {
                let (rows, standing) = state.snapshot()?;
                let meta = crate::types::SnapshotMeta {
                    last_log_id: standing.last,
                    last_membership: standing.membership,
                };
                self.insert(Arc::new(rows), (&meta).into())
            }
        };
        let (rows, meta) = {
            let now = self.host.clock.now();
            let mut open = self.lock();
            let Some(session) = open.get_mut(&number) else { return Ok(None) };
            (session.used, session.begun) = (now, true);
            (session.rows.clone(), session.meta.clone())
        };
        let from = pull.after.as_ref().map_or_else(Vec::new, |after| [after, &[0][..]].concat());
        let mut page = WirePage { session: number, meta, rows: Vec::new(), more: false };
        let mut bytes = 0;
        let read = rows.scan(&from, &[], &mut |key, value| {
            if bytes >= PAGE_BYTES {
                page.more = true;
                return Visit::Break(());
            }
            bytes += key.len() + value.len();
            page.rows.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)));
            Visit::Continue(())
        });
        if let Err(e) = read {
            if page.rows.is_empty() && pull.session.is_some() {
                return Err(benteng_meta::Error::from(e).into());
            }
            page.more = true;
        }
        Ok(Some(page))
    }
}
