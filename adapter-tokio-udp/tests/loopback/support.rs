//! Nodes for tests, and helpers that wait for conditions instead of fixed times.

use std::future::Future;
use std::net::SocketAddr;
use std::time::Duration;

use gossip_adapter_tokio_udp::{Handle, Options, UdpNode, bind};
use gossip_conformance::timeouts::{LIMIT, detect_failures_quickly, relax_streams, relaxed};
use gossip_conformance::unused_addr;
use gossip_core::kv::Scope;
use gossip_core::{Config, Identity, MemberChange, NodeId, Status};

pub(crate) type Cluster = Handle<SocketAddr>;

pub(crate) async fn within<T>(what: &str, future: impl Future<Output = T>) -> T {
    match tokio::time::timeout(LIMIT, future).await {
        Ok(result) => result,
        Err(_) => panic!("not within {LIMIT:?}: {what}"),
    }
}

pub(crate) fn id(name: &str) -> NodeId {
    NodeId::from_name(name)
}

pub(crate) fn options(name: &str, generation: u64) -> Options {
    // A test may get a port that the members of another one still send to. The label keeps them apart.
    let config = relaxed(Config { cluster: format!("{:?}", std::thread::current().id()), ..Config::local() });
    let mut options = Options::new(Identity::new(id(name), generation), config);
    relax_streams(&mut options);
    options
}

/// Options for a test that waits until a member is down.
pub(crate) fn fast_detection(name: &str, generation: u64) -> Options {
    let mut options = options(name, generation);
    detect_failures_quickly(&mut options.config);
    options
}

pub(crate) fn any_port() -> SocketAddr {
    "127.0.0.1:0".parse().unwrap()
}

/// Starts a node of this name in its first generation.
pub(crate) async fn start(name: &str) -> UdpNode {
    bind(unused_addr(), options(name, 1)).await.unwrap()
}

/// Starts a node at `addr` with `keys` keys from a snapshot, which are no longer pushed.
pub(crate) async fn with_keys(options: Options, keys: u32, addr: SocketAddr) -> UdpNode {
    let node = start("writer").await;
    for number in 0..keys {
        node.handle().set(Scope::Shared, number.to_be_bytes(), &[7; 1000]).unwrap();
    }
    let mut next = options;
    next.snapshot = Some(node.handle().with(|node, _| node.snapshot().to_vec()));
    node.abort().await;
    bind(addr, next).await.unwrap()
}

pub(crate) async fn join(node: &UdpNode, contact: &UdpNode) -> usize {
    within("join", node.handle().join(contact.local_addr())).await.unwrap()
}

/// Starts nodes that join through the first one, and waits until all know each other.
pub(crate) async fn cluster(names: &[&str]) -> Vec<UdpNode> {
    cluster_with(names, options).await
}

pub(crate) async fn cluster_with(names: &[&str], options: fn(&str, u64) -> Options) -> Vec<UdpNode> {
    let mut nodes = Vec::new();
    for name in names {
        nodes.push(bind(unused_addr(), options(name, 1)).await.unwrap());
    }
    for node in &nodes[1..] {
        join(node, &nodes[0]).await;
    }
    for node in &nodes {
        until(node.handle(), "everybody is known", |cluster| live(cluster) == names.len()).await;
    }
    nodes
}

/// Waits until `condition` holds, and checks it after each event.
pub(crate) async fn until(cluster: &Cluster, what: &str, condition: impl Fn(&Cluster) -> bool) {
    let mut events = cluster.events();
    let holds = async {
        while !condition(cluster) {
            assert!(events.recv().await.is_some(), "closed before: {what}");
        }
    };
    if tokio::time::timeout(LIMIT, holds).await.is_err() {
        let known = cluster.with(|node, _| {
            let members = node.members();
            members.iter().map(|member| (member.id, *member.addr, member.status)).collect::<Vec<_>>()
        });
        panic!("not within {LIMIT:?}: {what}; members: {known:?}; {:?}", cluster.stats());
    }
}

/// Waits until `condition` holds. For counters, whose changes cause no events.
pub(crate) async fn until_counted(cluster: &Cluster, what: &str, condition: impl Fn(&Cluster) -> bool) {
    within(what, async {
        let mut checks = tokio::time::interval(Duration::from_millis(5));
        while !condition(cluster) {
            checks.tick().await;
        }
    })
    .await;
}

pub(crate) fn live(cluster: &Cluster) -> usize {
    cluster.with(|node, _| node.members().live())
}

pub(crate) fn status(cluster: &Cluster, name: &str) -> Option<Status> {
    cluster.with(|node, _| node.members().get(id(name)).map(|member| member.status))
}

/// Collects the changes of one member from `events`, up to and including `last`.
pub(crate) async fn changes_until(
    events: &mut gossip_adapter_tokio_udp::Events<SocketAddr>,
    name: &str,
    last: MemberChange,
) -> Vec<MemberChange> {
    let mut seen = Vec::new();
    within(&format!("{name}: {last:?}"), async {
        while seen.last() != Some(&last) {
            let event = events.recv().await.expect("open");
            let gossip_core::Event::Members(batch) = event else { continue };
            seen.extend(batch.iter().filter(|member| member.id == id(name)).map(|member| member.change));
        }
    })
    .await;
    seen
}
