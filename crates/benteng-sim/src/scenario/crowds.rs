//! Decision 0056: more requests come at once than the links between nodes carry in time.

use std::time::Duration;

use benteng_host::planted::Bug;
use futures::future::join_all;

use super::Scenario;
use crate::door::{self, Ask, Say};
use crate::plan::Plan;
use crate::site::name;
use crate::stage::{Played, Stage, broken};

pub(super) const ALL: &[Scenario] = &[
    Scenario::new("i7_a_crowd_writes_to_the_log", &[Bug::LogFlooded], writes_bodies).with(Plan::coarse),
    Scenario::new("i7_a_crowd_writes_headers", &[Bug::HeadersWeighNothing], writes_headers)
        .with(Plan::coarse),
    Scenario::new("i7_a_crowd_finds_no_quorum", &[Bug::OutageAwaitedTwice], finds_no_quorum)
        .with(Plan::coarse),
    Scenario::new(
        "i7_a_crowd_reads_from_peers",
        &[Bug::EveryReadHedges, Bug::QueuedReadIsLate],
        reads_from_peers,
    )
    .with(Plan::coarse),
    Scenario::new("i7_a_crowd_meets_a_hung_disk", &[], meets_a_hung_disk).with(Plan::coarse),
    Scenario::new("i7_a_crowd_uploads", &[Bug::SmallWaitsBehindLarge, Bug::UploadRefusedEarly], uploads)
        .with(|| Plan { write_bytes: 0, ..Plan::coarse() }),
];

const READERS: u64 = 40;

/// It rides in its command.
fn small_put(n: u64) -> Ask {
    Ask::Put { key: format!("ramai-{n}"), value: n, len: 8000, create: false, tag: None, pause: 0 }
}

fn at_once(
    stage: &mut Stage,
    node: u64,
    count: u64,
    ask: fn(u64) -> Ask,
) -> Result<Vec<Option<Say>>, String> {
    let host = stage.client()?;
    stage.run(async move { join_all((0..count).map(|n| door::question(&host, name(node), ask(n)))).await })
}

fn writes_bodies(stage: &mut Stage) -> Played {
    fills_the_log(stage, small_put)
}

/// Either half alone is more than a proposal's time.
fn writes_headers(stage: &mut Stage) -> Played {
    fills_the_log(stage, |n| Ask::Describe { key: format!("ramai-{n}"), upload: n % 2 == 0 })
}

/// Eight seconds' worth. The link is used, and whoever is refused knows that nothing was done.
fn fills_the_log(stage: &mut Stage, ask: fn(u64) -> Ask) -> Played {
    let (leader, one, _) = stage.followers()?;
    stage.machine(leader)?.net.set_rate(400_000);
    let said = at_once(stage, one, 400, ask)?;
    let done = said.iter().filter(|said| matches!(said, Some(Say::Put(_) | Say::Done))).count();
    let refused = said.iter().filter(|said| matches!(said, Some(Say::Failed(_)))).count();
    if done < 160 || done + refused < said.len() {
        broken!("I7: of {} writes {done} were done, and {refused} surely not", said.len());
    }
    stage.converges()
}

fn finds_no_quorum(stage: &mut Stage) -> Played {
    let leader = stage.leader()?;
    stage.put(leader, "dulu", 1, 100)?;
    // Not the network: the leader would not even find their bucket.
    for node in (1..=3).filter(|node| *node != leader) {
        stage.machine(node)?.disk.stall(Duration::from_secs(12));
    }
    let began = stage.sim.elapsed();
    let said = at_once(stage, leader, 100, small_put)?;
    let took = stage.sim.elapsed() - began;
    if took > Duration::from_secs(5)
        || !said.iter().all(|said| matches!(said, Some(Say::Failed(_) | Say::Unknown(_))))
    {
        broken!("I7: without a quorum the last write was answered after {took:?}: {:?}", said.last());
    }
    stage.converges()
}

/// Decision 0062. The gateway has the least room there is, for sixteen of these; the last waits for ten seconds.
fn uploads(stage: &mut Stage) -> Played {
    let (_, one, _) = stage.followers()?;
    stage.machine(one)?.net.set_rate(1_000_000);
    let put =
        |n, len| Ask::Put { key: format!("besar-{n}"), value: n, len, create: false, tag: None, pause: 0 };
    let begun = (0..36).map(|n| stage.start(one, put(n, 524_000))).collect::<Result<Vec<_>, _>>()?;
    stage.ms(1000)?;
    let began = stage.sim.elapsed();
    (100..110).try_for_each(|n| stage.ask_many(one, vec![small_put(n)]))?;
    let took = stage.sim.elapsed() - began;
    if took > Duration::from_secs(2) {
        broken!("I7: beside large writes ten that ride in the log took {took:?}");
    }
    stage.ask_many(one, vec![put(110, 70_000)])?;
    let passed = begun.iter().filter(|ticket| !ticket.is_done()).count();
    if passed < 8 {
        broken!("I7: a write of a seventh their size has passed {passed} of those that waited");
    }
    for ticket in begun {
        let said = stage.finish(&ticket, 60)?;
        if !matches!(said, Some(Say::Put(_))) {
            broken!("I7: an upload was told {said:?}, though the queue moved");
        }
    }
    stage.converges()
}

/// Stores an object for each reader. Then no read of the disk of node 1 ends any more.
fn fill_and_hang(stage: &mut Stage) -> Played {
    stage.put_many(1, 0..READERS, 40_000)?;
    let day = Duration::from_hours(24);
    stage.machine(1)?.disk.set_read_latency(day..=day);
    Ok(())
}

/// Each at its first try, through node 1.
fn read_all(stage: &mut Stage) -> Played {
    stage.ask_many(1, (0..READERS).map(|n| Ask::Get { key: format!("banyak-{n}"), pause: 0 }).collect())
}

/// Eight seconds' worth from each.
fn reads_from_peers(stage: &mut Stage) -> Played {
    fill_and_hang(stage)?;
    // Until it asks them first.
    (0..5).try_for_each(|_| stage.reads(1, "banyak-0", 0))?;
    for peer in [2, 3] {
        stage.machine(peer)?.net.set_rate(100_000);
    }
    let before = stage.count("read_hedged");
    read_all(stage)?;
    let hedged = stage.count("read_hedged") - before;
    if hedged > READERS / 2 {
        broken!("I7: {READERS} reads asked {hedged} further holders, who were no faster");
    }
    Ok(())
}

/// Few hedge at once, but all get their turn soon.
fn meets_a_hung_disk(stage: &mut Stage) -> Played {
    fill_and_hang(stage)?;
    let began = stage.sim.elapsed();
    read_all(stage)?;
    let took = stage.sim.elapsed() - began;
    if took > Duration::from_millis(1500) {
        broken!("I7: reads waited {took:?} for a disk that hangs");
    }
    Ok(())
}
