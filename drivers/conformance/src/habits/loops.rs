//! Loops whose every `await` is ready immediately.

use std::future::poll_fn;
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::thread;
use std::time::Duration;

use futures_lite::StreamExt as _;
use futures_lite::future::or;
use gossip_core::broadcast::Class;
use gossip_core::kv::Scope;
use gossip_handle::Topic;

use super::PORT;
use crate::adapter::Adapter;
use crate::lab::{Lab, Member, run};

/// The time for which the application works on one item.
const WORK: Duration = Duration::from_millis(5);
/// The length of a backlog. Working through it takes longer than a probe may.
const ITEMS: usize = 600;

/// A loop that publishes with backpressure, and never reaches the limit.
pub fn a_publishing_loop_lets_the_node_run<A: Adapter>(adapter: &A) {
    run(adapter, "a_publishing_loop_lets_the_node_run", async |lab| {
        let members = lab.cluster(&["host", "peer"]).await;
        let host = lab.handle(&members[0]);
        expect_progress(lab, &members, async || {
            host.publish_waiting(Class::Normal, b"topic", &b"payload"[..]).await.expect("the message is accepted");
        })
        .await;
    });
}

/// A subscriber that works through a backlog of messages.
pub fn a_backlog_of_messages_lets_the_node_run<A: Adapter>(adapter: &A) {
    run(adapter, "a_backlog_of_messages_lets_the_node_run", async |lab| {
        let members = lab.cluster(&["host", "peer"]).await;
        let mut topic = subscribe(lab, &members[0]);
        publish_backlog(lab, &members).await;
        expect_progress(lab, &members, async || assert!(matches!(topic.recv().await, Some(Ok(_))))).await;
    });
}

/// A reader that works through a backlog of events.
pub fn a_backlog_of_events_lets_the_node_run<A: Adapter>(adapter: &A) {
    run(adapter, "a_backlog_of_events_lets_the_node_run", async |lab| {
        let members = lab.cluster(&["host", "peer"]).await;
        let mut events = lab.handle(&members[0]).events();
        publish_backlog(lab, &members).await;
        expect_progress(lab, &members, async || assert!(events.recv().await.is_some())).await;
    });
}

/// A reader that works through a full inbox.
pub fn a_full_inbox_lets_the_node_run<A: Adapter>(adapter: &A) {
    run(adapter, "a_full_inbox_lets_the_node_run", async |lab| {
        let members = lab.cluster(&["host", "peer"]).await;
        let mut inbox = lab.handle(&members[0]).try_inbox(PORT, ITEMS).expect("the port is free");
        for _ in 0..ITEMS / 20 {
            let send = |_| lab.handle(&members[1]).send_to(members[0].id, PORT, b"payload");
            for sending in (0..20).map(send).collect::<Vec<_>>() {
                let sending = sending.expect("the message is accepted");
                lab.within("a message arrives", sending).await.expect("the inbox has capacity");
            }
        }
        expect_progress(lab, &members, async || assert!(inbox.recv().await.is_some())).await;
    });
}

/// A controller that writes a key in response to each change of that key.
pub fn a_busy_key_watch_lets_the_node_run<A: Adapter>(adapter: &A) {
    run(adapter, "a_busy_key_watch_lets_the_node_run", async |lab| {
        let members = lab.cluster(&["host", "peer"]).await;
        let host = lab.handle(&members[0]);
        let mut watch = host.watch_keys(Scope::Shared, b"round");
        let mut round = 0_u32;
        expect_progress(lab, &members, async || {
            round += 1;
            host.set(Scope::Shared, b"round", &round.to_be_bytes()).expect("the write is accepted");
            assert!(watch.recv().await.is_some());
        })
        .await;
    });
}

/// A program that opens a new watch of the members for each item.
pub fn new_member_watches_let_the_node_run<A: Adapter>(adapter: &A) {
    run(adapter, "new_member_watches_let_the_node_run", async |lab| {
        let members = lab.cluster(&["host", "peer"]).await;
        let host = lab.handle(&members[0]);
        expect_progress(lab, &members, async || assert!(host.watch_members().recv().await.is_some())).await;
    });
}

/// A program that checks readiness before each item.
pub fn a_loop_of_readiness_checks_lets_the_node_run<A: Adapter>(adapter: &A) {
    run(adapter, "a_loop_of_readiness_checks_lets_the_node_run", async |lab| {
        let members = lab.cluster(&["host", "peer"]).await;
        let host = lab.handle(&members[0]);
        lab.within("host becomes ready", host.ready()).await.expect("the node runs");
        expect_progress(lab, &members, async || host.ready().await.expect("the node runs")).await;
    });
}

/// One task selects over a watch for each of its clients, and the last watch is always ready.
pub fn many_streams_in_one_task_let_the_node_run<A: Adapter>(adapter: &A) {
    run(adapter, "many_streams_in_one_task_let_the_node_run", async |lab| {
        let members = lab.cluster(&["host", "peer"]).await;
        let host = lab.handle(&members[0]);
        let mut watches: Vec<_> = (0..1000).map(|_| host.watch_keys(Scope::Shared, b"idle")).collect();
        for watch in &mut watches {
            assert!(now_or_never(watch.recv()).is_some());
        }
        watches.push(host.watch_keys(Scope::Shared, b"round"));

        let mut round = 0_u32;
        expect_progress(lab, &members, async || {
            round += 1;
            host.set(Scope::Shared, b"round", &round.to_be_bytes()).expect("the write is accepted");
            poll_fn(|cx| {
                let is_ready = watches.iter_mut().any(|watch| watch.poll_next(cx).is_ready());
                if is_ready { Poll::Ready(()) } else { Poll::Pending }
            })
            .await;
        })
        .await;
    });
}

/// While the call of one node yields, the task must not continue with that of another node, here a stopped one.
pub fn calls_of_two_nodes_in_one_task_yield_together<A: Adapter>(adapter: &A) {
    run(adapter, "calls_of_two_nodes_in_one_task_yield_together", async |lab| {
        let members = lab.cluster(&["host", "peer"]).await;
        let host = lab.handle(&members[0]);
        let old = lab.start("old").await;
        let mut old_events = lab.handle(&old).events();
        lab.abort(old).await;
        expect_progress(lab, &members, async || {
            or(async { _ = host.ready().await }, async { _ = old_events.recv().await }).await;
        })
        .await;
    });
}

/// A `select!` loop that ignores the end of its streams.
pub fn streams_of_a_stopped_node_let_other_nodes_run<A: Adapter>(adapter: &A) {
    run(adapter, "streams_of_a_stopped_node_let_other_nodes_run", async |lab| {
        let members = lab.cluster(&["host", "peer"]).await;
        let old = lab.start("old").await;
        let mut topic = subscribe(lab, &old);
        let mut watch = lab.handle(&old).watch_members();
        lab.abort(old).await;
        expect_progress(lab, &members, async || {
            or(async { _ = topic.recv().await }, async { _ = watch.recv().await }).await;
        })
        .await;
    });
}

/// A supervisor that keeps asking why a node has stopped, or keeps trying to leave.
pub fn calls_of_a_stopped_node_let_other_nodes_run<A: Adapter>(adapter: &A) {
    run(adapter, "calls_of_a_stopped_node_let_other_nodes_run", async |lab| {
        let members = lab.cluster(&["host", "peer"]).await;
        let old = lab.start("old").await;
        let handle = lab.handle(&old).clone();
        lab.shutdown(old).await;
        expect_progress(lab, &members, async || or(async { _ = handle.closed().await }, handle.leave()).await).await;
    });
}

/// The opposite fault: a program that polls without waiting must not mistake a yield for an empty queue.
pub fn polling_without_waiting_drains_a_backlog_while_the_node_is_starved<A: Adapter>(adapter: &A) {
    run(adapter, "polling_without_waiting_drains_a_backlog_while_the_node_is_starved", async |lab| {
        let members = lab.cluster(&["host", "peer"]).await;
        let mut topic = subscribe(lab, &members[0]);
        publish_backlog(lab, &members).await;

        for item in 0..ITEMS {
            if item < 40 {
                thread::sleep(WORK);
            }
            let message = if item % 2 == 0 { now_or_never(topic.recv()).flatten() } else { topic.try_recv() };
            assert!(message.is_some(), "{}: the backlog ended after {item} of {ITEMS} messages", lab.title());
            let published = now_or_never(lab.handle(&members[0]).publish_waiting(Class::Normal, b"other", &b""[..]));
            assert!(published.is_some(), "{}: publishing had to wait after {item} messages", lab.title());
        }
    });
}

/// The same applies after the node has stopped.
pub fn polling_without_waiting_drains_the_backlog_of_a_stopped_node<A: Adapter>(adapter: &A) {
    run(adapter, "polling_without_waiting_drains_the_backlog_of_a_stopped_node", async |lab| {
        let mut members = lab.cluster(&["host", "peer"]).await;
        let mut topic = subscribe(lab, &members[0]);
        publish_backlog(lab, &members).await;
        lab.abort(members.swap_remove(0)).await;

        for item in 0..ITEMS {
            if item < 40 {
                thread::sleep(WORK);
            }
            let message = now_or_never(topic.recv()).flatten();
            assert!(message.is_some(), "{}: the backlog ended after {item} of {ITEMS} messages", lab.title());
        }
        assert!(matches!(now_or_never(topic.recv()), Some(None)));
    });
}

/// Awaits `next_item` in a loop, and checks that the first member receives a write of the second one in the meantime.
async fn expect_progress<A: Adapter>(lab: &Lab<'_, A>, members: &[Member<A>], mut next_item: impl AsyncFnMut()) {
    lab.handle(&members[1]).set(Scope::Shared, b"progress", b"").expect("the write is accepted");
    for _ in 0..ITEMS {
        lab.within("the next item is ready", next_item()).await;
        thread::sleep(WORK);
        if lab.handle(&members[0]).get(Scope::Shared, b"progress").is_some() {
            return;
        }
    }
    panic!("{}: the node received nothing during a loop of {ITEMS} items", lab.title());
}

fn subscribe<A: Adapter>(lab: &Lab<'_, A>, member: &Member<A>) -> Topic<A::Peer> {
    lab.handle(member).topic(b"topic").expect("the topic is valid")
}

/// Publishes at the second member, and waits until the first one has queued all messages for its readers.
async fn publish_backlog<A: Adapter>(lab: &Lab<'_, A>, members: &[Member<A>]) {
    let mut arrivals = subscribe(lab, &members[0]);
    for _ in 0..ITEMS {
        let publishing = lab.handle(&members[1]).publish_waiting(Class::Normal, b"topic", &b"payload"[..]);
        lab.within("a message is published", publishing).await.expect("the message is accepted");
    }
    for _ in 0..ITEMS {
        assert!(matches!(lab.within("a message arrives", arrivals.recv()).await, Some(Ok(_))));
    }
}

fn now_or_never<T>(future: impl Future<Output = T>) -> Option<T> {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => Some(output),
        Poll::Pending => None,
    }
}
