//! Files that nothing names go: mark, examine, sweep (L2). Whoever wants files gone condemns them; here it is examined
//! whether live metadata names them, in a state that shows the marks as well. Nothing else removes files of the lake.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use benteng_host::{KvView, sleep, timeout};
use benteng_meta::ids::{BucketId, JobId, RelationId};
use benteng_meta::{
    Command, GatewayRow, LakeRejection, Location, NodeRow, NodeState, RelationKind, RelationRow, Spared,
    WriteJobRow, apply, key, query,
};
use futures::future::BoxFuture;

use super::Tables;
use super::catalog::{Catalog, Table};
use super::jobs::{Standing, job_of};
use super::named_files::subtract;
use crate::{Error, Result, Viewer};

/// Files, write jobs and locations that are looked at together.
const BATCH: usize = apply::FILES_MAX;
/// Files of one command: each node does it in one go, and answers nobody meanwhile.
const TOGETHER: usize = 100;
/// A round comes after this at the latest, and no sooner than after that.
const PAUSE: Duration = Duration::from_secs(20);
const GATHERED: Duration = Duration::from_secs(10);
/// The leader looks so often whether there is something to remove.
const LOOK: Duration = Duration::from_secs(2);
/// How often files are marked that a client wants gone.
const TRIES: usize = 3;
/// A file whose writer has ended may still be committed for as long as commands are valid (C4), and a bit.
const STRAGGLERS: Duration = Duration::from_secs(10);

impl Tables {
    /// Cleans again and again, until it is dropped.
    pub async fn keep_clean(&self) {
        loop {
            if let Err(e) = self.clean().await {
                tracing::info!(error = %e, "files that no table names stay for now");
            }
            // Writers that race leave files with each try. A round reads all that a table names, and makes commits under
            // way look again: once for many.
            let clock = &*self.0.host.clock;
            sleep(clock, GATHERED).await;
            let latest = clock.now() + PAUSE;
            while clock.now() < latest && timeout(clock, LOOK, self.0.live.over.notified()).await.is_err() {
                if self.is_asked_for().await {
                    break;
                }
            }
        }
    }

    /// Whether other nodes have condemned files, which the leader removes.
    async fn is_asked_for(&self) -> bool {
        if !self.0.group.is_leader() {
            return false;
        }
        let seen = self.catalog(&Viewer::site()).await;
        // Who cannot be asked now is asked again.
        seen.is_ok_and(|catalog| {
            query::condemned(catalog.snapshot.rows(), None, 1).is_ok_and(|all| !all.is_empty())
        })
    }

    /// One round: condemns what write jobs of this node have left. The leader does so with those of dead gateways and with
    /// the files of dropped tables, too, and removes what is condemned and not named. Returns how many files went.
    ///
    /// Errors: the site cannot be asked; the next round goes on.
    pub async fn clean(&self) -> Result<usize> {
        self.end_jobs().await?;
        self.give_up_left().await?;
        if !self.0.group.is_leader() {
            return Ok(0);
        }
        self.give_up_locations().await?;
        self.sweep().await
    }

    /// Condemns what other engines have written for commits that were made in another way.
    async fn give_up_left(&self) -> Result<()> {
        let mut left: HashMap<BucketId, HashSet<String>> = HashMap::new();
        for (bucket, key) in self.0.live.take_left() {
            left.entry(bucket).or_default().insert(key);
        }
        for (bucket, keys) in left {
            if let Err(e) = self.condemn(bucket, &keys).await {
                self.0.live.leave(keys.into_iter().map(|key| (bucket, key)).collect());
                return Err(e);
            }
        }
        Ok(())
    }

    async fn end_jobs(&self) -> Result<()> {
        let catalog = self.catalog(&Viewer::site()).await?;
        // Rows first, then how those of this process stand: whatever is begun meanwhile is in neither.
        let rows = query::write_jobs(catalog.snapshot.rows(), BATCH)?;
        let mut over: BTreeMap<&Location, HashSet<JobId>> = BTreeMap::new();
        for (id, row) in &rows {
            if self.is_over(&catalog, *id, row)? {
                over.entry(&row.files).or_default().insert(*id);
            }
        }
        for (place, jobs) in over {
            self.end_jobs_at(&catalog, place, jobs).await?;
        }
        // Of those whose end was not heard of.
        let there: HashSet<JobId> = rows.iter().map(|(id, _)| *id).collect();
        let unheard: Vec<JobId> =
            self.0.live.lock().keys().filter(|id| !there.contains(id)).copied().collect();
        for id in unheard {
            if self.is_settled(id, false) {
                self.0.live.lock().remove(&id);
            }
        }
        Ok(())
    }

    fn is_over(&self, catalog: &Catalog, id: JobId, row: &WriteJobRow) -> Result<bool> {
        let (node, life) = row.gateway;
        let own = self.0.objects.life()?;
        if (own.node, own.incarnation) == row.gateway {
            return Ok(self.0.live.lock().get(&id) != Some(&Standing::UnderWay));
        }
        let rows = catalog.snapshot.rows();
        let gateway: Option<GatewayRow> = query::get(rows, &key::gateway(node))?;
        let member: Option<NodeRow> = query::get(rows, &key::node(node))?;
        let gone = member.is_none_or(|node| node.state == NodeState::Removed);
        Ok(self.0.group.is_leader() && (gone || gateway.is_none_or(|row| row.incarnation > life)))
    }

    /// Condemns what nothing names of the files that some jobs wrote to a place; forgets those that left nothing. All at
    /// once: the place is listed once, and what its table names is read once, however many writers have raced.
    async fn end_jobs_at(&self, catalog: &Catalog, place: &Location, jobs: HashSet<JobId>) -> Result<()> {
        let own = |key: &str| job_of(key).is_some_and(|job| jobs.contains(&job));
        let mut left: HashSet<String> = files_below(catalog, place, "data/", own)?.into_iter().collect();
        left.extend(files_below(catalog, place, "metadata/", own)?);
        catalog.subtract_dropped(place.bucket, &mut left)?;
        self.subtract_named(catalog, place.bucket, &mut left).await?;
        let busy: HashSet<JobId> = left.iter().filter_map(|key| job_of(key)).collect();
        self.condemn_new(catalog, place.bucket, left).await?;
        for job in jobs.difference(&busy).copied() {
            // Of another gateway, which is dead: nothing of it is committed any more (I9).
            if self.is_settled(job, true) {
                self.propose(Command::EndJob { job }).await?;
                self.0.live.lock().remove(&job);
            }
        }
        Ok(())
    }

    /// Whether nothing of a job that is over can be committed any more; `unknown`: what to say of another process's.
    fn is_settled(&self, id: JobId, unknown: bool) -> bool {
        let now = self.0.host.clock.now();
        let mut live = self.0.live.lock();
        match live.get(&id).copied() {
            Some(Standing::Since(then)) => now.since(then) > STRAGGLERS,
            Some(Standing::Over) => {
                live.insert(id, Standing::Since(now));
                false
            }
            Some(Standing::UnderWay) => false,
            None => unknown,
        }
    }

    /// Condemns the files of tables that were dropped long ago, and opens their locations when they are empty.
    async fn give_up_locations(&self) -> Result<()> {
        let catalog = self.catalog(&Viewer::site()).await?;
        let rows = catalog.snapshot.rows();
        let mut after: Option<Location> = None;
        loop {
            let page = query::dropped_locations(rows, after.as_ref(), BATCH)?;
            for (location, row) in &page {
                let Location { bucket, prefix } = location;
                let files = query::list_objects(rows, *bucket, prefix, "", query::After::Start, 1)?.0;
                let long_ago = row.dropped.is_some() && !catalog.may_return(row);
                if files.is_empty() {
                    self.propose(Command::OpenLocation(location.clone())).await?;
                } else if long_ago && self.0.live.is_due(location, self.0.host.clock.now()) {
                    self.give_up(&catalog, location, row.relation).await?;
                }
            }
            match page.last() {
                Some((location, _)) if page.len() == BATCH => after = Some(location.clone()),
                _ => return Ok(()),
            }
        }
    }

    /// Condemns all that a dropped table has left, but for what clones name.
    async fn give_up(&self, catalog: &Catalog, place: &Location, relation: RelationId) -> Result<()> {
        if let Some(hold) = query::hold(catalog.snapshot.rows(), relation)? {
            // What a clone alone has kept of others goes first: its own files say which that is.
            let held = async {
                match Table::dropped(catalog, relation, place.clone(), hold).await? {
                    Some(clone) => clone.held().await,
                    None => Ok(Arc::default()),
                }
            };
            match held.await {
                Ok(held) => self.condemn_unnamed(catalog, place.bucket, held.as_ref().clone()).await?,
                // Its own files are going, so these were condemned in an earlier round.
                Err(Error::Objects(benteng_objects::Error::Rejected(_))) => {}
                Err(e) => return Err(e),
            }
        }
        let left = files_below(catalog, place, "", |_| true)?.into_iter().collect();
        self.condemn_unnamed(catalog, place.bucket, left).await
    }

    /// Condemns those of some files that nothing names.
    async fn condemn_unnamed(
        &self,
        catalog: &Catalog,
        bucket: BucketId,
        mut files: HashSet<String>,
    ) -> Result<()> {
        catalog.subtract_dropped(bucket, &mut files)?;
        self.subtract_named(catalog, bucket, &mut files).await?;
        self.condemn_new(catalog, bucket, files).await
    }

    /// Condemns those of some files that are not yet.
    async fn condemn_new(
        &self,
        catalog: &Catalog,
        bucket: BucketId,
        all: impl IntoIterator<Item = String>,
    ) -> Result<()> {
        let mut keys = HashSet::new();
        for key in all {
            if !query::is_condemned(catalog.snapshot.rows(), bucket, &key)? {
                keys.insert(key);
            }
        }
        if !keys.is_empty() {
            tracing::info!(files = keys.len(), "files that no table names are removed");
        }
        self.condemn(bucket, &keys).await
    }

    /// Mark: no commit may name these files any more (L2).
    pub(super) async fn condemn(&self, bucket: BucketId, keys: &HashSet<String>) -> Result<()> {
        let mut keys: Vec<String> = keys.iter().cloned().collect();
        keys.sort_unstable();
        for keys in keys.chunks(TOGETHER) {
            self.propose(Command::CondemnFiles { bucket, keys: keys.to_vec() }).await?;
        }
        Ok(())
    }

    /// Removes condemned files that nothing names, and spares the others. Returns how many went.
    async fn sweep(&self) -> Result<usize> {
        let (mut swept, mut last) = (0, None::<(BucketId, String)>);
        loop {
            // One state shows the marks and what is named: whoever names more later has seen the marks (L2).
            let catalog = self.catalog(&Viewer::site()).await?;
            let after = last.as_ref().map(|(bucket, key)| (*bucket, key.as_str()));
            let marked = query::condemned(catalog.snapshot.rows(), after, BATCH)?;
            let Some((bucket, ..)) = marked.first() else { return Ok(swept) };
            let of_one = marked.iter().take_while(|(other, ..)| other == bucket);
            let all: Vec<String> = of_one.map(|(_, key, _)| key.clone()).collect();
            last = all.last().map(|key| (*bucket, key.clone()));
            let mut keys: HashSet<String> = all.into_iter().collect();
            // Their table would have spared them, but was dropped since. With marks it cannot be registered.
            let kept = catalog.subtract_dropped(*bucket, &mut keys)?;
            for some in kept.chunks(TOGETHER) {
                let (gone, spared) = (Vec::new(), some.to_vec());
                self.propose(Command::SweepFiles { bucket: *bucket, gone, spared }).await?;
            }
            swept += self.examine(&catalog, *bucket, keys).await?.len();
        }
    }

    /// Removes those of some condemned files that nothing names, and spares the others. Returns those that went.
    async fn examine(
        &self,
        catalog: &Catalog,
        bucket: BucketId,
        mut keys: HashSet<String>,
    ) -> Result<HashSet<String>> {
        let named = self.subtract_named(catalog, bucket, &mut keys).await?;
        let pieces = swept_together(catalog.snapshot.rows(), bucket, &keys)?;
        for gone in pieces {
            self.propose(Command::SweepFiles { bucket, gone, spared: Vec::new() }).await?;
        }
        for spared in named {
            match self.propose(Command::SpareFiles(Box::new(spared))).await {
                // Changed since: it may have given them up. They stay marked, and the next round looks again (L2).
                Err(Error::Catalog(LakeRejection::CommitConflict(_) | LakeRejection::NoSuchRelation(_))) => {}
                done => drop(done?),
            }
        }
        Ok(keys)
    }

    /// Removes those of some files that no table names and nobody is writing. Returns those that went.
    ///
    /// Errors: the site cannot be asked.
    pub fn remove_unnamed(
        &self,
        bucket: BucketId,
        keys: Vec<String>,
    ) -> BoxFuture<'_, Result<HashSet<String>>> {
        Box::pin(async move {
            let catalog = self.catalog(&Viewer::site()).await?;
            let rows = catalog.snapshot.rows();
            let mut left = HashSet::new();
            for key in keys {
                // A file that is there was written by a job that has begun: without a row, that job has ended.
                let writes = job_of(&key).map(|job| query::get::<WriteJobRow>(rows, &key::write_job(job)));
                if query::object(rows, bucket, &key)?.is_some() && writes.transpose()?.flatten().is_none() {
                    left.insert(key);
                }
            }
            self.subtract_named(&catalog, bucket, &mut left).await?;
            let mut gone = HashSet::new();
            // The leader may take the marks from files of a dropped table in between: they are still there then.
            for _ in 0..TRIES {
                if left.is_empty() {
                    break;
                }
                self.condemn(bucket, &left).await?;
                let marked = self.catalog(&Viewer::site()).await?;
                let swept = self.examine(&marked, bucket, std::mem::take(&mut left)).await?;
                let now = self.catalog(&Viewer::site()).await?;
                for key in swept {
                    let before = query::object(rows, bucket, &key)?.map(|row| row.blob);
                    let after = query::object(now.snapshot.rows(), bucket, &key)?.map(|row| row.blob);
                    let into = if before == after { &mut left } else { &mut gone };
                    into.insert(key);
                }
            }
            Ok(gone)
        })
    }

    /// Takes those of `keys` out that live metadata names, or may name. Returns those that it surely names.
    pub(super) async fn subtract_named(
        &self,
        catalog: &Catalog,
        bucket: BucketId,
        keys: &mut HashSet<String>,
    ) -> Result<Vec<Spared>> {
        let rows = catalog.snapshot.rows();
        // A file is named by the relation in whose location it lies, if by any, and by its clones (L3).
        let mut clones = query::holds(rows, usize::MAX)?;
        clones.retain(|(_, hold)| hold.ended.is_none());
        let mut owners: HashMap<RelationId, HashSet<String>> = HashMap::new();
        for key in keys.iter() {
            let Some((location, row)) = query::location_of(rows, bucket, key)? else { continue };
            let own = row.dropped.is_none().then_some(row.relation);
            let clones =
                clones.iter().filter(|(_, hold)| hold.locations.contains(&location)).map(|(id, _)| *id);
            for relation in own.into_iter().chain(clones) {
                owners.entry(relation).or_default().insert(key.clone());
            }
        }
        let mut spared = Vec::new();
        if owners.is_empty() {
            return Ok(spared);
        }
        for (namespace, _) in catalog.namespaces()? {
            let mut after = None;
            loop {
                let page = query::relations(rows, &namespace, after.as_deref(), BATCH)?;
                for (name, row) in &page {
                    let Some(theirs) = owners.get_mut(&row.id) else { continue };
                    let mut unnamed = theirs.clone();
                    if let Err(e) = self.subtract_of(catalog, (&namespace, name), row, &mut unnamed).await {
                        tracing::warn!(error = %e, table = %super::called(&namespace, name),
                            "what a table names cannot be read: none of its files is removed");
                        continue;
                    }
                    theirs.retain(|key| !unnamed.contains(key));
                    if !theirs.is_empty() {
                        let mut keys: Vec<String> = theirs.iter().cloned().collect();
                        keys.sort_unstable();
                        for keys in keys.chunks(TOGETHER) {
                            let (namespace, name, keys) = (namespace.clone(), name.clone(), keys.to_vec());
                            spared.push(Spared { namespace, name, id: row.id, version: row.version, keys });
                        }
                    }
                }
                match page.last() {
                    Some((name, _)) if page.len() == BATCH => after = Some(name.clone()),
                    _ => break,
                }
            }
        }
        // When unsure, a file stays: of a relation that nobody finds, or whose metadata cannot be read.
        keys.retain(|key| !owners.values().any(|theirs| theirs.contains(key)));
        Ok(spared)
    }

    async fn subtract_of(
        &self,
        catalog: &Catalog,
        (namespace, name): (&str, &str),
        row: &RelationRow,
        keys: &mut HashSet<String>,
    ) -> Result<()> {
        if row.kind == RelationKind::View {
            keys.remove(&row.metadata);
            return Ok(());
        }
        // Rows that have arrived are the table's, though no metadata names them (H1).
        keys.retain(|key| !apply::is_hot(&row.location, key));
        subtract(&catalog.table(namespace, name).await?, keys).await
    }
}

/// The files of each command that buries `keys`: few, and fewer if they are large (I7).
fn swept_together(rows: &dyn KvView, bucket: BucketId, keys: &HashSet<String>) -> Result<Vec<Vec<String>>> {
    let mut keys: Vec<String> = keys.iter().cloned().collect();
    keys.sort_unstable();
    let mut pieces = Vec::new();
    for keys in keys.chunks(TOGETHER) {
        pieces.extend(benteng_objects::split_deletion(rows, bucket, keys)?);
    }
    Ok(pieces)
}

/// Keys in a folder of a place that `wanted` picks.
fn files_below(
    catalog: &Catalog,
    place: &Location,
    folder: &str,
    wanted: impl Fn(&str) -> bool,
) -> Result<Vec<String>> {
    let within = format!("{}{folder}", place.prefix);
    let (mut out, mut last) = (Vec::new(), None::<String>);
    loop {
        let after = last.as_deref().map_or(query::After::Start, query::After::Key);
        let (page, more) =
            query::list_objects(catalog.snapshot.rows(), place.bucket, &within, "", after, BATCH)?;
        out.extend(page.iter().map(query::Listed::name).filter(|key| wanted(key)).map(str::to_owned));
        last = page.last().map(|line| line.name().to_owned());
        if !more {
            return Ok(out);
        }
    }
}

#[cfg(test)]
mod tests {
    use benteng_meta::ids::{BlobId, SiteTime, StateSeq};
    use benteng_meta::{ETag, ObjectRow, codec};

    use super::*;

    /// `count` like files take commands of `expected` keys.
    fn check(count: usize, size: u64, parts: Option<u16>, expected: &[usize]) {
        let (bucket, blob, etag) = (BucketId::default(), BlobId::default(), ETag { md5: [0; 16], parts });
        let row = ObjectRow { blob, size, etag, modified: SiteTime(0), seq: StateSeq(0), checksum: None };
        let keys: Vec<String> = (0..count).map(|n| format!("{n:03}")).collect();
        let rows: BTreeMap<_, _> =
            keys.iter().map(|name| (key::object(bucket, name.as_bytes()), codec::encode(&row))).collect();
        let pieces = swept_together(&rows, bucket, &keys.iter().cloned().collect()).expect("readable");
        assert_eq!(pieces.iter().map(Vec::len).collect::<Vec<_>>(), expected);
        assert_eq!(pieces.concat(), keys);
    }

    #[test]
    fn i7_a_sweep_is_bounded_in_files_and_in_rows() {
        check(0, 1, None, &[]);
        check(101, 1 << 20, None, &[100, 1]);
        check(12, 10 << 30, Some(1280), &[5, 5, 2]);
        check(2, 5 << 40, Some(10_000), &[1, 1]);
    }
}
