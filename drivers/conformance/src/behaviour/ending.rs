//! Conformance tests for shutdown and startup failures.

use std::thread;
use std::time::Duration;

use gossip_core::broadcast::BroadcastError;
use gossip_core::kv::{KvError, Scope};
use gossip_core::{Event, MemberChange, NodeId, Peer};
use gossip_handle::{Handle, SendFailure, Sending};

use crate::adapter::Adapter;
use crate::lab::run;
use crate::timeouts::LIMIT;

/// A node shuts down while a thread publishes, writes and sends continuously. From then on the node refuses
/// everything and all waiting operations end. The other members see it leave, and continue to work.
pub fn a_shutdown_in_the_middle_of_traffic_ends_everything_that_waits<A: Adapter>(adapter: &A) {
    run(adapter, "a shutdown in the middle of traffic ends everything that waits", async |lab| {
        // The direct messages go to a port without an inbox, so the shutdown lasts until they time out.
        lab.config.direct.timeout = Duration::from_secs(1);
        let mut members = lab.cluster(&["a", "b", "c"]).await;
        let Some(leaving) = members.pop() else { return };
        let mut streams: Vec<_> = members.iter().map(|member| lab.handle(member).events()).collect();
        let (of, to) = ((leaving.name.clone(), leaving.id), members[0].id);
        let (handle, mut own) = (lab.handle(&leaving).clone(), lab.handle(&leaving).events());
        let traffic = thread::spawn({
            let handle = handle.clone();
            move || traffic(&handle, to)
        });
        let busy = |handle: &Handle<A::Peer>| handle.with(|node, _| node.kv().len()) >= 100;
        lab.until_all(&members, "traffic arrives", busy).await;
        lab.shutdown(leaving).await;

        let Ok(waiting) = traffic.join() else { panic!("{}: the traffic panicked", lab.title()) };
        let refused = [
            handle.set(Scope::Shared, b"k", b"v") == Err(KvError::Leaving),
            handle.publish(b"topic", b"late") == Err(BroadcastError::Leaving),
            matches!(handle.send_to(to, 0, b"late"), Err(SendFailure::Closed)),
        ];
        assert_eq!(refused, [true; 3], "{}: refusals of set, publish and send_to on a closed node", lab.title());
        lab.within("messages in transit end", async {
            for sending in waiting {
                _ = sending.await;
            }
        })
        .await;
        lab.within("the event stream ends", async { while own.recv().await.is_some() {} }).await;
        for (member, events) in members.iter().zip(&mut streams) {
            let changes = lab.changes_until((member, events), (&of.0, of.1), MemberChange::Left).await;
            assert!(!changes.contains(&MemberChange::Down), "{}: {} saw {changes:?}", lab.title(), member.name);
        }
        lab.works(&members[0], &members[1], b"after").await;
    });
}

/// Large messages are delivered even if the node shuts down immediately after publishing them.
pub fn a_shutdown_delivers_the_accepted_messages<A: Adapter>(adapter: &A) {
    const COUNT: usize = 20;
    run(adapter, "a shutdown delivers the accepted messages", async |lab| {
        // A busy machine slows the transfer down. The hand-over gets half of this time.
        lab.config.membership.leave_timeout = LIMIT * 2;
        let mut members = lab.cluster(&["a", "b"]).await;
        let Some(leaving) = members.pop() else { return };
        let mut events = lab.handle(&members[0]).events();
        for _ in 0..COUNT {
            let published = lab.handle(&leaving).publish(b"news", &[7; 20_000]);
            assert!(published.is_ok(), "{}: {published:?}", lab.title());
        }
        lab.shutdown(leaving).await;

        let mut arrived = 0;
        while arrived < COUNT {
            let event = lab.within("the messages arrive", events.recv()).await;
            assert!(event.is_some(), "{}: the receiver has stopped", lab.title());
            arrived += usize::from(matches!(event, Some(Event::Broadcast(_))));
        }
    });
}

/// Publishes, writes and sends until the node leaves. Returns the messages whose result is still awaited.
///
/// An unpaced flood starves the nodes on a busy machine, so it only lasts if `GOSSIP_FULL` or `GOSSIP_LONG` is set.
fn traffic<P: Peer>(handle: &Handle<P>, to: NodeId) -> Vec<Sending> {
    const BURST: u32 = 200;
    let is_unpaced = ["GOSSIP_FULL", "GOSSIP_LONG"].iter().any(|name| std::env::var_os(name).is_some());
    let mut waiting = Vec::new();
    for number in 0_u32.. {
        let set = handle.set(Scope::Shared, (number % 1000).to_be_bytes(), &number.to_be_bytes());
        _ = handle.publish(b"traffic", &[7; 500]);
        if waiting.len() < 100 {
            waiting.extend(handle.send_to(to, 0, b"direct"));
        }
        if set == Err(KvError::Leaving) {
            break;
        }
        if is_unpaced || number < BURST {
            thread::yield_now();
        } else {
            thread::sleep(Duration::from_millis(2));
        }
    }
    waiting
}

/// Starting a node on an address in use fails with an error that includes the address. The first node is unaffected.
pub fn a_place_that_is_taken_is_refused_and_named<A: Adapter>(adapter: &A) {
    run(adapter, "a place in use is refused, and the error names it", async |lab| {
        let first = lab.start("a").await;
        let place = lab.place(&first);
        let mut second = lab.parameters("b");
        second.at = Some(place.clone());
        let refused = lab.within("the start ends", lab.adapter.start(second)).await;
        let Err(error) = refused else { panic!("{}: two nodes listen at {place}", lab.title()) };
        let text = error.to_string();
        assert!(text.contains(&place.to_string()), "{}: the error does not name {place}: {text}", lab.title());

        let other = lab.start("c").await;
        lab.join(&other, &place).await;
        lab.works(&other, &first, b"key").await;
    });
}
