//! Shutdowns that are cancelled, or that come after the executor has stopped.

use futures_lite::future::{block_on, poll_once, zip};
use gossip_core::kv::Scope;

use super::SHORT;
use crate::adapter::Adapter;
use crate::lab::{Lab, Member, run};

/// A shutdown that loses a `select!` still stops the node.
pub fn a_cancelled_shutdown_stops_the_node<A: Adapter>(adapter: &A) {
    run(adapter, "a_cancelled_shutdown_stops_the_node", async |lab| {
        let mut members = lab.cluster(&["host", "peer"]).await;
        let host = members.swap_remove(0);
        let handle = lab.handle(&host).clone();
        let mut topic = handle.topic(b"topic").expect("the topic is valid");

        poll_once(adapter.shutdown(host.node)).await;
        lab.within("the node closes", handle.closed()).await;
        assert!(lab.within("the stream ends", topic.recv()).await.is_none());
        assert!(handle.set(Scope::Shared, b"key", b"").is_err());
    });
}

/// `main` shuts the node down after its executor has returned.
pub fn a_shutdown_returns_after_the_executor_has_stopped<A: Adapter>(adapter: &A) {
    let (lab, mut members) = stopped_cluster(adapter, "a_shutdown_returns_after_the_executor_has_stopped");
    block_on(lab.shutdown(members.swap_remove(0)));
}

/// `main` aborts the node after its executor has returned.
pub fn an_abort_returns_after_the_executor_has_stopped<A: Adapter>(adapter: &A) {
    let (lab, mut members) = stopped_cluster(adapter, "an_abort_returns_after_the_executor_has_stopped");
    block_on(lab.abort(members.swap_remove(0)));
}

/// The node's timers do not fire any more, but calls keep their time limits.
pub fn calls_with_a_timeout_return_after_the_executor_has_stopped<A: Adapter>(adapter: &A) {
    let (lab, members) = stopped_cluster(adapter, "calls_with_a_timeout_return_after_the_executor_has_stopped");
    let host = lab.handle(&members[0]);
    let message = host.publish(b"topic", b"payload");

    let coverage = async { host.wait_coverage(message?, 1.0, SHORT).await };
    let calls = zip(host.flush(SHORT), zip(host.diff(members[1].id, SHORT), coverage));
    _ = block_on(lab.within("`flush`, `diff` and `wait_coverage` return", calls));
    let sending = async { host.send_to(members[1].id, 5, b"payload")?.await };
    _ = block_on(lab.within("`send_to` returns", sending));
    block_on(lab.within("`leave` returns", host.leave()));
}

/// Starts two members, and returns them once the adapter's `block_on` has returned.
fn stopped_cluster<'a, A: Adapter>(adapter: &'a A, behaviour: &'static str) -> (Lab<'a, A>, Vec<Member<A>>) {
    let mut lab = Lab::new(adapter, behaviour);
    lab.config.membership.leave_timeout = SHORT;
    lab.config.direct.timeout = SHORT;
    let members = adapter.block_on(lab.cluster(&["host", "peer"]));
    (lab, members)
}
