//! A node follows the address of its machine. Only Linux has several loopback addresses by default.

#![cfg(target_os = "linux")]

use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicU8, Ordering::Relaxed};

use gossip_adapter_tokio_udp::{Config, Options, bind};
use gossip_conformance::machine::{Need, lacks};
use gossip_conformance::timeouts::{LIMIT, relaxed};

#[tokio::test]
async fn a_node_opens_its_sockets_at_the_new_address_and_is_listed_there() {
    static HOST: AtomicU8 = AtomicU8::new(1);
    if lacks(Need::LoopbackRange) {
        return;
    }
    let any_port = SocketAddr::from(([127, 0, 0, 1], 0));
    let a = bind(any_port, Options::named("a", relaxed(Config::lan()))).await.unwrap();
    let mut options = Options::named("b", relaxed(Config::lan()));
    options.follow_with(|_| IpAddr::from([127, 0, 0, HOST.load(Relaxed)]));
    let b = bind(any_port, options).await.unwrap();
    b.handle().join(a.local_addr()).await.unwrap();

    let new = SocketAddr::from(([127, 0, 0, 90], b.local_addr().port()));
    HOST.store(90, Relaxed);
    let mut watch = a.handle().watch_members();
    while watch.members().all(|member| member.addr != new) {
        tokio::time::timeout(LIMIT, watch.recv()).await.unwrap();
    }
    assert_eq!(b.local_addr(), new);
    tokio::net::TcpStream::connect(new).await.unwrap();
    let mut inbox = b.handle().try_inbox(5, 1).unwrap();
    a.handle().send_to(b.handle().id(), 5, &vec![7; 20_000]).unwrap().await.unwrap();
    assert!(inbox.recv().await.is_some());
}
