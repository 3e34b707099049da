//! Calls that panic, are cancelled, or come from other threads.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::thread;

use futures_lite::future::{block_on, poll_once};
use gossip_core::broadcast::Class;
use gossip_core::kv::Scope;

use super::PORT;
use crate::adapter::Adapter;
use crate::lab::run;
use crate::timeouts::LIMIT;

/// The node keeps the writes that preceded the panic, and replicates them.
pub fn a_panic_in_a_closure_leaves_the_node_running<A: Adapter>(adapter: &A) {
    run(adapter, "a_panic_in_a_closure_leaves_the_node_running", async |lab| {
        let members = lab.cluster(&["host", "peer"]).await;
        let host = lab.handle(&members[0]);
        let outcome = catch_unwind(AssertUnwindSafe(|| {
            host.with(|node, now| {
                node.kv_mut(now).set(Scope::Shared, b"before", b"").expect("the write is accepted");
                resume_unwind(Box::new("a bug in the application"))
            })
        }));
        assert!(outcome.is_err());

        lab.until(&members[1], "the earlier write arrives", |peer| peer.get(Scope::Shared, b"before").is_some()).await;
        lab.works(&members[1], &members[0], b"after").await;
    });
}

/// Receiving is cancel safe, as `select!` requires.
pub fn cancelled_receives_lose_nothing<A: Adapter>(adapter: &A) {
    run(adapter, "cancelled_receives_lose_nothing", async |lab| {
        let members = lab.cluster(&["host", "peer"]).await;
        let (host, peer) = (lab.handle(&members[0]), lab.handle(&members[1]));
        let mut topic = host.topic(b"topic").expect("the topic is valid");
        let mut inbox = host.try_inbox(PORT, 1).expect("the port is free");

        for round in 0..20_u8 {
            assert!(poll_once(topic.recv()).await.is_none() && poll_once(inbox.recv()).await.is_none());
            peer.publish(b"topic", &[round]).expect("the message is accepted");
            drop(peer.send_to(members[0].id, PORT, &[round]).expect("the message is accepted"));

            let message = lab.within("a broadcast arrives", topic.recv()).await.and_then(Result::ok);
            assert_eq!(message.map(|message| message.payload().to_vec()), Some(vec![round]));
            let direct = lab.within("a direct message arrives", inbox.recv()).await;
            assert_eq!(direct.map(|direct| direct.data.to_vec()), Some(vec![round]));
        }
    });
}

/// A thread outside the runtime can make and await calls.
pub fn a_plain_thread_can_await_calls<A: Adapter>(adapter: &A)
where
    A::Peer: 'static,
{
    run(adapter, "a_plain_thread_can_await_calls", async |lab| {
        let members = lab.cluster(&["host", "peer"]).await;
        let host = lab.handle(&members[0]).clone();
        let thread = thread::spawn(move || {
            block_on(async {
                host.ready().await.expect("the node runs");
                host.publish_waiting(Class::Normal, b"topic", &b"payload"[..]).await.expect("the message is accepted");
                host.flush(LIMIT).await
            })
        });
        lab.until(&members[0], "the thread's calls have returned", |_| thread.is_finished()).await;
        assert_eq!(thread.join().expect("no call panics"), Ok(()));
    });
}
