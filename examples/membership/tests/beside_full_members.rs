//! The example joins a cluster of full members, and serves as the seed node of another one.

use std::io::{BufRead as _, BufReader};
use std::net::SocketAddr;
use std::process::{Child, Stdio};

use gossip_adapter_tokio_udp::{Class, Config, Options, Scope, UdpNode, bind};
use gossip_conformance::child::child_command;
use gossip_conformance::timeouts::{LIMIT, relaxed};

struct Example(Child);

impl Example {
    fn join(seed_node: SocketAddr) -> Self {
        let mut command = child_command(env!("CARGO_BIN_EXE_gossip-example-membership"));
        Self(command.arg("127.0.0.1:0").arg(seed_node.to_string()).stdout(Stdio::piped()).spawn().unwrap())
    }
}

impl Drop for Example {
    fn drop(&mut self) {
        _ = self.0.kill();
        _ = self.0.wait();
    }
}

async fn start(name: &str) -> UdpNode {
    bind(([127, 0, 0, 1], 0).into(), Options::named(name, relaxed(Config::lan()))).await.unwrap()
}

async fn wait_for_peer(node: &UdpNode) -> SocketAddr {
    let mut members = node.handle().watch_members();
    loop {
        members.recv().await.unwrap();
        if let Some(peer) = members.members().find(|member| member.addr != node.local_addr()) {
            return peer.addr;
        }
    }
}

async fn replicate_beside_the_example() {
    let first = start("first").await;
    first.handle().set(Scope::Shared, b"color", b"blue").unwrap();
    let mut example = Example::join(first.local_addr());
    let example_addr = wait_for_peer(&first).await;

    let second = start("second").await;
    let mut deploys = second.handle().topic(b"deploy").unwrap();
    second.handle().set_contacts([example_addr]);
    second.handle().ready().await.unwrap();
    assert_eq!(second.handle().get(Scope::Shared, b"color").unwrap().0, b"blue");

    first.handle().publish_waiting(Class::Normal, b"deploy", "v2").await.unwrap();
    assert_eq!(deploys.recv().await.unwrap().unwrap().payload(), b"v2");

    let output = BufReader::new(example.0.stdout.take().unwrap());
    let addresses = [first.local_addr(), example_addr, second.local_addr()].map(|addr| addr.to_string());
    let lists_all = move |line: String| addresses.iter().all(|addr| line.contains(addr));
    let search = tokio::task::spawn_blocking(move || output.lines().map(Result::unwrap).any(lists_all));
    assert!(search.await.unwrap(), "the example never listed all three members");
}

#[tokio::test]
async fn full_members_exchange_keys_and_messages_beside_the_example() {
    tokio::time::timeout(LIMIT, replicate_beside_the_example()).await.expect("the cluster hangs");
}
