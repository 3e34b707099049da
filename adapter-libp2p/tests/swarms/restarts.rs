//! Tests of members that start late, vanish, leave and return.

use gossip_adapter_libp2p::{Admission, Config};

use super::member::{Member, Settings};
use crate::loopback::support::{fast_detection, slow_probes, until_counted, within};

/// Returns a member, and a second one that has joined it. Both have the same node configuration.
async fn pair(second: Settings) -> (Member, Member) {
    let a = Settings { config: Config::new(second.config.node.clone(), Admission::anyone()), ..Settings::default() }
        .start()
        .await;
    let b = second.start().await;
    b.join(&a.address);
    for member in [&a, &b] {
        member.until_live(2).await;
        member.until_all_have_hints().await;
    }
    (a, b)
}

#[tokio::test]
async fn a_join_by_address_finds_a_contact_that_starts_later() {
    let late = Settings::default();
    let early = Member::start().await;
    early.join(&late.address);
    until_counted(&early.handle, "two failed dials", |_| early.record().failed_dials >= 2).await;
    let _late = late.start().await;
    early.until_live(2).await;
    assert_eq!(early.record().failed_joins, 1);
}

#[tokio::test]
async fn a_join_by_address_finds_a_contact_that_returns_with_a_new_key() {
    let settings = || Settings { config: fast_detection(), ..Settings::default() };
    let (mut a, b) = pair(settings()).await;
    let c = settings().start().await;
    c.join(&b.address);
    a.until_live(3).await;
    for leaves in [true, false] {
        let again = Settings { address: a.address.clone(), ..settings() };
        if leaves {
            a.handle.leave().await;
        }
        a.stop().await;
        a = again.start().await;
        a.until_live(3).await;
    }
}

#[tokio::test]
async fn a_contact_without_a_peer_id_may_be_the_own_address() {
    let a = Member::start().await;
    a.handle.set_contacts([&a.address]);
    within("readiness", a.handle.ready()).await.unwrap();
    assert_eq!(a.handle.contact_troubles(), []);
}

#[tokio::test]
async fn a_contact_with_a_peer_id_accepts_no_other_key() {
    let a = Member::start().await;
    let b = Member::start().await;
    b.handle.set_contacts([a.address.clone().with_p2p(libp2p::PeerId::random()).unwrap()]);
    until_counted(&b.handle, "three failed dials", |_| b.record().failed_dials >= 3).await;
    assert_eq!(a.handle.stats().packets_received, 0);
}

#[tokio::test]
async fn a_member_returns_while_its_old_connection_seems_open() {
    let (a, b) = pair(Settings { can_freeze: true, config: slow_probes(), ..Settings::default() }).await;
    let again = Settings { key: b.key.clone(), ..Settings::default() };
    let _frozen = b.stop().await;
    let b = again.start().await;
    b.join(&a.address);
    b.until_live(2).await;
    assert_eq!(a.record().closed, []);
}

#[tokio::test]
async fn a_dead_connection_is_closed_and_the_peer_is_dialled_again() {
    let (a, b) = pair(Settings { can_freeze: true, ..Settings::default() }).await;
    let again = Settings { key: b.key.clone(), address: b.address.clone(), ..Settings::default() };
    let _frozen = b.stop().await;
    let b = again.start().await;
    b.until_live(2).await;
    until_counted(&a.handle, "the end of the connection", |_| a.record().closed.contains(&b.peer)).await;
}

#[tokio::test]
async fn a_snapshot_is_enough_to_find_the_cluster() {
    let (_a, b) = pair(Settings::default()).await;
    let mut again = Settings { key: b.key.clone(), ..Settings::default() };
    again.config.snapshot = Some(b.handle.inspect(|node, _| node.snapshot().to_vec()));
    again.config.cluster_id = b.handle.inspect(|node, _| node.cluster_id());
    b.handle.leave().await;
    b.stop().await;
    again.start().await.until_live(2).await;
}

#[tokio::test]
async fn an_address_that_the_swarm_learns_is_dialled() {
    let a = Member::start().await;
    let b = Member::start().await;
    let address = a.address.clone();
    b.command(move |swarm| swarm.add_peer_address(a.peer, address));
    assert_eq!(b.handle.join(a.peer.try_into().unwrap()).await, Ok(2));
}

#[tokio::test]
async fn streams_end_after_a_leave_while_the_swarm_goes_on() {
    let (a, b) = pair(Settings::default()).await;
    let mut topic = b.handle.topic(b"news").unwrap();
    let mut inbox = b.handle.try_inbox(0, 1).unwrap();
    b.handle.leave().await;
    assert!(within("the end of the topic", topic.recv()).await.is_none());
    assert!(within("the end of the inbox", inbox.recv()).await.is_none());
    a.until_live(1).await;
    assert_eq!(a.record().declared_down, 0);
}
