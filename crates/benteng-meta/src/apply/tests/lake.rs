//! The lake's catalogue: compare and swap, all or none; files that are written once and removed by mark and sweep.

use super::*;

const TABLE: RelationId = RelationId(Uuid::from_u128(0x7ab));

fn location(prefix: &str) -> Location {
    Location { bucket: BUCKET, prefix: prefix.into() }
}

fn head(metadata: &str) -> Head {
    Head { metadata: metadata.into(), snapshot: Some(1), what: "append".into() }
}

fn change(name: &str, change: Change) -> RelationChange {
    RelationChange { namespace: "kota".into(), name: name.into(), change }
}

fn create(name: &str, id: RelationId, prefix: &str) -> RelationChange {
    let head = head(&format!("{prefix}1.json"));
    change(
        name,
        Change::Create {
            id,
            kind: RelationKind::Table,
            bucket: "arsip".into(),
            location: location(prefix),
            head,
        },
    )
}

fn commit(changes: Vec<RelationChange>) -> Command {
    let (by, looked, jobs) = ("dinkes".into(), Vec::new(), Vec::new());
    Command::CommitRelations(Box::new(CommitRelations { by, changes, looked, jobs }))
}

impl State {
    /// A site with a namespace and a table in it, whose files are `t/1.json` and `t/a`.
    fn lake() -> State {
        let mut state = State::site();
        let namespace = |name: &str| Command::CreateNamespace {
            name: name.into(),
            owner: "dinkes".into(),
            properties: vec![],
        };
        assert!(state.run(namespace("kota")).is_ok());
        assert!(state.run(inline("t/1.json", 1, 1)).is_ok());
        assert!(state.run(inline("t/a", 2, 2)).is_ok());
        assert!(state.run(commit(vec![create("warga", TABLE, "t/")])).is_ok());
        state
    }

    fn relation(&self, name: &str) -> Option<RelationRow> {
        query::relation(self, "kota", name).expect("readable")
    }

    fn refused(&mut self, command: Command, expected: LakeRejection) {
        let before: Vec<_> =
            self.0.iter().filter(|(key, _)| key[0] >= 0x40).map(|(k, v)| (k.clone(), v.clone())).collect();
        assert_eq!(self.run(command), Err(expected.into()));
        let after: Vec<_> =
            self.0.iter().filter(|(key, _)| key[0] >= 0x40).map(|(k, v)| (k.clone(), v.clone())).collect();
        assert_eq!(before, after, "a rejection leaves no trace");
        self.check();
    }
}

#[test]
fn l1_a_commit_holds_against_the_version_that_it_was_made_for() {
    let mut state = State::lake();
    assert!(state.run(inline("t/2.json", 3, 3)).is_ok());
    let next = |version| {
        commit(vec![change("warga", Change::Commit { id: TABLE, version, head: head("t/2.json") })])
    };
    assert!(state.run(next(1)).is_ok());
    let row = state.relation("warga").expect("the table is there");
    assert_eq!((row.version, row.metadata.as_str()), (2, "t/2.json"));
    state.refused(next(1), LakeRejection::CommitConflict("kota.warga".into()));
    let commits = query::relation_commits(&state, TABLE, 10).expect("readable");
    assert_eq!(commits.iter().map(|(version, _)| *version).collect::<Vec<_>>(), [2, 1], "the newest first");
    let missing = change("warga", Change::Commit { id: TABLE, version: 2, head: head("t/3.json") });
    state.refused(commit(vec![missing]), LakeRejection::NoSuchMetadata("t/3.json".into()));
}

#[test]
fn i3_changes_of_several_tables_come_together_or_not_at_all() {
    let mut state = State::lake();
    assert!(state.run(inline("u/1.json", 3, 3)).is_ok());
    let other = RelationId(Uuid::from_u128(0x7ac));
    let both = |version| {
        let stale = Change::Commit { id: TABLE, version, head: head("t/1.json") };
        commit(vec![create("rumah", other, "u/"), change("warga", stale)])
    };
    state.refused(both(7), LakeRejection::CommitConflict("kota.warga".into()));
    assert!(state.run(both(1)).is_ok());
    let (a, b) = (state.relation("warga").expect("there"), state.relation("rumah").expect("there"));
    assert!(b.oid > a.oid, "numbers are never used again");
    let rename = Change::Rename { id: other, namespace: "kota".into(), name: "warga".into() };
    state.refused(commit(vec![change("rumah", rename)]), LakeRejection::RelationExists("kota.warga".into()));
    state.refused(
        Command::DropNamespace { name: "kota".into() },
        LakeRejection::NamespaceNotEmpty("kota".into()),
    );
}

#[test]
fn a_namespace_comes_and_goes_with_what_is_in_it() {
    let mut state = State::lake();
    let space = |change| RelationChange { namespace: "baru".into(), name: String::new(), change };
    let make = || space(Change::CreateNamespace { owner: "dinkes".into(), properties: vec![] });
    let table = |change| RelationChange { namespace: "baru".into(), name: "t".into(), change };
    let id = RelationId(Uuid::from_u128(9));
    assert!(state.run(inline("b/1.json", 3, 3)).is_ok());
    let born = || table(create("t", id, "b/").change);
    state.refused(commit(vec![born(), make()]), LakeRejection::NoSuchNamespace("baru".into()));
    assert!(state.run(commit(vec![make(), born()])).is_ok());
    state.refused(commit(vec![make()]), LakeRejection::NamespaceExists("baru".into()));
    let gone = || space(Change::DropNamespace);
    state.refused(commit(vec![gone()]), LakeRejection::NamespaceNotEmpty("baru".into()));
    assert!(state.run(commit(vec![table(Change::Drop { id }), gone()])).is_ok());
    assert_eq!(query::namespace(&state, "baru").expect("readable"), None);
}

#[test]
fn l3_locations_do_not_nest() {
    let mut state = State::lake();
    let id = RelationId(Uuid::from_u128(5));
    for prefix in ["t/", "t/deep/", ""] {
        let expected = match prefix {
            "" => LakeRejection::InvalidLocation(String::new()),
            taken => LakeRejection::LocationTaken(taken.into()),
        };
        state.refused(commit(vec![create("lain", id, prefix)]), expected);
    }
    for prefix in ["/", "a//", "../", "a"] {
        state
            .refused(commit(vec![create("lain", id, prefix)]), LakeRejection::InvalidLocation(prefix.into()));
    }
    // Around the other one.
    assert!(state.run(inline("x/y/1.json", 8, 8)).is_ok() && state.run(inline("x/1.json", 9, 9)).is_ok());
    assert!(state.run(commit(vec![create("dalam", id, "x/y/")])).is_ok());
    let around = create("luar", RelationId(Uuid::from_u128(6)), "x/");
    state.refused(commit(vec![around]), LakeRejection::LocationTaken("x/".into()));
}

#[test]
fn l4_files_of_a_table_are_written_once_and_deleted_by_nobody() {
    let mut state = State::lake();
    assert!(state.run(inline("t/a", 10, 2)).is_ok(), "the same bytes again");
    assert_eq!(state.run(inline("t/a", 11, 3)), Err(LakeRejection::FileExists.into()));
    let deleted = Ok(Answer::Deleted(vec![Err(LakeRejection::FileOfTable.into())]));
    assert_eq!(state.run(delete("t/a")), deleted);
    assert_eq!(state.run(delete("t/nothing")), Ok(Answer::Deleted(vec![Ok(())])));
    assert!(state.run(inline("other", 12, 3)).is_ok() && state.run(inline("other", 13, 4)).is_ok());
    state.check();
}

/// What is proposed by whoever found that a version of the table names a file.
fn spare(file: &str, version: u64) -> Command {
    let (namespace, name, keys) = ("kota".into(), "warga".into(), vec![file.into()]);
    Command::SpareFiles(Box::new(Spared { namespace, name, id: TABLE, version, keys }))
}

#[test]
fn l2_what_is_condemned_is_named_by_no_commit_and_goes_if_nothing_names_it() {
    let mut state = State::lake();
    let epoch = |state: &State| {
        query::location_of(state, BUCKET, "t/a").expect("readable").expect("in a location").1.epoch
    };
    let looked = epoch(&state);
    let keys = vec!["t/a".to_owned(), "t/1.json".to_owned(), "elsewhere".to_owned()];
    assert!(state.run(Command::CondemnFiles { bucket: BUCKET, keys }).is_ok());
    assert!(query::is_condemned(&state, BUCKET, "t/a").expect("readable"));
    let names = |epoch| {
        let change = change("warga", Change::Commit { id: TABLE, version: 1, head: head("t/1.json") });
        let looked = vec![Looked { location: location("t/"), epoch }];
        let (by, changes, jobs) = ("dinkes".into(), vec![change], Vec::new());
        Command::CommitRelations(Box::new(CommitRelations { by, changes, looked, jobs }))
    };
    state.refused(names(looked), LakeRejection::FilesCondemned("t/".into()));
    let gone = vec!["t/a".to_owned()];
    assert!(state.run(Command::SweepFiles { bucket: BUCKET, gone, spared: vec![] }).is_ok());
    assert_eq!(state.run(spare("t/1.json", 1)), Ok(Answer::Done));
    assert_eq!(query::object(&state, BUCKET, "t/a").expect("readable"), None);
    assert_eq!(state.rows(key::Table::Condemned), 0);
    let now = epoch(&state);
    assert!(state.run(names(now)).is_ok());
    // Nothing goes that is not condemned.
    let live = vec!["t/1.json".to_owned()];
    assert!(state.run(Command::SweepFiles { bucket: BUCKET, gone: live, spared: vec![] }).is_ok());
    assert!(query::object(&state, BUCKET, "t/1.json").expect("readable").is_some());
    state.check();
}

#[test]
fn l2_a_new_table_names_no_file_that_is_going() {
    let mut state = State::lake();
    assert!(state.run(inline("u/1.json", 3, 3)).is_ok());
    let id = RelationId(Uuid::from_u128(7));
    let keys = vec!["u/1.json".to_owned()];
    assert!(state.run(Command::CondemnFiles { bucket: BUCKET, keys: keys.clone() }).is_ok());
    state.refused(commit(vec![create("lain", id, "u/")]), LakeRejection::FilesCondemned("u/".into()));
    assert!(state.run(Command::SweepFiles { bucket: BUCKET, gone: vec![], spared: keys }).is_ok());
    assert!(state.run(commit(vec![create("lain", id, "u/")])).is_ok());
    state.check();
}

#[test]
fn l2_whoever_counts_on_a_mark_hears_of_it_when_the_file_is_spared() {
    let mut state = State::lake();
    let epoch = |state: &State| {
        query::location_of(state, BUCKET, "t/a").expect("readable").expect("in a location").1.epoch
    };
    let keys = vec!["t/a".to_owned()];
    assert!(state.run(Command::CondemnFiles { bucket: BUCKET, keys: keys.clone() }).is_ok());
    let marked = epoch(&state);
    assert_eq!(state.run(spare("t/a", 1)), Ok(Answer::Done));
    assert_ne!(epoch(&state), marked);
    let spared = epoch(&state);
    assert_eq!(state.run(spare("t/a", 1)), Ok(Answer::Done));
    assert_eq!(epoch(&state), spared, "nothing was marked any more");
}

#[test]
fn l2_a_file_is_spared_only_while_its_table_is_what_it_was_when_it_was_examined() {
    let mut state = State::lake();
    let keys = vec!["t/a".to_owned()];
    assert!(state.run(Command::CondemnFiles { bucket: BUCKET, keys }).is_ok());
    let next = Change::Commit { id: TABLE, version: 1, head: head("t/1.json") };
    assert!(state.run(commit(vec![change("warga", next)])).is_ok());
    state.refused(spare("t/a", 1), LakeRejection::CommitConflict("kota.warga".into()));
    assert!(query::is_condemned(&state, BUCKET, "t/a").expect("readable"));
    assert_eq!(state.run(spare("t/a", 2)), Ok(Answer::Done));
    assert_eq!(state.rows(key::Table::Condemned), 0);
    assert!(state.run(commit(vec![change("warga", Change::Drop { id: TABLE })])).is_ok());
    state.refused(spare("t/a", 2), LakeRejection::NoSuchRelation("kota.warga".into()));
}

#[test]
fn l2_a_write_job_ends_with_the_commit_that_names_its_files() {
    let mut state = State::lake();
    let (job, other) = (JobId(Uuid::from_u128(1 << 64)), JobId(Uuid::from_u128(2 << 64)));
    let began = SiteTime::default();
    for job in [job, other] {
        let row = WriteJobRow { gateway: (NodeId(1), Incarnation(1)), files: location("u/"), began };
        assert!(state.run(Command::BeginJob { job, row: Box::new(row) }).is_ok());
    }
    assert!(state.run(inline("u/1.json", 3, 3)).is_ok());
    let (by, changes) = ("dinkes".into(), vec![create("rumah", RelationId(Uuid::from_u128(7)), "u/")]);
    let named = CommitRelations { by, changes, looked: Vec::new(), jobs: vec![job] };
    assert!(state.run(Command::CommitRelations(Box::new(named))).is_ok());
    let left = query::write_jobs(&state, 10).expect("readable");
    assert_eq!(left.iter().map(|(job, _)| *job).collect::<Vec<_>>(), [other]);
    assert!(state.run(Command::EndJob { job: other }).is_ok());
    assert_eq!(state.rows(key::Table::WriteJob), 0);
}

#[test]
fn a_dropped_tables_location_opens_when_its_files_are_gone_or_is_taken_over() {
    let mut state = State::lake();
    let open = || Command::OpenLocation(location("t/"));
    state.refused(open(), LakeRejection::LocationTaken("t/".into()));
    assert!(state.run(commit(vec![change("warga", Change::Drop { id: TABLE })])).is_ok());
    assert_eq!(state.rows(key::Table::RelationCommit), 0);
    assert_eq!(state.run(delete("t/a")), Ok(Answer::Deleted(vec![Err(LakeRejection::FileOfTable.into())])));
    assert!(state.run(commit(vec![create("lagi", TABLE, "t/")])).is_ok(), "registered again");
    assert!(state.run(commit(vec![change("lagi", Change::Drop { id: TABLE })])).is_ok());
    let keys = vec!["t/a".to_owned(), "t/1.json".to_owned()];
    assert!(state.run(Command::CondemnFiles { bucket: BUCKET, keys: keys.clone() }).is_ok());
    assert!(state.run(Command::SweepFiles { bucket: BUCKET, gone: keys, spared: vec![] }).is_ok());
    assert_eq!(state.run(open()), Ok(Answer::Done));
    assert_eq!((state.rows(key::Table::Location), state.rows(key::Table::Locations)), (0, 0));
    assert_eq!(state.run(Command::DeleteBucket { name: "arsip".into(), id: BUCKET }), Ok(Answer::Done));
}

#[test]
fn l3_a_clone_holds_locations_until_what_it_kept_has_gone() {
    let mut state = State::lake();
    let clone = RelationId(Uuid::from_u128(0x7ac));
    assert!(state.run(inline("u/1.json", 3, 3)).is_ok());
    let hold =
        |prefix: &str| change("salinan", Change::Hold { id: clone, locations: vec![location(prefix)] });
    let born = |prefix: &str| commit(vec![create("salinan", clone, "u/"), hold(prefix)]);
    state.refused(born("lain/"), LakeRejection::InvalidLocation("lain/".into()));
    assert!(state.run(born("t/")).is_ok());
    let other = change("salinan", Change::Hold { id: TABLE, locations: vec![location("t/")] });
    state.refused(commit(vec![other]), LakeRejection::CommitConflict("kota.salinan".into()));
    let held = |state: &State| query::hold(state, clone).expect("readable");
    assert_eq!(held(&state).expect("held").ended, None);
    assert!(state.run(commit(vec![change("salinan", Change::Drop { id: clone })])).is_ok());
    let ended = held(&state).expect("until its own files have gone").ended;
    assert_eq!(ended, Some(("arsip".into(), "u/1.json".into())));
    let keys = vec!["u/1.json".to_owned()];
    assert!(state.run(Command::CondemnFiles { bucket: BUCKET, keys: keys.clone() }).is_ok());
    assert!(state.run(Command::SweepFiles { bucket: BUCKET, gone: keys, spared: vec![] }).is_ok());
    assert!(state.run(Command::OpenLocation(location("u/"))).is_ok());
    assert_eq!(held(&state), None);
}

/// Rows for the table: of each request what it is known by, and how many.
fn arrive(blob: u128, requests: &[(Option<u8>, u32)]) -> Command {
    let Command::PutObject(put) = inline("", blob, 1) else { unreachable!("a PUT") };
    let requests =
        requests.iter().map(|(known, rows)| HotRequest { key: known.map(|byte| [byte; 16]), rows: *rows });
    let (relation, location) = (TABLE, location("t/"));
    Command::PutHot(Box::new(PutHot { relation, location, requests: requests.collect(), put: *put }))
}

#[test]
fn h1_h2_rows_that_arrive_are_numbered_and_go_with_the_commit_that_names_their_file() {
    let mut state = State::lake();
    for blob in 10..13 {
        assert!(state.run(arrive(blob, &[(None, 5)])).is_ok());
    }
    let hot = |state: &State| query::hot(state, TABLE, 10).expect("readable");
    let there = |state: &State, number| {
        query::object(state, BUCKET, &hot_key(&location("t/"), number)).expect("readable").is_some()
    };
    assert_eq!((hot(&state).after, hot(&state).last(), hot(&state).bytes), (0, 3, 3));
    let gone = state.run(delete(&hot_key(&location("t/"), 1)));
    assert_eq!(gone, Ok(Answer::Deleted(vec![Err(LakeRejection::FileOfTable.into())])), "L4");
    let keys = vec![hot_key(&location("t/"), 1), "t/1.json".to_owned()];
    assert!(state.run(Command::CondemnFiles { bucket: BUCKET, keys: keys.clone() }).is_ok());
    let condemned = |key: &String| query::is_condemned(&state, BUCKET, key).expect("readable");
    assert_eq!(keys.iter().map(condemned).collect::<Vec<_>>(), [false, true]);
    assert!(state.run(Command::SweepFiles { bucket: BUCKET, gone: vec![], spared: keys }).is_ok());
    assert!(state.run(inline("t/2.json", 3, 3)).is_ok());
    let file = |version| change("warga", Change::Commit { id: TABLE, version, head: head("t/2.json") });
    let absorb = |from, to| change("warga", Change::Absorb { id: TABLE, from, to });
    assert!(state.run(commit(vec![file(1), absorb(0, 2)])).is_ok());
    assert_eq!((hot(&state).after, hot(&state).batches.len(), hot(&state).bytes), (2, 1, 1));
    assert_eq!([1, 2, 3].map(|number| there(&state, number)), [false, false, true]);
    state.refused(commit(vec![file(2), absorb(0, 3)]), LakeRejection::HotMoved);
    state.refused(commit(vec![file(2), absorb(2, 4)]), LakeRejection::HotMoved);
    assert!(state.run(commit(vec![file(2)])).is_ok(), "H3: the watermark stays where it is");
    assert_eq!((hot(&state).after, hot(&state).last()), (2, 3));
    assert!(state.run(commit(vec![change("warga", Change::Drop { id: TABLE })])).is_ok());
    assert_eq!(hot(&state), query::HotBatches::default());
    state.refused(arrive(20, &[(None, 5)]), LakeRejection::NoSuchRelation("t/".into()));
}

#[test]
fn h5_a_request_is_stored_once() {
    let mut state = State::lake();
    assert!(state.run(arrive(10, &[(Some(1), 5), (Some(2), 3), (None, 4)])).is_ok());
    state.refused(arrive(11, &[(Some(2), 3)]), LakeRejection::Repeated);
    assert!(state.run(arrive(12, &[(Some(3), 2), (Some(1), 5), (Some(3), 2), (None, 4)])).is_ok());
    let hot = query::hot(&state, TABLE, 10).expect("readable");
    assert_eq!(hot.batches[1].skipped, [(2, 7), (7, 9)]);
    assert_eq!((hot.batches[1].rows, hot.batches[1].requests.len()), (13, 1));
    let absorb = change("warga", Change::Absorb { id: TABLE, from: 0, to: 2 });
    assert!(state.run(commit(vec![absorb])).is_ok());
    state.refused(arrive(13, &[(Some(3), 2)]), LakeRejection::Repeated);
}
