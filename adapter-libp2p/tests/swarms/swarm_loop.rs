//! The ways in which applications poll their swarm: slowly, late, rarely, or no longer.

use std::cell::Cell;
use std::pin::pin;
use std::time::Duration;

use futures_lite::future::poll_once;
use futures_util::{FutureExt as _, StreamExt as _};
use gossip_adapter_libp2p::{Behaviour, CloseReason, Event, Scope};
use gossip_conformance::timeouts::LIMIT;
use libp2p::Swarm;
use libp2p::swarm::SwarmEvent;
use libp2p::swarm::behaviour::toggle::Toggle;

use super::member::{Member, Protocols, ProtocolsEvent, Settings};
use crate::loopback::support::{Cluster, Running, config, swarm, within};

/// The time that a slow application spends on one event.
const WORK: Duration = Duration::from_millis(40);
const PORT: u8 = 5;

/// Returns whether an event is a message or a key change.
fn needs_work(event: &SwarmEvent<ProtocolsEvent>) -> bool {
    use gossip_core::Event::{Broadcast, Kv};
    matches!(event, SwarmEvent::Behaviour(ProtocolsEvent::Gossip(Event::Node(Broadcast(_) | Kv(_)))))
}

/// Polls a swarm until a future has finished.
async fn while_polling<T>(swarm: &mut Swarm<Protocols>, what: &str, future: impl Future<Output = T>) -> T {
    tokio::select! {
        output = within(what, future) => output,
        _ = swarm.count() => unreachable!("a swarm never ends"),
    }
}

/// Returns a running member, and a swarm that has joined it and is no longer polled.
async fn pair() -> (Member, Swarm<Protocols>, Cluster) {
    let other = Member::start().await;
    let mut swarm = Settings::default().into_swarm();
    let handle = swarm.behaviour().gossip.handle().clone();
    handle.set_contacts([&other.address]);
    while_polling(&mut swarm, "readiness", handle.ready()).await.unwrap();
    while_polling(&mut swarm, "the join", other.until_live(2)).await;
    (other, swarm, handle)
}

/// Returns a lone swarm that has this many key changes to report.
fn swarm_with_backlog(settings: Settings, keys: u8) -> Swarm<Protocols> {
    let mut swarm = settings.into_swarm();
    while swarm.next().now_or_never().is_some() {}
    for key in 0..keys {
        swarm.behaviour().gossip.handle().set(Scope::Shared, [b'k', key], b"value").unwrap();
    }
    swarm
}

/// Checks that a loop that does `work` for each message responds to a peer long before its backlog ends.
async fn responds_during_a_backlog(work: impl AsyncFn()) {
    const MESSAGES: usize = 500;
    let (other, mut swarm, handle) = pair().await;
    let _inbox = handle.try_inbox(PORT, 1).unwrap();
    for _ in 0..MESSAGES {
        other.handle.publish(b"news", b"hello").unwrap();
    }
    within("the first message", async { while !needs_work(&swarm.select_next_some().await) {} }).await;

    let handled = Cell::new(0);
    let sending = other.handle.send_to(handle.id(), PORT, b"hello").unwrap();
    let swarm_loop = async {
        loop {
            if needs_work(&swarm.select_next_some().await) {
                handled.set(handled.get() + 1);
                work().await;
            }
        }
    };
    tokio::select! {
        outcome = within("the acknowledgement", sending) => outcome.unwrap(),
        () = swarm_loop => {}
    }
    assert!(handled.get() < MESSAGES / 2, "it responded after {} messages", handled.get());
}

#[tokio::test]
async fn a_loop_that_awaits_its_work_responds_during_a_backlog() {
    responds_during_a_backlog(async || tokio::time::sleep(WORK).await).await;
}

#[tokio::test]
async fn a_loop_that_blocks_the_only_thread_responds_during_a_backlog() {
    responds_during_a_backlog(async || std::thread::sleep(WORK)).await;
}

#[tokio::test]
async fn a_loop_that_spends_little_time_on_each_message_responds_during_a_backlog() {
    responds_during_a_backlog(async || std::thread::sleep(WORK / 8)).await;
}

/// A full queue would drop key changes, and slow all publishers down to the pace of this loop.
#[tokio::test]
async fn a_loop_that_is_far_behind_gets_its_events_before_more_packets_are_read() {
    let mut settings = Settings::default();
    settings.config.node.max_events = 16;
    let mut swarm = swarm_with_backlog(settings, 12);

    let mut backlog = 12;
    while let Some(event) = poll_once(swarm.select_next_some()).await {
        backlog -= usize::from(needs_work(&event));
        std::thread::sleep(WORK);
    }
    assert_eq!(backlog, 7);
    // The pause ends without any packet to wake the swarm.
    within("the next event", async { while !needs_work(&swarm.select_next_some().await) {} }).await;
}

#[tokio::test]
async fn now_or_never_drains_all_events_however_long_each_takes() {
    let mut swarm = swarm_with_backlog(Settings::default(), 4);
    let events = std::iter::from_fn(|| swarm.select_next_some().now_or_never());
    assert_eq!(events.filter(needs_work).inspect(|_| std::thread::sleep(WORK)).count(), 4);
}

#[tokio::test]
async fn a_swarm_that_is_drained_once_per_frame_joins_and_delivers() {
    let other = Member::start().await;
    let _inbox = other.handle.try_inbox(PORT, 1).unwrap();
    let mut swarm = Settings::default().into_swarm();
    let handle = swarm.behaviour().gossip.handle().clone();
    handle.set_contacts([&other.address]);

    let mut calls = pin!(within("the message", async {
        handle.ready().await.unwrap();
        handle.send_to(other.handle.id(), PORT, b"hello").unwrap().await.unwrap();
    }));
    let mut frames = tokio::time::interval(WORK);
    while poll_once(&mut calls).await.is_none() {
        while swarm.next().now_or_never().is_some() {}
        frames.tick().await;
    }
}

#[tokio::test]
async fn calls_before_the_first_poll_take_effect_afterwards() {
    let other = Member::start().await;
    let mut swarm = Settings::default().into_swarm();
    let handle = swarm.behaviour().gossip.handle().clone();
    handle.set_contacts([&other.address]);
    handle.set(Scope::Shared, b"color", b"blue").unwrap();
    let mut ready = pin!(handle.ready());
    assert!(poll_once(&mut ready).await.is_none());

    while_polling(&mut swarm, "readiness", ready).await.unwrap();
    while_polling(&mut swarm, "the write", handle.flush(LIMIT)).await.unwrap();
    assert_eq!(other.handle.get(Scope::Shared, b"color").unwrap().0, b"blue");
}

#[tokio::test]
async fn calls_that_wait_while_the_swarm_is_not_polled_finish_when_it_is_polled_again() {
    let (other, mut swarm, handle) = pair().await;
    let _inbox = other.handle.try_inbox(PORT, 1).unwrap();
    let mut sending = pin!(handle.send_to(other.handle.id(), PORT, b"hello").unwrap());
    assert!(poll_once(&mut sending).await.is_none());
    while_polling(&mut swarm, "the message", sending).await.unwrap();

    let mut leave = pin!(handle.leave());
    assert!(poll_once(&mut leave).await.is_none());
    while_polling(&mut swarm, "the leave", leave).await;
    assert_eq!(while_polling(&mut swarm, "the end", handle.closed()).await, CloseReason::Left);
}

#[tokio::test]
async fn dropping_the_swarm_ends_all_waiting_calls() {
    let (other, swarm, handle) = pair().await;
    let mut topic = handle.topic(b"news").unwrap();
    let mut inbox = handle.try_inbox(PORT, 1).unwrap();
    let sending = handle.send_to(other.handle.id(), PORT, b"hello").unwrap();
    handle.set(Scope::Shared, b"color", b"blue").unwrap();

    // A task of its own is polled again only if the calls are woken.
    let (started, has_started) = tokio::sync::oneshot::channel();
    let calls = tokio::spawn(async move {
        let stranger = libp2p::PeerId::random().try_into().unwrap();
        tokio::join!(
            async { assert!(topic.recv().await.is_none()) },
            async { assert!(inbox.recv().await.is_none()) },
            async { assert!(sending.await.is_err()) },
            async { assert!(handle.join(stranger).await.is_err()) },
            async { assert!(handle.flush(LIMIT).await.is_err()) },
            async { assert_eq!(handle.closed().await, CloseReason::Stopped) },
            handle.leave(),
            async { started.send(()).unwrap() },
        );
    });
    has_started.await.unwrap();
    drop(swarm);
    within("the end of all calls", calls).await.unwrap();
}

#[tokio::test]
async fn disabling_a_toggle_stops_the_member_and_keeps_the_swarm_connected() {
    let other = Running::start().await;
    let mut swarm = swarm(LIMIT, |peer| Toggle::from(Some(Behaviour::new(peer, config()).unwrap())));
    let handle = swarm.behaviour().as_ref().unwrap().handle().clone();
    handle.set_contacts([&other.addr]);
    tokio::select! {
        outcome = within("readiness", handle.ready()) => outcome.unwrap(),
        _ = swarm.by_ref().count() => {}
    }

    *swarm.behaviour_mut() = None.into();
    assert_eq!(within("the end", handle.closed()).await, CloseReason::Stopped);
    assert!(swarm.is_connected(&other.peer));
    drop(other);
    let closing = async { while !matches!(swarm.select_next_some().await, SwarmEvent::ConnectionClosed { .. }) {} };
    within("the end of the connection", closing).await;
}
