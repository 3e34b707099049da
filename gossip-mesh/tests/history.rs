//! Messages from before a member has joined.

use gossip_handle::internal::EventFilter;
use gossip_mesh::internal::{EventBatch, MeshEventsExt as _};
use gossip_mesh::testing::Network;
use gossip_mesh::{Event, Mesh, Result, Subscription};

use crate::S;

const LENGTHS: [usize; 3] = [1, 100_000, 2];

async fn publish_all(net: &Network, sender: &Mesh) -> Result<()> {
    for len in LENGTHS {
        sender.topic("t").publish(vec![7; len]).await?;
        net.sleep(2 * S).await;
    }
    Ok(())
}

fn history_of(mesh: &Mesh) -> Subscription<EventBatch> {
    mesh.event_batches(EventFilter::default(), true)
}

async fn next_lengths(mut events: Subscription<EventBatch>, count: usize) -> Vec<usize> {
    let mut lengths = Vec::new();
    while lengths.len() < count {
        if let EventBatch::Messages { messages, .. } = events.next().await.unwrap() {
            lengths.extend(messages.iter().map(|message| message.payload().len()));
        }
    }
    lengths
}

#[test]
fn a_new_member_fetches_old_payloads_only_for_readers_of_the_history() {
    Network::run(1, async |net| {
        let [a, _b] = net.start(["a", "b"]).await?;
        publish_all(&net, &a).await?;
        let c = net.member("c").start().await?;
        net.sleep(20 * S).await;
        assert_eq!(c.handle().inspect(|node, _| node.stats().bulk_parts), 0);

        let asked_at = net.elapsed();
        for reader in [history_of(&c), history_of(&c)] {
            assert_eq!(next_lengths(reader, 3).await, LENGTHS);
        }
        assert!(net.elapsed() < asked_at + 3 * S);
        Ok(())
    });
}

#[test]
fn a_large_payload_outlasts_the_members_that_received_it() {
    for holders in [&["a"][..], &["a", "b"]] {
        Network::run(1, async |net| {
            let mut old = Vec::new();
            for name in holders {
                old.push(net.member(name).start().await?);
            }
            publish_all(&net, &old[0]).await?;
            let c = net.member("c").start().await?;
            for member in old {
                net.sleep(10 * S).await;
                member.leave().await;
            }
            assert_eq!(next_lengths(history_of(&c), 3).await, LENGTHS);
            Ok(())
        });
    }
}

#[test]
fn a_skipped_message_is_not_new_after_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    Network::run(1, async |net| {
        let [a, _b] = net.start(["a", "b"]).await?;
        publish_all(&net, &a).await?;
        let start = || net.member("c").data_dir(folder.path()).start();
        let c = start().await?;
        net.sleep(10 * S).await;
        net.crash(&c).await;

        let c = start().await?;
        let events = c.event_batches(EventFilter::default(), false);
        net.sleep(20 * S).await;
        a.topic("t").publish(vec![7; 3]).await?;
        assert_eq!(next_lengths(events, 1).await, [3]);
        Ok(())
    });
}

#[test]
fn a_member_that_was_off_gets_a_gap_for_a_payload_that_nobody_holds() {
    let folder = tempfile::tempdir().unwrap();
    Network::run(1, async |net| {
        let [a, b] = net.start(["a", "b"]).await?;
        let start = || net.member("off").data_dir(folder.path()).start();
        let off = start().await?;
        net.sleep(5 * S).await;
        off.leave().await;
        net.sleep(5 * S).await;
        publish_all(&net, &a).await?;
        let _c = net.member("c").start().await?;
        net.sleep(10 * S).await;
        net.crash(&a).await;
        net.crash(&b).await;

        let off = start().await?;
        let mut events = off.events();
        while !matches!(events.next().await, Some(Event::Node(gossip_core::Event::Gap { .. }))) {}
        assert_eq!(off.handle().inspect(|node, _| node.stats().broadcast_missed), 1);
        Ok(())
    });
}

#[test]
fn a_large_payload_outlasts_a_rolling_restart_that_begins_with_its_sender() {
    Network::run(1, async |net| {
        let old = net.start(["a", "b", "c"]).await?;
        publish_all(&net, &old[0]).await?;
        let mut new = Vec::new();
        for member in old {
            member.leave().await;
            new.push(net.member(member.name()).start().await?);
            net.sleep(10 * S).await;
        }
        assert_eq!(next_lengths(history_of(&new[2]), 3).await, LENGTHS);

        let of_sender = history_of(&new[0]);
        new[1].topic("t").publish(vec![7; 3]).await?;
        assert_eq!(next_lengths(of_sender, 1).await, [3]);
        Ok(())
    });
}
