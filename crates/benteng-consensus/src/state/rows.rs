//! The state as readers see it: keys without group and installation, values opened.

use std::sync::Arc;

use benteng_host::{KvView, Step, Visit, prefix_end};
use benteng_keys::ValueOpener;
use benteng_meta::key::{self, Table};
use bytes::Bytes;

use super::hot::Hot;
use crate::damage::Damage;

/// The group's rows, plain: keys without prefix, values opened.
pub(crate) struct Rows {
    pub(super) view: Arc<dyn KvView>,
    /// Of group and installation.
    pub(super) prefix: Bytes,
    pub(super) opener: Arc<ValueOpener>,
    /// Told when a row does not open (S6).
    pub(super) damage: Damage,
    /// What is kept in memory, and the age of the view.
    pub(super) hot: (Arc<Hot>, u64),
}

impl Rows {
    fn full(&self, key: &[u8]) -> Vec<u8> {
        [&self.prefix, key].concat()
    }

    fn bounds(&self, from: &[u8], to: &[u8]) -> (Vec<u8>, Vec<u8>) {
        (self.full(from), if to.is_empty() { prefix_end(&self.prefix) } else { self.full(to) })
    }

    fn open(&self, full: &[u8], sealed: &[u8]) -> benteng_host::Result<Bytes> {
        self.opener.open(full, sealed).map_err(|e| self.damaged(e))
    }

    fn damaged(&self, e: benteng_keys::Error) -> benteng_host::Error {
        self.damage.meet();
        let source = std::io::Error::new(std::io::ErrorKind::InvalidData, e);
        benteng_host::Error::new("open", "a row of the state", source)
    }

    fn walk(
        &self,
        from: &[u8],
        to: &[u8],
        back: bool,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit,
    ) -> benteng_host::Result<()> {
        let (from, to) = self.bounds(from, to);
        let (mut values, mut failed) = (self.opener.series(), None);
        let each = &mut |full: &[u8], sealed: &[u8]| match values.open(full, sealed) {
            Ok(value) => visit(full.get(self.prefix.len()..).unwrap_or_default(), &value),
            Err(e) => {
                failed = Some(self.damaged(e));
                Visit::Break(())
            }
        };
        let walked =
            if back { self.view.scan_back(&from, &to, each) } else { self.view.scan(&from, &to, each) };
        walked.map_err(|e| self.damage.note(e))?;
        failed.map_or(Ok(()), Err)
    }

    /// The rows of all nodes, from memory if they are kept.
    fn nodes(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit,
    ) -> benteng_host::Result<()> {
        let (hot, age) = &self.hot;
        if let Some(rows) = hot.nodes(*age) {
            let _ = rows.iter().try_for_each(|(key, value)| visit(key, value));
            return Ok(());
        }
        let mut rows = Vec::new();
        let mut ended = Visit::Continue(());
        self.walk(from, to, false, &mut |key, value| {
            rows.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)));
            ended = visit(key, value);
            ended
        })?;
        if ended.is_continue() {
            hot.put_nodes(*age, rows);
        }
        Ok(())
    }
}

impl KvView for Rows {
    fn get(&self, key: &[u8]) -> benteng_host::Result<Option<Bytes>> {
        let (hot, age) = &self.hot;
        if let Some(kept) = hot.get(*age, key) {
            return Ok(kept);
        }
        let full = self.full(key);
        let sealed = self.view.get(&full).map_err(|e| self.damage.note(e))?;
        let value = sealed.map(|sealed| self.open(&full, &sealed)).transpose()?;
        hot.put(*age, key, value.as_ref());
        Ok(value)
    }

    fn get_many(&self, keys: &[Bytes]) -> benteng_host::Result<Vec<Option<Bytes>>> {
        let full: Vec<Bytes> = keys.iter().map(|key| self.full(key).into()).collect();
        let sealed = self.view.get_many(&full).map_err(|e| self.damage.note(e))?;
        let open = |(full, sealed): (&Bytes, Option<Bytes>)| {
            sealed.map(|sealed| self.open(full, &sealed)).transpose()
        };
        full.iter().zip(sealed).map(open).collect()
    }

    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit,
    ) -> benteng_host::Result<()> {
        let nodes = key::table(Table::Node);
        if from == nodes && to == prefix_end(&nodes) {
            return self.nodes(from, to, visit);
        }
        self.walk(from, to, false, visit)
    }

    fn skip_scan(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Step,
    ) -> benteng_host::Result<()> {
        let (from, to) = self.bounds(from, to);
        let (mut values, mut failed) = (self.opener.series(), None);
        let each = &mut |full: &[u8], sealed: &[u8]| match values.open(full, sealed) {
            Ok(value) => match visit(full.get(self.prefix.len()..).unwrap_or_default(), &value) {
                Step::Seek(key) => Step::Seek(self.full(&key)),
                step => step,
            },
            Err(e) => {
                failed = Some(self.damaged(e));
                Step::Stop
            }
        };
        self.view.skip_scan(&from, &to, each).map_err(|e| self.damage.note(e))?;
        failed.map_or(Ok(()), Err)
    }

    fn scan_back(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit,
    ) -> benteng_host::Result<()> {
        self.walk(from, to, true, visit)
    }
}
