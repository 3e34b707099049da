//! Programs that fork, or that reach their thread limit. These tests require Linux.

use std::time::Duration;

use futures_lite::future::block_on;
use gossip_core::kv::Scope;
use gossip_handle::{Alarm, JoinFailure};

use super::{PORT, SHORT};
use crate::adapter::Adapter;
use crate::lab::{Lab, wait};
use crate::own_process::{with_fork, with_thread_limit};
use crate::timeouts::LIMIT;

/// A program stops its nodes and forks. If the adapter's runtime cannot work in the child, it must refuse to start.
pub fn timers_work_after_a_fork<A: Adapter>(adapter: &A) {
    with_fork(|fork| {
        let mut lab = Lab::new(adapter, "timers_work_after_a_fork");
        let old_place = adapter.block_on(async {
            let members = lab.cluster(&["first", "second"]).await;
            let place = lab.place(&members[0]);
            for member in members {
                lab.abort(member).await;
            }
            place
        });
        // This keeps the parent's timer thread running during the fork.
        let _unrelated = Alarm::after(LIMIT);
        block_on(Alarm::after(Duration::ZERO));
        fork();

        // The lab's own timers do not work from here on.
        block_on(Alarm::after(SHORT));
        lab.config.membership.join_timeout = SHORT;
        let node = adapter.block_on(async {
            let node = adapter.start(lab.parameters("child")).await?;
            let joined = adapter.join(&node, &old_place).await;
            assert_eq!(joined, Err(JoinFailure::NoAnswer), "only the node's timer reports this");
            Ok::<_, A::Error>(node)
        });
        match node {
            Ok(node) => expect_timeout_without_executor(adapter, &node, &old_place),
            Err(error) => assert!(format!("{error:?}").contains("fork"), "{error}"),
        }
    });
}

/// The process reaches its thread limit before its nodes have connected or made a call.
pub fn calls_work_at_the_thread_limit<A: Adapter>(adapter: &A) {
    with_thread_limit(|forbid_threads| {
        let lab = Lab::new(adapter, "calls_work_at_the_thread_limit");
        let members = adapter.block_on(async {
            let members = [lab.start("host").await, lab.start("peer").await];
            // The lab's own timers need a thread, too.
            wait(SHORT).await;
            forbid_threads();

            let [host, peer] = &members;
            lab.join(host, &lab.place(peer)).await;
            lab.works(host, peer, b"key").await;
            let _inbox = lab.handle(peer).try_inbox(PORT, 1).expect("the port is free");
            let sending = lab.handle(host).send_to(peer.id, PORT, b"payload").expect("the message is accepted");
            assert_eq!(lab.within("the message arrives", sending).await, Ok(()));
            assert_eq!(lab.handle(host).flush(LIMIT).await, Ok(()));
            members
        });

        // The opposite fault: stall detection must not be lost.
        let host = lab.handle(&members[0]);
        _ = host.set(Scope::Shared, b"unconfirmed", b"");
        _ = block_on(lab.within("`flush` returns after the executor has stopped", host.flush(SHORT)));
    });
}

fn expect_timeout_without_executor<A: Adapter>(adapter: &A, node: &A::Node, contact: &A::Place) {
    let joined = block_on(adapter.join(node, contact));
    assert!(matches!(joined, Err(JoinFailure::Stalled | JoinFailure::Closed)), "{joined:?}");
}
