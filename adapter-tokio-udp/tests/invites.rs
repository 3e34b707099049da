//! Joining with an admin's invite, in virtual time.

#![cfg(all(feature = "access", feature = "testing"))]

use std::time::Duration;

use gossip_adapter_tokio_udp::access::{Admin, Invite, Refusal};
use gossip_adapter_tokio_udp::testing::Network;
use gossip_adapter_tokio_udp::{Config, ContactFault, JoinFailure, KeyPair, Options, Scope, UdpNode};
use tokio::time::sleep;

const VALIDITY: Duration = Duration::from_secs(10);

async fn start(net: &Network, name: &str, invite: Invite) -> UdpNode {
    let mut options = Options::named(name, Config::lan());
    options.set_invite(invite);
    net.bind(options).await.unwrap()
}

/// Starts a cluster. Returns its only member, and an invite that expires after [`VALIDITY`].
async fn bootstrap(net: &Network) -> (UdpNode, Invite) {
    let admin = Admin::new(KeyPair::new(&[1; 32]), "");
    let a = start(net, "a", admin.found(&[2; 32], &[3; 32], 1_800_000_000_000)).await;
    a.handle().ready().await.unwrap();
    let invite = a.handle().with(|node, now| {
        let expires = node.wall_clock(now) + VALIDITY.as_millis() as u64;
        admin.invite(&node.access_view()?, Some(expires), &[4; 32])
    });
    let mut invite = invite.unwrap();
    invite.contacts.push("a".into());
    (a, invite)
}

#[tokio::test(start_paused = true)]
async fn shutdown_right_after_the_start_delivers_a_write() {
    let net = Network::new(1);
    net.set_latency(Duration::from_millis(50));
    let (a, invite) = bootstrap(&net).await;
    let script = start(&net, "script", invite).await;
    script.handle().set(Scope::Shared, b"key", b"value").unwrap();
    script.shutdown().await;
    assert!(a.handle().get(Scope::Shared, b"key").is_some());
}

#[tokio::test(start_paused = true)]
async fn an_expired_invite_is_reported_as_refused() {
    let net = Network::new(1);
    let (a, invite) = bootstrap(&net).await;
    sleep(VALIDITY * 2).await;
    let guest = start(&net, "guest", invite).await;

    sleep(Duration::from_secs(1)).await;
    let reasons: Vec<_> = guest.handle().contact_troubles().into_iter().map(|trouble| trouble.reason).collect();
    assert_eq!(reasons, [ContactFault::InviteRefused(Refusal::Expired)]);
    assert_eq!(guest.handle().joined().await, Err(JoinFailure::InviteRefused));
    assert_eq!(guest.handle().join(a.local_addr()).await, Err(JoinFailure::InviteRefused));
}
