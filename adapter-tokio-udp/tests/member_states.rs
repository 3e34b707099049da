//! The watch of the live members with their keys, on the in-memory network.

#![cfg(feature = "testing")]

use std::net::SocketAddr;
use std::time::Duration;

use gossip_adapter_tokio_udp::testing::Network;
use gossip_adapter_tokio_udp::{Config, MemberStateUpdate, MemberStateWatch, Options, Scope, UdpNode};
use tokio::time::{sleep, timeout};

const SETTLE: Duration = Duration::from_secs(5);

async fn start(net: &Network, name: &str) -> UdpNode {
    let node = net.bind(Options::named(name, Config::lan())).await.unwrap();
    node.handle().set_contacts(["a"]);
    node
}

async fn next(watch: &mut MemberStateWatch<SocketAddr>) -> Option<Vec<MemberStateUpdate<SocketAddr>>> {
    timeout(SETTLE, watch.recv()).await.ok()?
}

#[tokio::test(start_paused = true)]
async fn a_watch_reports_only_the_own_keys_under_its_prefix() {
    let net = Network::new(1);
    let a = start(&net, "a").await;
    let b = start(&net, "b").await;
    let own = Scope::Own(b.handle().id());
    b.handle().set(own, b"app/rack", b"4").unwrap();
    sleep(SETTLE).await;
    let mut watch = a.handle().watch_member_states("app/");
    assert!(matches!(next(&mut watch).await.as_deref(), Some([MemberStateUpdate::Up(_), MemberStateUpdate::Up(_)])));

    b.handle().set(own, b"other", b"").unwrap();
    b.handle().set(Scope::Shared, b"app/shared", b"").unwrap();
    assert_eq!(next(&mut watch).await, None);

    let version = b.handle().set_for_run(b"app/ready", b"yes").unwrap();
    let updates = next(&mut watch).await.unwrap();
    let [MemberStateUpdate::Changed(state)] = &updates[..] else { panic!("{updates:?}") };
    assert_eq!((state.keys.len(), state.get("app/ready").unwrap().version), (2, version));
    assert_eq!(state.member.generation, b.handle().identity().generation);
    assert_eq!(watch.states(), a.handle().member_states("app/"));

    b.shutdown().await;
    sleep(SETTLE).await;
    assert_eq!(next(&mut watch).await, Some(vec![MemberStateUpdate::Left(state.clone())]));
    let (ended, ()) = tokio::join!(timeout(SETTLE, watch.recv()), a.abort());
    assert_eq!(ended, Ok(None));
}

#[tokio::test(start_paused = true)]
async fn a_watch_keeps_the_keys_of_a_running_member_that_raises_its_generation() {
    let net = Network::new(1);
    let a = start(&net, "a").await;
    let b = start(&net, "b").await;
    b.handle().set_for_run(b"ready", b"yes").unwrap();
    sleep(SETTLE).await;
    let mut watch = a.handle().watch_member_states("");
    next(&mut watch).await.unwrap();

    let generation = b.handle().identity().generation;
    b.handle().restore(&b.handle().save()).unwrap();
    let mut generations = Vec::new();
    while let Some(updates) = next(&mut watch).await {
        let [MemberStateUpdate::Changed(state)] = &updates[..] else { panic!("{updates:?}") };
        assert!(state.get("ready").is_some(), "{state:?}");
        generations.push(state.member.generation);
    }
    assert_eq!(generations, [generation + 1]);
}
