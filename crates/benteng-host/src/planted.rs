//! Bugs that the simulator plants, to see its own checkers catch each of them: the "else" of the
//! rules in `docs/reliability.md`. A site asks [`planted`] in one line; without debug assertions that is
//! `false` at compile time, so that no release binary holds one. Nothing but the simulator calls [`plant`].

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

macro_rules! bugs {
    ($($(#[doc = $doc:literal])+ $name:ident = $rule:literal,)+) => {
        /// A planted bug, by what it does wrong.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Bug { $($(#[doc = $doc])+ $name,)+ }

        impl Bug {
            /// All of them.
            pub const ALL: &'static [Bug] = &[$(Bug::$name,)+];

            /// What it is called.
            pub fn name(self) -> &'static str {
                match self { $(Bug::$name => stringify!($name),)+ }
            }

            /// The rule that it breaks.
            pub fn rule(self) -> &'static str {
                match self { $(Bug::$name => $rule,)+ }
            }

            /// What it does, in a sentence.
            pub fn what(self) -> &'static str {
                match self { $(Bug::$name => concat!($($doc),+).trim_ascii(),)+ }
            }
        }
    };
}

bugs! {
    // Journal.
    /// A batch is acknowledged without an fsync.
    FsyncSkipped = "J1",
    /// One fsync in ten is left out.
    FsyncSkippedOneInTen = "J1",
    /// A batch is acknowledged by the fsync that was under way when it joined.
    LateJoinersAcknowledged = "J1",
    /// A bad record in the middle, behind which later ones claim, is cut as if it were torn.
    DamageCut = "J2",
    /// A torn batch that nobody was told of is taken for damage.
    TornTailIsDamage = "J2",
    /// What is durable is never claimed while the journal is idle, and a vote is answered without its claim.
    ClaimOmitted = "J3",
    /// At boot whatever reads as valid counts as durable, where it lies.
    TailTrustedInPlace = "J4",
    /// Segments are recycled without a note of what was purged.
    PurgeForgotten = "J5",
    /// The only vote is recycled with its segment.
    VoteNotCarried = "J5",
    /// A segment of chunks goes before the index is durable that knows where they went.
    ReleasedBeforeFlush = "J5",
    /// A failed fsync is tried again, and the second one believed.
    FailedSyncRetried = "J6",
    /// A full device ends the process instead of making it wait.
    FullIsFatal = "J6",
    /// How far the log once reached is not looked at.
    WatermarkIgnored = "J7",
    // Raft and its state.
    /// Reads trust the leader's lease.
    LeaseRead = "S1",
    /// Reads are answered from the local replica without asking anybody.
    LocalRead = "S1",
    /// A leader takes a follower's question for half a majority, whatever the follower's vote is by then.
    VouchersVoteIgnored = "S1",
    /// A leader takes the question of a node without a vote for half a majority.
    AnybodyVouches = "S1",
    /// Entries count as appended before they are durable.
    AppendUnsynced = "S1",
    /// A vote is kept in memory only.
    VoteDropped = "S1",
    /// A vote is answered when it is written, not when it is durable.
    VoteUnsynced = "S1",
    /// Entries are applied before the own journal holds them.
    AppliedAheadOfLog = "S2",
    /// Raft starts on whatever log and state are found.
    StartUnchecked = "S3",
    /// A node goes on though its log lacks what others know that it has acknowledged.
    EarlierCopyBelieved = "S3",
    /// What members have acknowledged is remembered only until the process ends.
    AcknowledgedUnkept = "S3",
    /// A node follows a leader that lacks what was committed.
    ForkFollowed = "S3",
    /// A leader is judged by the entries that it sends, not by where its terms begin and end.
    TermsUncompared = "S3",
    /// Where purged terms begin and end is remembered only until the process ends.
    TermsUnkept = "S3",
    /// Replicas compare their rows as they are, not as of one entry.
    LiveRowsCompared = "I6",
    /// A node applies what it has worked out as the leader, whatever was committed.
    ForeseenIsTrusted = "I6",
    /// A snapshot says where the state stood, and hands out what it became since.
    SnapshotOfLiveRows = "S4",
    /// The log is purged up to a snapshot that was never flushed.
    PurgedBeforeFlush = "S4",
    /// The entries behind a snapshot are purged while it is being sent.
    PurgedBehindTransfer = "S4",
    /// The state is flushed for each snapshot that is offered, also to a node that is down.
    FlushForEachOffer = "S4",
    /// The state is flushed for each purge, though the last snapshot covers it.
    FlushForEachPurge = "S4",
    /// A command that was under way to a leader who has gone is not sent to the next one.
    LostWithItsLeader = "C3",
    /// The last try of a command is taken for the only one.
    DoubtForgotten = "C3",
    /// A leader whose disk hangs stays in office.
    HungLeaderStays = "S2",
    /// Every request waits for a holder that is always late.
    StragglersAwaited = "I7",
    /// The last copy is left to repair after a fixed time, also if all holders are slow.
    HedgedUnderLoad = "I1",
    /// A gateway sends a holder all the chunks that it has.
    HolderFlooded = "I7",
    /// A holder keeps any number of chunks in memory that wait for its disk.
    BacklogUnbounded = "I7",
    /// A small write waits for room behind all large ones that came before it.
    SmallWaitsBehindLarge = "I7",
    /// A large upload is refused as soon as a small one, though the queue takes longer.
    UploadRefusedEarly = "I7",
    /// A peer counts as down, and loses its connection, for a call that only waits for its disk.
    SlowIsDown = "I1",
    /// A new connection is dropped by the call that has spent its time on dialling it.
    DialledInVain = "S1",
    /// An answer to a heartbeat counts only until the next one is due.
    HeartbeatHurried = "S1",
    /// A connection is dropped for a call that had less time than a full queue takes.
    HasteDropsLink = "S1",
    /// A chunk is given up while its holder says that it is arriving.
    ArrivingIsLate = "I7",
    /// A chunk is given up for the time that it has waited behind others.
    QueuedIsLate = "I7",
    /// A connection counts as silent while a long frame is on its way.
    LongFrameIsSilence = "I7",
    /// A gateway proposes more small objects than the log takes in time.
    LogFlooded = "I7",
    /// The same with headers, of empty objects and of uploads that begin.
    HeadersWeighNothing = "I7",
    /// A write waits for those ahead to find no quorum, and then looks for one itself.
    OutageAwaitedTwice = "I7",
    /// Every slow read asks further holders, though all are slow.
    EveryReadHedges = "I7",
    /// A read is given up for the time that it has waited behind others.
    QueuedReadIsLate = "I7",
    /// Heartbeats wait for a disk that hangs until no other call finds a place.
    HeartbeatsPileUp = "I7",
    /// The log is purged behind a member that is down for a moment, however large the state is.
    RebootCostsAState = "S4",
    /// While one holder of a snapshot is pulled from, the sessions of the others end.
    SessionsLapse = "S6",
    /// A leader hands over to a node that stores nothing.
    HandedToTheHung = "O6",
    /// Writes use up the reserve of a disk that every command needs.
    OnlyAMajorityIsFull = "O6",
    /// A node that applies nothing goes on renewing its floor.
    FrozenFloorRenewed = "O5",
    /// A new holder never copies what lies behind a hundred lost chunks.
    LossesEndTheFill = "O3",
    /// A new holder waits for holders that were replaced.
    ReplacedHoldersAwaited = "O3",
    /// A snapshot is written without a look at the free room.
    SnapshotFillsTheDisk = "O6",
    /// A crash takes the state back to before a node's new address.
    MoveUnflushed = "S8",
    /// A leader that is dead still counts as known.
    DeadLeaderMourned = "O6",
    /// A command of any size goes into the log.
    EntryFitsNoFrame = "C5",
    /// A leader stops at a rotten entry that only a follower needs.
    RotEndsTheLeader = "S4",
    /// A transfer of a snapshot ends with the connection on which it was offered.
    TransferBeginsAnew = "S5",
    /// A received snapshot is written over the rows in use.
    InstalledOverLiveRows = "S5",
    /// A received snapshot is switched to and reported without a flush.
    SwitchUnflushed = "S5",
    /// A state that cannot be read makes a command a rejected one.
    BrokenStateRejects = "S6",
    /// A damaged state is given up before a whole one is there.
    GivenUpFirst = "S6",
    /// Rows of snapshots at different log indices are put together.
    SnapshotsMixed = "S6",
    /// A row that readers cannot open is an error for ever.
    DamagedRowStays = "S6",
    /// Calls of another recovery epoch are served.
    EpochIgnored = "S7",
    /// Three votes become one by themselves when a node goes.
    VotersFall = "S8",
    /// Whoever joined while a node was away stays a stranger to it.
    StrangersStayStrangers = "S8",
    /// A change of voters that was cut off half way is taken for done.
    JointStays = "S8",
    /// A learner that is down gets the vote of a node that runs.
    AbsentGetsVote = "S8",
    /// A leader that has given its vote away stays in office.
    LearnerLeadsOn = "S8",
    /// What one node has committed alone is answered as soon as three are to vote.
    VotesCountAsCopies = "S8",
    /// A snapshot leaves the state's own sequence behind.
    SequenceNotCarried = "S9",
    // Keys.
    /// A process seals values under the salt of an earlier one.
    ValueSaltReused = "K1",
    /// All journal segments share a salt.
    SegmentSaltReused = "K1",
    /// The frame counter restarts at each chunk.
    FrameCounterRestarts = "K2",
    // Commands and time.
    /// A command that comes twice is applied twice.
    AppliedTwice = "C1",
    /// The deadline is looked at before the idempotency id.
    DeadlineFirst = "C1",
    /// A rejection buries chunks that a live row names.
    RefusalBuriesLive = "C2",
    /// A time-out is taken for a failure.
    TimeoutIsFailure = "C3",
    /// Settling does not make sure that a late original is refused.
    SettleForgets = "C3",
    /// A command whose answer was forgotten is taken for one that was never applied.
    ForgottenIsNeverApplied = "C3",
    /// The leader stamps commands by its own wall clock.
    StampByWallClock = "C4",
    /// Site time follows the fastest clock, not the median.
    FastestClockWins = "C4",
    /// Site time does not follow the log that is applied after a start.
    TimeBehindLog = "C4",
    /// A start steps site time to whatever the clocks say.
    StartBelievesAnyClock = "C4",
    /// What a client wrote is asserted in apply.
    ApplyAsserts = "C5",
    /// A precondition is forgotten.
    PreconditionForgotten = "I2",
    /// The deletion of a bucket hits another one that has taken its name.
    NamesakeDeleted = "I2",
    // Chunks, placement, removal.
    /// A write is acknowledged with one durable copy.
    OneCopyEnough = "I1",
    /// A part is answered before its row is committed.
    PartRowLater = "O1",
    /// Chunks of the living incarnation that no row names yet are taken for orphans.
    LivingOrphans = "O1",
    /// A superseded gateway completes its writes.
    SupersededCommits = "O2",
    /// Too few copies are a refusal that kills the chunks.
    ReplaceIsRefusal = "O2",
    /// A placement group switches before its target is filled.
    SwitchBeforeFilled = "O3",
    /// A placement group switches while its target still lacks chunks.
    SwitchWhileLacking = "O3",
    /// What died is removed though a reader still uses it.
    FloorsIgnored = "O4",
    /// A floor that is not renewed is never voided.
    FloorNeverVoided = "O5",
    /// A reader whose floor was voided is served.
    VoidedReaderServed = "O5",
    /// Chunks are taken below the reserve.
    ReserveIgnored = "O6",
    // The index of folders.
    /// A folder is still listed when its last object has gone.
    EmptyFolderStays = "I2",
    /// While the index is built, it misses what changes where it has been already.
    IndexedAndForgotten = "I2",
    // Tables of the lake.
    /// A commit is not held against the version that it was made for.
    CommitUncompared = "L1",
    /// A commit names files that were condemned since it looked.
    CondemnedNamed = "L2",
    /// Whoever counts on a mark does not hear that the file was spared.
    SparedSilently = "L2",
    /// A file is spared though a commit has given it up since it was examined.
    SparedLate = "L2",
    /// A table's files lie within the location of another one.
    LocationsNest = "L3",
    /// A file of a table is written again as another one.
    FileReplaced = "L4",
    /// A gateway that is behind takes a key for one of no table.
    YoungTableOverlooked = "L4",
    /// A statement looks its files up one by one, each in what is newest then.
    LookedUpLate = "L5",
    // Rows that have just arrived.
    /// A commit writes batches to files without asking whether another one did.
    AbsorbedTwice = "H2",
    /// A request that was stored is taken for a new one when it comes again.
    RepeatedTaken = "H5",
    // Honest reads.
    /// The scrub finds nothing.
    ScrubBlind = "I4",
    /// The scrub believes the page cache.
    ScrubCached = "I4",
    /// What the device cannot read is an error each time, and no damage.
    UnreadableStays = "I4",
    /// The file of a segment with a bad sector is used again.
    DamageRecycled = "I4",
    /// A damaged copy ends the read, though others are good.
    DamageIsFinal = "I4",
}

/// The planted bug's place in [`Bug::ALL`], from 1; 0: none.
static PLANTED: AtomicUsize = AtomicUsize::new(0);
static CALLS: AtomicU64 = AtomicU64::new(0);

/// Whether `bug` is planted in this process.
#[inline]
pub fn planted(bug: Bug) -> bool {
    cfg!(debug_assertions) && PLANTED.load(Ordering::Relaxed) == bug as usize + 1
}

/// Whether `bug` is planted and this is one of every `n` calls that ask.
#[inline]
pub fn planted_one_in(bug: Bug, n: u64) -> bool {
    planted(bug) && CALLS.fetch_add(1, Ordering::Relaxed) % n.max(1) == n.max(1) - 1
}

/// Plants `bug` for the rest of this process; for the simulator alone.
///
/// Errors: another one is planted, or this build has no debug assertions and so no bugs to plant.
pub fn plant(bug: Bug) -> Result<(), &'static str> {
    if !cfg!(debug_assertions) {
        return Err("a release build holds no planted bugs; build without --release");
    }
    let place = bug as usize + 1;
    let swapped = PLANTED.compare_exchange(0, place, Ordering::Relaxed, Ordering::Relaxed);
    swapped.map(drop).map_err(|_| "one process has one planted bug")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_bug_has_a_name_a_rule_and_a_sentence_of_its_own() {
        let names: BTreeSet<&str> = Bug::ALL.iter().map(|bug| bug.name()).collect();
        let sentences: BTreeSet<&str> = Bug::ALL.iter().map(|bug| bug.what()).collect();
        assert_eq!((names.len(), sentences.len()), (Bug::ALL.len(), Bug::ALL.len()));
        for bug in Bug::ALL {
            assert!(bug.what().ends_with('.') && bug.rule().len() == 2, "{bug:?}");
            assert!(!planted(*bug), "none is planted by itself");
        }
    }

    #[test]
    fn the_bugs_break_every_rule_that_stands_in_code() {
        let rules: BTreeSet<&str> = Bug::ALL.iter().map(|bug| bug.rule()).collect();
        let all = |letter: &str, n: u32| (1..=n).map(|n| format!("{letter}{n}")).collect::<Vec<_>>();
        for rule in [all("J", 7), all("S", 9), all("K", 2), all("C", 5), all("O", 6), all("L", 4)].concat() {
            assert!(rules.contains(rule.as_str()), "no planted bug breaks {rule}");
        }
    }
}
