//! Replicas compare their rows (I6, decision 0052). In every other run a difference that a node reports is a violation.

use std::time::Duration;

use benteng_host::planted::Bug;
use benteng_host::{Batch, Visit};
use benteng_meta::Command;
use benteng_meta::ids::NodeId;
use benteng_meta::key::Table;
use benteng_objects::{NodeView, RowsReport};
use bytes::Bytes;

use super::Scenario;
use crate::site::name;
use crate::stage::{Played, Stage, broken};

pub(super) const ALL: &[Scenario] = &[
    Scenario::new("i6_a_replica_loses_a_row_without_a_trace", &[], loses_a_row),
    Scenario::new("i6_rows_are_compared_beside_writes", &[Bug::LiveRowsCompared], beside_writes),
    Scenario::new("i6_a_scrub_ends_without_other_replicas", &[], without_others),
    Scenario::new("i6_a_leader_foresees_in_vain", &[Bug::ForeseenIsTrusted], foresees_in_vain),
    Scenario::new("i6_a_leader_foresees_once_its_entries_have_left", &[], sends_first),
];

fn seen(stage: &mut Stage, node: u64) -> Result<NodeView, String> {
    let objects = stage.node(node)?.objects();
    let status = stage.run(async move { objects.status().await.map_err(|e| e.to_string()) })??;
    status.nodes.into_iter().find(|view| view.node.0 == node).ok_or_else(|| "it is not listed".to_owned())
}

/// What `node` says after a whole pass.
fn scrubbed(stage: &mut Stage, node: u64) -> Result<RowsReport, String> {
    let objects = stage.node(node)?.objects();
    let pass = stage.run(async move { objects.scrub(NodeId(node)).await.map_err(|e| e.to_string()) })??;
    for _ in 0..60 {
        stage.ms(1000)?;
        let view = seen(stage, node)?;
        if view.report.is_some_and(|report| report.scrub.ended >= pass) {
            return Ok(view.vitals.unwrap_or_default().rows);
        }
    }
    broken!("the scrub of node {node} does not end")
}

/// As by a defect of the ordered store, or a bit that flips in memory before any checksum is taken.
fn lose_an_object(stage: &mut Stage, node: u64) -> Played {
    let (kv, mut batch) = (stage.machine(node)?.kv.open(), Batch::default());
    let find = &mut |key: &[u8], _: &[u8]| {
        if key.get(9) != Some(&(Table::Object as u8)) {
            return Visit::Continue(());
        }
        batch.delete(Bytes::copy_from_slice(key));
        Visit::Break(())
    };
    kv.scan(b"s", b"t", find).map_err(|e| e.to_string())?;
    stage.probes.facts(|facts| facts.may_differ(node));
    stage.run(async move { kv.write(batch).await.map_err(|e| e.to_string()) })?
}

/// That node says so, also after a power cut; the one that compares with it does not blame itself.
fn loses_a_row(stage: &mut Stage) -> Played {
    stage.put(1, "akta", 1, 20)?;
    stage.converges()?;
    let (_, victim, _) = stage.followers()?;
    lose_an_object(stage, victim)?;
    for node in 1..=3 {
        let rows = scrubbed(stage, node)?;
        if rows.differing != u64::from(node == victim) || rows.ended.is_none() {
            broken!("I6: node {victim} lacks a row, and node {node} says {rows:?}");
        }
    }
    stage.cut_power(victim);
    stage.boot(victim)?;
    stage.until("it serves again", 60, |stage| stage.site.node(victim).is_some())?;
    match seen(stage, victim)?.vitals.unwrap_or_default().rows {
        RowsReport { differing: 1, .. } => Ok(()),
        rows => broken!("I6: after a power cut it says {rows:?}"),
    }
}

/// One node is far away: the others have gone beyond its marker when it asks them.
fn beside_writes(stage: &mut Stage) -> Played {
    let (leader, far, other) = stage.followers()?;
    for near in [leader, other] {
        stage.sim.set_link_latency(name(far), name(near), Duration::from_millis(30));
    }
    let (passes, pages) = (stage.count("scrub_pass_ended"), stage.count("rows_compared"));
    let objects = stage.node(far)?.objects();
    stage.run(async move { objects.scrub(NodeId(far)).await.map_err(|e| e.to_string()) })??;
    for _ in 0..600 {
        stage.put_many(leader, 0..4, 20)?;
        if stage.count("scrub_pass_ended") > passes && stage.count("rows_compared") > pages {
            return stage.converges();
        }
    }
    broken!("I6: rows are not compared while writes go on")
}

/// It goes round a member that is down. Alone it reads its own bytes, and does not claim to have compared them.
fn without_others(stage: &mut Stage) -> Played {
    stage.kill(2);
    stage.put(1, "akta", 1, 20)?;
    let beside_one = scrubbed(stage, 1)?;
    stage.kill(3);
    let alone = scrubbed(stage, 1)?;
    if beside_one.ended.is_none() || alone != beside_one {
        broken!("beside one member it says {beside_one:?}, and alone {alone:?}");
    }
    Ok(())
}

/// It has worked out commands that reach nobody, and the next leader commits others in their place.
fn foresees_in_vain(stage: &mut Stage) -> Played {
    let (leader, one, _) = stage.followers()?;
    stage.put(leader, "akta", 1, 20)?;
    stage.converges()?;
    let before = stage.count("round_foreseen_in_vain");
    stage.isolate(leader);
    let lost =
        Command::CreateNamespace { name: "hilang".into(), owner: "admin".into(), properties: Vec::new() };
    if stage.propose(leader, lost)?.is_ok() {
        broken!("I1: node {leader} has committed alone");
    }
    stage.put(one, "akta", 2, 20)?;
    stage.rejoin(leader);
    stage.converges()?;
    stage.reads(leader, "akta", 2)?;
    stage.reaches("round_foreseen_in_vain", before, 1)
}

/// Else the followers' syncs would begin that much later. It has been so once, and no test said it.
fn sends_first(stage: &mut Stage) -> Played {
    let leader = stage.leader()?;
    stage.put(leader, "akta", 1, 20)?;
    stage.converges()?;
    let (put, mut order) = stage.probes.clone().during(|| stage.put(leader, "akta", 2, 20));
    put?;
    let expected = ["rpc_log_lane_written", "rpc_log_lane_written", "round_foreseen"];
    order.retain(|probe| expected.contains(&probe.as_str()));
    if order.get(..expected.len()).is_none_or(|first| first != expected) {
        broken!("I6: the leader has foreseen before both followers were sent the round: {order:?}");
    }
    Ok(())
}
