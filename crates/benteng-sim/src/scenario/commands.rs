//! Rules C: commands that come twice, late, past their deadline, or from a client that writes what it likes.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use benteng_host::planted::Bug;
use benteng_meta::codec::{self, Versioned};
use benteng_meta::ids::*;
use benteng_meta::{
    Answer, Body, Command, Condition, Copies, Described, ETag, Envelope, NewBody, NewPart, Outcome,
    PutObject, Rejection, query,
};
use benteng_rpc::{Lane, Request};
use bytes::Bytes;
use rand::Rng;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use uuid::Uuid;

use super::Scenario;
use crate::door::{Ask, BUCKET, Say};
use crate::jobs::Ticket;
use crate::site::name;
use crate::stage::{Played, Stage, broken};

pub(super) const ALL: &[Scenario] = &[
    Scenario::new("c1_a_command_comes_twice", &[Bug::AppliedTwice], a_command_comes_twice),
    Scenario::new(
        "c1_an_answer_outlives_its_deadline",
        &[Bug::DeadlineFirst],
        an_answer_outlives_its_deadline,
    ),
    Scenario::new(
        "c2_a_late_duplicate_kills_no_live_object",
        &[Bug::RefusalBuriesLive],
        a_late_duplicate_kills_no_live_object,
    ),
    Scenario::new("c3_a_late_original_is_refused", &[Bug::SettleForgets], a_late_original_is_refused),
    Scenario::new("c3_a_lost_reply_is_no_failure", &[Bug::TimeoutIsFailure], a_lost_reply_is_no_failure),
    Scenario::new("c3_a_write_outlives_its_leader", &[Bug::LostWithItsLeader], a_write_outlives_its_leader),
    Scenario::new(
        "c3_no_leader_takes_the_second_try",
        &[Bug::DoubtForgotten],
        no_leader_takes_the_second_try,
    ),
    Scenario::new(
        "c3_a_gateway_sleeps_until_its_answer_is_forgotten",
        &[Bug::ForgottenIsNeverApplied],
        a_gateway_sleeps_until_its_answer_is_forgotten,
    ),
    Scenario::new("c5_a_key_that_no_client_may_write", &[Bug::ApplyAsserts], a_key_that_no_client_may_write),
    Scenario::new("c5_a_command_that_fits_no_frame", &[Bug::EntryFitsNoFrame], a_command_that_fits_no_frame),
    Scenario::new("i2_a_late_deletion_spares_a_namesake", &[Bug::NamesakeDeleted], a_late_deletion),
    Scenario::new("i1_a_slow_leader_is_not_down", &[Bug::SlowIsDown], a_slow_leader_is_not_down),
];

/// The wire's form of forwarded commands: `docs/formats-consensus.md`.
#[derive(Serialize, Deserialize)]
struct Forwarded {
    envelopes: Vec<Bytes>,
}
impl Versioned for Forwarded {
    const WHAT: &'static str = "forwarded commands";
}

/// And of their answers.
#[derive(Serialize, Deserialize)]
struct Answers {
    answers: Vec<OneAnswer>,
}
impl Versioned for Answers {
    const WHAT: &'static str = "forwarded answers";
}

#[derive(Serialize, Deserialize)]
enum OneAnswer {
    Applied { index: u64, outcome: Outcome },
    NotLeader(Option<NodeId>),
    Unknown(String),
}

const PROPOSE: u16 = 8;

fn proposal(envelope: &Envelope) -> Request {
    let parts = vec![codec::encode(&Forwarded { envelopes: vec![codec::encode(envelope)] })];
    Request { method: PROPOSE, group: GroupId::MAIN, epoch: 0, parts }
}

/// Sends an envelope to the leader as a follower forwards it, and returns what became of it.
pub(super) fn forward(stage: &mut Stage, envelope: &Envelope) -> Result<Outcome, String> {
    for _ in 0..40 {
        let (leader, one, _) = stage.followers()?;
        let rpc = stage.node(one)?.rpc().clone();
        let request = proposal(envelope);
        let answer = stage.run(async move {
            let reply = rpc.call(NodeId(leader), Lane::Unary, request, Duration::from_secs(5)).await;
            let reply = reply.map_err(|e| e.to_string())?;
            let body = reply.parts.first().cloned().unwrap_or_default();
            codec::decode::<Answers>(&body).map_err(|e| e.to_string())
        })?;
        match answer?.answers.pop() {
            Some(OneAnswer::Applied { outcome, .. }) => return Ok(outcome),
            Some(OneAnswer::NotLeader(_)) | None => stage.ms(200)?,
            Some(OneAnswer::Unknown(why)) => return Err(format!("the forwarded command is unknown: {why}")),
        }
    }
    Err("no leader took the command".to_owned())
}

/// An envelope as a gateway makes it, with `seconds` until its deadline.
pub(super) fn envelope(stage: &mut Stage, command: Command, seconds: i64) -> Result<Envelope, String> {
    let leader = stage.leader()?;
    let now = stage.node(leader)?.group().site_time();
    let id = CommandId(Uuid::from_u64_pair(stage.rng.next_u64(), stage.rng.next_u64()));
    let deadline = SiteTime(now.0 + seconds * 1_000_000);
    Ok(Envelope { id, stamp: SiteTime(0), deadline, gateway: None, command })
}

pub(super) fn create_bucket(stage: &mut Stage, name: &str) -> Command {
    Command::CreateBucket {
        name: name.to_owned(),
        id: BucketId(Uuid::from_u64_pair(stage.rng.next_u64(), 7)),
        owner: "simulasi".to_owned(),
        key: Bytes::from_static(b"not a key"),
        kek: KekVersion(1),
    }
}

/// A command's time ends while it waits for the leader's disk, and nothing else comes over its connection.
fn a_slow_leader_is_not_down(stage: &mut Stage) -> Played {
    let (leader, one, _) = stage.followers()?;
    for attempt in 0..3 {
        stage.put(one, "dulu", attempt, 100)?;
        let command = create_bucket(stage, "lambat");
        let (request, rpc) = (proposal(&envelope(stage, command, 60)?), stage.node(one)?.rpc().clone());
        stage.machine(leader)?.disk.stall(Duration::from_millis(1100));
        let before = stage.count("rpc_link_dropped");
        let call =
            async move { rpc.call(NodeId(leader), Lane::Unary, request, Duration::from_secs(1)).await };
        let (failed, dropped) = (stage.run(call)?.err(), stage.count("rpc_link_dropped") - before);
        if !matches!(failed, Some(benteng_rpc::Error::DeadlinePassed { .. })) || dropped > 0 {
            broken!(
                "I1: a call that waited for a disk ended with {failed:?}, and cost {dropped} connections"
            );
        }
        stage.ms(2000)?;
    }
    Ok(())
}

fn a_command_comes_twice(stage: &mut Stage) -> Played {
    let command = create_bucket(stage, "ganda");
    let envelope = envelope(stage, command, 60)?;
    let first = forward(stage, &envelope)?;
    let second = forward(stage, &envelope)?;
    if first.is_err() || first != second {
        broken!("C1: a command was answered {first:?}, and then {second:?}");
    }
    stage.converges()
}

fn an_answer_outlives_its_deadline(stage: &mut Stage) -> Played {
    let command = create_bucket(stage, "lambat");
    let envelope = envelope(stage, command, 2)?;
    let first = forward(stage, &envelope)?;
    stage.ms(5000)?;
    let second = forward(stage, &envelope)?;
    if first.is_err() || first != second {
        broken!("C1: a command was answered {first:?}, and after its deadline {second:?}");
    }
    stage.converges()
}

/// A gateway proposed anew under another id, and the copy of its first proposal comes late.
fn a_late_duplicate_kills_no_live_object(stage: &mut Stage) -> Played {
    stage.put(1, "hidup", 500, 100_000)?;
    stage.converges()?;
    let view = stage.view(1)?;
    let state = |e: benteng_meta::Error| e.to_string();
    let bucket = query::bucket(&*view, BUCKET).map_err(state)?.ok_or("no bucket")?;
    let object = query::object(&*view, bucket.id, "hidup").map_err(state)?.ok_or("no object")?;
    let blob = query::blob(&*view, object.blob).map_err(state)?.ok_or("no blob")?;
    let Body::Single(part) = blob.body else { broken!("the object is not one part in chunks") };
    let put = PutObject {
        bucket: bucket.id,
        key: "hidup".to_owned(),
        blob: object.blob,
        condition: Condition::default(),
        dek: blob.dek,
        kek: KekVersion(1),
        etag: object.etag,
        size: part.size,
        checksum: None,
        described: Described::default(),
        body: NewBody::Chunks(NewPart {
            attempt: part.attempt,
            salt: part.salt,
            size: part.size,
            md5: part.md5,
            checksum: None,
            copies: Copies { stores: Vec::new(), chunks: vec![0] },
        }),
    };
    let late = envelope(stage, Command::PutObject(Box::new(put)), 60)?;
    if let Ok(answer) = forward(stage, &late)? {
        broken!("C2: the late duplicate was answered {answer:?}");
    }
    stage.ms(8000)?;
    for node in 1..=3 {
        stage.reads(node, "hidup", 500)?;
    }
    stage.converges()
}

fn a_late_original_is_refused(stage: &mut Stage) -> Played {
    let command = create_bucket(stage, "terlambat");
    let original = envelope(stage, command, 60)?;
    let settle = envelope(stage, Command::Settle { id: original.id, chunks: Vec::new() }, 60)?;
    match forward(stage, &settle)? {
        Ok(Answer::NeverApplied) => {}
        other => broken!("C3: a command that never came was settled as {other:?}"),
    }
    match forward(stage, &original)? {
        Err(Rejection::Refused) => stage.converges(),
        other => broken!("C3: settled as never applied, and then it was: {other:?}"),
    }
}

/// A gateway stands still between its look at a bucket and its command. Meanwhile the bucket goes, and somebody else
/// takes its name.
fn a_late_deletion(stage: &mut Stage) -> Played {
    const NAME: &str = "senama";
    let text = |e: benteng_objects::Error| e.to_string();
    let (slow, quick) = (stage.node(1)?.objects().clone(), stage.node(2)?.objects().clone());
    let probes = stage.probes.clone();
    let story = stage.run(async move {
        let old = quick.create_bucket(NAME, "dinkes").await.map_err(text)?;
        let mut late = pin!(slow.delete_bucket(&old));
        let has_looked = || probes.counts().contains_key("bucket_about_to_be_deleted");
        let looks = poll_fn(|context| match late.as_mut().poll(context) {
            Poll::Ready(done) => Poll::Ready(Err(format!("the deletion was not held up: {done:?}"))),
            Poll::Pending if has_looked() => Poll::Ready(Ok(())),
            Poll::Pending => Poll::Pending,
        });
        looks.await?;
        quick.delete_bucket(&old).await.map_err(text)?;
        let new = quick.create_bucket(NAME, "dishub").await.map_err(text)?;
        let answer = late.await;
        let found = quick.current_bucket(NAME).await;
        let is_refused = matches!(answer, Err(benteng_objects::Error::Rejected(Rejection::NoSuchBucket)));
        if !is_refused || !found.as_ref().is_ok_and(|found| *found == new) {
            broken!("I2: a late deletion was answered {answer:?}, and the new bucket is {found:?}");
        }
        Ok(())
    })?;
    story.and_then(|()| stage.converges())
}

/// Starts a write that would be refused if it were judged twice.
fn create(stage: &mut Stage, node: u64, value: u64) -> Result<Ticket<Option<Say>>, String> {
    let put = Ask::Put { key: format!("baru-{value}"), value, len: 500, create: true, tag: None, pause: 0 };
    let put = stage.start(node, put)?;
    stage.ms(100).map(|()| put)
}

/// The leader's disk hangs. The first write is in the followers' logs, the others wait behind it, in no log.
fn a_write_outlives_its_leader(stage: &mut Stage) -> Played {
    let (leader, one, other) = stage.followers()?;
    stage.machine(leader)?.disk.stall(Duration::from_secs(6));
    for put in [create(stage, one, 1)?, create(stage, one, 2)?, create(stage, other, 3)?] {
        match stage.finish(&put, 10)? {
            Some(Say::Put(_)) => {}
            said => broken!("C3: the next leader came in time, and a write was answered {said:?}"),
        }
    }
    stage.converges()
}

/// The first try is in the followers' logs; no later one gets into any.
fn no_leader_takes_the_second_try(stage: &mut Stage) -> Played {
    let (leader, one, other) = stage.followers()?;
    stage.machine(leader)?.disk.stall(Duration::from_millis(200));
    let put = create(stage, one, 1)?;
    // No vote becomes durable, so nobody is elected.
    for node in [one, other] {
        stage.machine(node)?.disk.stall(Duration::from_secs(6));
    }
    stage.restart(leader)?;
    match stage.finish(&put, 10)? {
        Some(Say::Unknown(_)) => {}
        said => broken!("C3: a write that may yet be applied was answered {said:?}"),
    }
    stage.converges()
}

/// The proposal reaches the leader and is applied; its answer never comes back.
fn a_lost_reply_is_no_failure(stage: &mut Stage) -> Played {
    for round in 0..3 {
        let (leader, one, other) = stage.followers()?;
        stage.ms(500)?;
        let value = 100 + round;
        stage.sim.partition_oneway(name(leader), name(one));
        let put = Ask::Put { key: "kunci".into(), value, len: 500, create: false, tag: None, pause: 0 };
        let put = stage.start(one, put)?;
        let said = stage.finish(&put, 60)?;
        stage.sim.repair(name(leader), name(one));
        stage.ms(2000)?;
        let holds = stage.ask(other, Ask::Get { key: "kunci".into(), pause: 0 })?;
        let there = matches!(&holds, Some(Say::Got(Some((found, _)))) if *found == value);
        if there && matches!(said, Some(Say::Failed(_))) {
            broken!("C3: a write was answered {said:?}, and it was done");
        }
    }
    stage.converges()
}

/// The same, and the gateway stands still for six minutes before it asks what became of its command.
fn a_gateway_sleeps_until_its_answer_is_forgotten(stage: &mut Stage) -> Played {
    let (leader, one, _) = stage.followers()?;
    let (group, command) = (stage.node(one)?.group().clone(), create_bucket(stage, "tidur"));
    let (wake, woken) = oneshot::channel();
    stage.sim.partition_oneway(name(leader), name(one));
    let said = stage.begin(async move {
        let mut proposal = group.propose(command, None);
        if let Poll::Ready(said) = futures::poll!(&mut proposal) {
            return Err(format!("the proposal was not held up: {said:?}"));
        }
        woken.await.map_err(|_| "nobody wakes the gateway")?;
        Ok(proposal.await)
    })?;
    stage.ms(4000)?;
    stage.sim.repair(name(leader), name(one));
    for node in 1..=3 {
        stage.machine(node)?.clock.leap(Duration::from_mins(6));
    }
    stage.ms(4000)?;
    stage.converges()?;
    // Answers are forgotten as others come.
    stage.put_many(leader, 0..200, 10)?;
    stage.converges()?;
    if query::bucket(&*stage.view(one)?, "tidur").map_err(|e| e.to_string())?.is_none() {
        broken!("the command of the gateway that sleeps was not applied");
    }
    wake.send(()).map_err(|()| "the gateway did not sleep")?;
    match stage.finish(&said, 10)?? {
        Err(benteng_consensus::Error::Unknown { .. }) => stage.converges(),
        said => broken!("C3: a command that was applied, and forgotten since, was answered {said:?}"),
    }
}

/// The catalogue's door takes 8 MiB. What is a little smaller than the log's bound travels, and `apply` refuses it.
fn a_command_that_fits_no_frame(stage: &mut Stage) -> Played {
    let (leader, one, _) = stage.followers()?;
    for (node, bytes, fits) in [(leader, 8 << 20, false), (one, (6 << 20) - 1000, true)] {
        let properties = vec![("besar".to_owned(), "x".repeat(bytes))];
        let said = stage.propose(
            node,
            Command::CreateNamespace { name: "ruang".into(), owner: "admin".into(), properties },
        )?;
        stage.put(one, "kunci", 100, 500)?;
        if !said
            .as_ref()
            .is_err_and(|why| why.contains(if fits { "properties" } else { "make it in several" }))
        {
            broken!("C5: a command of {bytes} bytes was answered {said:?}");
        }
    }
    stage.converges()
}

/// Doors refuse such keys; a forged proposal does not pass a door.
fn a_key_that_no_client_may_write(stage: &mut Stage) -> Played {
    let view = stage.view(1)?;
    let bucket = query::bucket(&*view, BUCKET).map_err(|e| e.to_string())?.ok_or("no bucket")?;
    drop(view);
    for key in [String::new(), "k".repeat(5000)] {
        let put = PutObject {
            bucket: bucket.id,
            key,
            blob: BlobId(Uuid::from_u64_pair(stage.rng.next_u64(), 9)),
            condition: Condition::default(),
            dek: Bytes::new(),
            kek: KekVersion(1),
            etag: ETag { md5: [0; 16], parts: None },
            size: 3,
            checksum: None,
            described: Described::default(),
            body: NewBody::Inline(Bytes::from_static(b"abc")),
        };
        let put = envelope(stage, Command::PutObject(Box::new(put)), 60)?;
        match forward(stage, &put)? {
            Err(Rejection::InvalidKey) => {}
            other => broken!("C5: an impossible key was answered {other:?}"),
        }
    }
    stage.converges()
}
