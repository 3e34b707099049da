//! Topics, also across restarts.

use gossip_core::internal::event_queue::Kind;
use gossip_core::kv::Scope;
use gossip_handle::internal::EventFilter;
use gossip_mesh::internal::{EventBatch, MeshEventsExt as _, MeshMessagesExt as _};
use gossip_mesh::messages::{Message, SendOptions};
use gossip_mesh::testing::Network;
use gossip_mesh::{Bytes, Config, ErrorKind, Event, Result, Subscription};

use crate::S;

/// The messages that come within five seconds of each other, as `sender:payload`.
async fn drain(messages: &mut Subscription<Result<Message>>) -> Vec<String> {
    let mut all = Vec::new();
    while let Ok(Some(message)) = tokio::time::timeout(5 * S, messages.next()).await {
        let message = message.unwrap();
        all.push(format!("{}:{}", message.from, message.payload.escape_ascii()));
    }
    all
}

#[test]
fn topics_do_not_disturb_each_other() {
    Network::run(1, async |net| {
        let mut config = Config::lan();
        config.broadcast.topics = vec!["listed".into()];
        let [a, b] = net.start(["a", "b"]).await?;
        let c = net.member("c").config(config).start().await?;
        let [mut x, mut y, mut own, mut added] =
            [(&b, "x"), (&b, "y"), (&a, "x"), (&c, "y")].map(|(node, name)| node.topic(name).subscribe());
        drop(b.topic("x").subscribe());
        net.sleep(20 * S).await;
        a.topic("x").publish("1").await?;
        a.topic("y").publish("2").await?;
        b.query(gossip_mesh::queries::Query::new("load", ""))?.next().await;
        assert_eq!([drain(&mut x).await, drain(&mut y).await], [["a:1"], ["a:2"]]);
        assert_eq!([drain(&mut own).await, drain(&mut added).await], [["a:1"], ["a:2"]]);

        let reserved = a.topic("@gossip/query");
        assert_eq!(reserved.publish("").await.unwrap_err().kind, ErrorKind::Invalid);
        assert_eq!(reserved.subscribe().next().await.unwrap().unwrap_err().kind, ErrorKind::Invalid);
        Ok(())
    });
}

#[test]
fn a_batch_of_many_times_the_store_waits_for_room_and_reaches_all() {
    Network::run(4, async |net| {
        let mut config = Config::lan();
        config.broadcast.bulk_bytes = 100_000;
        let [a] = net.start(["a"]).await?;
        let b = net.member("b").config(config).start().await?;
        net.sleep(5 * S).await;
        let (mut there, mut events) = (a.topic("t").subscribe(), b.events());
        let (topic, payloads) = (b.topic("t"), (0..400).map(|number| format!("{number:2000}")));
        let sent = tokio::time::timeout(8 * S, topic.publish_many(SendOptions::new(), payloads)).await;
        assert_eq!(sent.expect("confirmations make room")?.len(), 400);
        assert_eq!(drain(&mut there).await.len(), 400);
        let mut own = 0;
        while own < 400 {
            let event = events.next().await.unwrap();
            assert!(!matches!(event, Event::Node(gossip_core::Event::Lagged(_))));
            own += usize::from(matches!(event, Event::Message(_)));
        }
        Ok(())
    });
}

#[test]
fn a_slow_reader_is_told_of_its_gap_and_delays_no_other() {
    Network::run(2, async |net| {
        let [a] = net.start(["a"]).await?;
        let (mut slow, mut quick) = (a.topic("big").subscribe(), a.topic("big").subscribe());
        let payload = Bytes::from(vec![7; 1 << 20]);
        for _ in 0..66 {
            a.topic("big").publish(payload.clone()).await?;
            assert_eq!(quick.next().await.unwrap()?.payload.as_ptr(), payload.as_ptr());
        }
        for _ in 0..64 {
            slow.next().await.unwrap()?;
        }
        assert_eq!(slow.next().await.unwrap().unwrap_err().kind, ErrorKind::Lagged);
        a.topic("big").publish("next").await?;
        assert_eq!(drain(&mut slow).await, ["a:next"]);
        Ok(())
    });
}

#[test]
fn a_restarted_member_is_heard_and_gets_each_message_once() {
    let folder = tempfile::tempdir().unwrap();
    Network::run(3, async |net| {
        let [a] = net.start(["a"]).await?;
        let mut heard = a.topic("up").subscribe();
        a.topic("t").publish("before it joined").await?;
        net.sleep(2 * S).await;
        for (expected, later) in [(vec![], "while it was down"), (vec!["a:while it was down"], "unread")] {
            let b = net.member("b").data_dir(folder.path()).start().await?;
            b.topic("up").publish("hello").await?;
            // The others' history is here before the subscription.
            net.sleep(5 * S).await;
            let mut messages = b.topic("t").subscribe();
            assert_eq!(drain(&mut messages).await, expected);
            a.topic("t").publish("live").await?;
            assert_eq!([drain(&mut messages).await, drain(&mut heard).await], [["a:live"], ["b:hello"]]);
            net.crash(&b).await;
            a.topic("t").publish(later).await?;
        }
        Ok(())
    });
}

#[test]
#[ignore = "long: the flood has to exceed 96 MiB"]
fn slow_readers_here_and_on_another_member_miss_nothing_of_a_flood() {
    const MESSAGES: usize = 110_000;
    for reader in 0..2 {
        Network::run(5, async |net| {
            let members = net.start(["a", "b"]).await?;
            let mut slow = members[reader].topic("t").subscribe();
            let topic = members[0].topic("t");
            let payloads = vec![Bytes::from(vec![7; 1000]); MESSAGES];
            let sender = tokio::spawn(async move { topic.publish_many(SendOptions::new(), payloads).await });
            slow.next().await.unwrap()?;
            net.sleep(15 * S).await;
            assert!(!sender.is_finished());
            for _ in 1..MESSAGES {
                slow.next().await.unwrap()?;
            }
            Ok(())
        });
    }
}

#[test]
fn a_stuck_reader_of_events_is_told_once_and_both_members_show_it() {
    const MESSAGES: u64 = 30_000;
    Network::run(6, async |net| {
        let [a, b] = net.start(["a", "b"]).await?;
        let mut stuck = b.events();
        a.topic("t").publish("first").await?;
        while !matches!(stuck.next().await, Some(Event::Message(_))) {}
        a.topic("t").publish_many(SendOptions::new(), (0..MESSAGES).map(|_| "x")).await?;
        net.sleep(2 * S).await;
        assert!(a.problems().iter().any(|problem| problem.kind.name() == "left_behind"));
        assert!(b.problems().iter().any(|problem| problem.kind.name() == "stuck_reader"));

        let mut read = 0;
        loop {
            match stuck.next().await.unwrap() {
                Event::Message(_) => read += 1,
                Event::Node(gossip_core::Event::Lagged(missed)) => break assert_eq!(read + missed, MESSAGES),
                _ => (),
            }
        }
        Ok(())
    });
}

#[test]
fn lost_changes_of_keys_are_no_gap_in_a_topic() {
    Network::run(7, async |net| {
        let a = net.member("a").config(Config { memory: Some(1_000_000), ..Config::lan() }).start().await?;
        let mut messages = a.topic("t").subscribe();
        a.handle().with(|node, now| {
            (0..5000).for_each(|_| _ = node.kv_mut(now).set(Scope::Shared, b"k", b"v").unwrap());
        });
        net.sleep(S).await;
        assert!(a.handle().inspect(|node, _| node.stats().dropped_events) > 0);

        a.topic("t").publish("x").await?;
        assert_eq!(drain(&mut messages).await, ["a:x"]);
        Ok(())
    });
}

#[test]
fn a_batch_has_one_sender_and_keeps_its_place_among_other_events() {
    Network::run(8, async |net| {
        let [a, b, c] = net.start(["a", "b", "c"]).await?;
        net.sleep(5 * S).await;
        let filter = EventFilter::only(&[]);
        let mut batches = c.event_batches(filter.clone(), false);
        a.topic("t").publish("unwanted").await?;
        c.topic("t").publish("unwanted").await?;
        net.sleep(S).await;

        filter.set(Kind::Messages, true);
        filter.set(Kind::Keys, true);
        for (sender, count) in [(&c, 300), (&a, 5), (&b, 4), (&a, 3)] {
            sender.topic("t").publish_many(SendOptions::new(), vec!["x"; count]).await?;
            net.sleep(S).await;
        }
        c.handle().set(Scope::Shared, b"k", b"v")?;
        a.topic("t").publish("x").await?;
        net.sleep(S).await;

        let mut read = Vec::new();
        while let Ok(Some(batch)) = tokio::time::timeout(S, batches.next()).await {
            read.push(match batch {
                EventBatch::Messages { from, messages } => format!("{from}:{}", messages.len()),
                _ => "key".into(),
            });
        }
        assert_eq!(read, ["c:256", "a:5", "b:4", "a:3", "key", "a:1", "c:44"]);
        Ok(())
    });
}

#[test]
fn a_reader_of_events_gets_a_message_only_once_its_id_is_on_disk() {
    let folder = tempfile::tempdir().unwrap();
    Network::run(9, async |net| {
        let [a] = net.start(["a"]).await?;
        let b = net.member("b").data_dir(folder.path()).start().await?;
        net.sleep(5 * S).await;
        let mut batches = b.event_batches(EventFilter::only(&[Kind::Messages]), false);

        // The packets are carried here, so that no task of the member runs before the reader.
        let ids = a.try_publish_many(SendOptions::new(), "t".into(), &["1".into(), "2".into()])?;
        let lane = gossip_core::Lane::Datagram;
        let mut buffer = [0; 1500];
        while let Some(sent) = a.handle().with(|node, now| node.poll_transmit(now, lane, &mut buffer)) {
            b.handle().with(|node, now| node.handle_packet(now, lane, &a.local_addr(), &mut buffer[..sent.len]))?;
        }
        assert!(futures_lite::future::poll_once(batches.next()).await.is_some());
        assert_eq!(gossip_store::Seen::read(folder.path())?, Some(ids.into_iter().collect()));
        Ok(())
    });
}
