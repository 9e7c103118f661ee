//! A state that nobody could give back is never dropped (decision 0028).

use benteng_meta::codec::Versioned;
use benteng_meta::{Envelope, key};
use bytes::Bytes;

use super::*;

async fn assert_kept(trio: &Trio, node: u64) {
    let row = trio.stored_key(node, &key::user("user-0")).await;
    assert!(row.is_some(), "I1: node {node} has dropped its state");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s6_a_command_of_a_newer_release_costs_no_state() {
    let mut trio = purged().await;
    for node in [1, 2] {
        trio.stop(node).await;
        trio.may_end(node);
        trio.start(node).await;
    }
    let leader = || [1, 2].into_iter().find(|node| trio.group(*node).is_leader());
    let newer = Bytes::from(vec![Envelope::VERSION + 1]);
    until("a leader takes it, and gives no answer", || async {
        let Some(leader) = leader() else { return false };
        crate::rounds::join(&trio.group(leader).inner, vec![newer.clone()]).await.is_empty()
    })
    .await;
    let said = [trio.ending(1).await, trio.ending(2).await];
    for (node, why) in (1..).zip(said) {
        trio.kill(node);
        assert_kept(&trio, node).await;
        assert!(why.contains("newest release"), "{why}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s6_the_only_voter_stops_at_a_command_that_needs_a_damaged_row_and_keeps_the_others() {
    let mut trio = purged().await;
    trio.stop(1).await;
    trio.stop(2).await;
    trio.start_alone(3).await;
    drop(trio.read(3).await);
    trio.stop(3).await;
    trio.spoil_row(3, &key::user("user-7")).await;
    trio.may_end(3);
    trio.start(3).await;
    drop(trio.read(3).await);
    let answer = trio.group(3).propose(create_user("user-7"), None).await;
    assert!(matches!(answer, Err(Error::Unknown { .. })), "{answer:?}");
    let why = trio.ending(3).await;
    trio.kill(3);
    assert_kept(&trio, 3).await;
    assert!(why.contains("it is kept"), "{why}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s5_who_knows_no_peer_keeps_a_state_that_does_not_say_how_far_it_goes() {
    let mut trio = purged().await;
    trio.spoil_state(3).await;
    assert!(trio.try_start_with(3, Vec::new()).await.is_err());
    assert_kept(&trio, 3).await;
}
