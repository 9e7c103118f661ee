//! Snapshots that this node hands out: it keeps a view open under a session, from which `fetch` pulls (S5).

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use benteng_host::{Host, KvView, Mono, Visit};
use bytes::Bytes;

use crate::state::{Rows, State};
use crate::wire::*;

/// Bytes of rows in one page.
const PAGE_BYTES: usize = 512 << 10;
/// A session that nobody pulled from for so long is dropped: its view pins old data.
const IDLE: Duration = Duration::from_secs(600);
/// Sessions open at once.
const SESSIONS_MAX: usize = 8;

struct Open {
    rows: Arc<Rows>,
    meta: WireSnapshotMeta,
    used: Mono,
}

/// The snapshots that this node is handing out.
pub(crate) struct Sessions {
    host: Host,
    open: Mutex<BTreeMap<u64, Open>>,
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
        Arc::new(Sessions { host, open: Mutex::default() })
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Open>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Opens a session that lives as long as the returned guard.
    pub(crate) fn open(self: &Arc<Self>, rows: Arc<Rows>, meta: WireSnapshotMeta) -> Session {
        let number = self.insert(rows, meta);
        Session { sessions: self.clone(), number }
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
        open.insert(number, Open { rows, meta, used: now });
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
            session.used = now;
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
