//! The core's relaying, which the adapter disables because a relayed packet looks like a forged one.

use super::member::Member;
use crate::loopback::support::until_counted;

#[tokio::test]
async fn a_member_relays_nothing_even_if_it_is_given_a_relay_limit() {
    let [hub, a, b] = [Member::start().await, Member::start().await, Member::start().await];
    hub.handle.with(|node, _| node.set_relay_limit(gossip_core::DEFAULT_RELAY_LIMIT));
    for (member, other) in [(&a, b.peer), (&b, a.peer)] {
        member.command(move |swarm| swarm.behaviour().gossip.admission().deny(other));
        member.join(&hub.address);
    }
    a.until_live(3).await;

    let _sending = a.handle.send_to(b.handle.id(), 5, b"hello").unwrap();
    let forged = || a.handle.transport().wrong_sender + b.handle.transport().wrong_sender;
    until_counted(&hub.handle, "a request to relay", |hub| hub.stats().relay_refused + forged() > 0).await;
    assert_eq!(forged(), 0);
}
