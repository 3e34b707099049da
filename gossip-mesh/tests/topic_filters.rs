//! Event subscriptions that are restricted to topics.

use gossip_core::internal::event_queue::Kind;
use gossip_core::kv::Scope;
use gossip_handle::internal::EventFilter;
use gossip_mesh::internal::{EventBatch, MeshEventsExt as _};
use gossip_mesh::messages::SendOptions;
use gossip_mesh::testing::Network;
use gossip_mesh::{Bytes, Event, Subscription};

use crate::S;

fn messages_of(topics: &[&'static str]) -> EventFilter {
    EventFilter::only(&[Kind::Messages]).with_topics(topics.iter().copied().map(Bytes::from))
}

/// Returns the topic of each message and a word for each other event, until none arrives for a second.
async fn drain(batches: &mut Subscription<EventBatch>) -> Vec<String> {
    let mut read = Vec::new();
    while let Ok(Some(batch)) = tokio::time::timeout(S, batches.next()).await {
        match batch {
            EventBatch::Messages { messages, .. } => {
                read.extend(messages.iter().map(|message| message.topic().escape_ascii().to_string()));
            }
            EventBatch::Other(Event::Node(gossip_core::Event::Kv(_))) => read.push("key".into()),
            EventBatch::Other(Event::Member(_)) => read.push("member".into()),
            other => read.push(format!("{other:?}")),
        }
    }
    read
}

#[test]
fn a_filter_selects_own_and_received_messages_and_passes_other_kinds() {
    Network::run(1, async |net| {
        let [a, b] = net.start(["a", "b"]).await?;
        net.sleep(5 * S).await;
        let filter = EventFilter::only(&[Kind::Messages, Kind::Keys, Kind::Members]);
        let mut batches = b.event_batches(filter.with_topics(["x".into(), "y".into()]), false);
        for sender in [&a, &b] {
            for topic in ["x", "other", "y"] {
                sender.topic(topic).publish("m").await?;
            }
            assert_eq!(drain(&mut batches).await, ["x", "y"]);
        }

        a.handle().set(Scope::Shared, b"k", b"v")?;
        assert_eq!(drain(&mut batches).await, ["key"]);
        a.leave().await;
        assert_eq!(drain(&mut batches).await, ["member"]);
        Ok(())
    });
}

#[test]
fn a_stalled_reader_applies_backpressure_only_to_its_own_topic() {
    Network::run(2, async |net| {
        let [a, b] = net.start(["a", "b"]).await?;
        net.sleep(5 * S).await;
        let mut batches = b.event_batches(messages_of(&["deploy"]), false);
        a.topic("deploy").publish("first").await?;
        assert_eq!(drain(&mut batches).await, ["deploy"]);

        let flood = async |topic| {
            let topic = a.topic(topic);
            let sending = topic.publish_many(SendOptions::new(), vec![Bytes::from(vec![7; 1000]); 20_000]);
            tokio::time::timeout(15 * S, sending).await.is_ok()
        };
        assert!(flood("logs").await, "another topic was slowed down");
        a.topic("deploy").publish("second").await?;
        net.sleep(5 * S).await;
        assert_eq!(drain(&mut batches).await, ["deploy"]);
        assert!(!flood("deploy").await, "the reader's topic was not slowed down");
        Ok(())
    });
}

#[test]
fn a_history_is_filtered_and_does_not_time_out_on_a_payload_of_another_topic() {
    Network::run(3, async |net| {
        let [a, _b] = net.start(["a", "b"]).await?;
        for (topic, len) in [("x", 1), ("other", 1), ("y", 100_000), ("other", 1_000_000), ("x", 2)] {
            a.topic(topic).publish(vec![7; len]).await?;
            net.sleep(2 * S).await;
        }
        let c = net.member("c").start().await?;
        net.sleep(20 * S).await;

        let mut batches = c.event_batches(messages_of(&["x", "y"]), true);
        assert_eq!(drain(&mut batches).await, ["x", "y", "x"]);
        Ok(())
    });
}

#[test]
fn an_isolated_member_reports_unacknowledged_messages_only_to_readers_that_want_them() {
    Network::run(4, async |net| {
        let [a] = net.start(["a"]).await?;
        let outcomes = || EventFilter::only(&[Kind::Outcomes]);
        let filters = [outcomes(), outcomes().with_topics([])];
        let mut wanting = filters.clone().map(|filter| a.event_batches(filter, false));
        let mut skipping = filters.map(|filter| a.event_batches(filter.without_unacknowledged(), false));
        a.topic("t").publish("m").await?;
        net.sleep(60 * S).await;

        for (readers, count) in [(&mut wanting, 1), (&mut skipping, 0)] {
            for reader in readers {
                assert_eq!(drain(reader).await.len(), count);
            }
        }
        Ok(())
    });
}
