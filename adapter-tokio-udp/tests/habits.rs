//! Habits of programs on tokio.

use std::net::SocketAddr;
use std::time::Duration;

use futures_lite::future::block_on;
use gossip_adapter_tokio_udp::{BindError, Class, CloseReason, Config, Options, Scope, UdpNode, bind};
use gossip_conformance::timeouts::{LIMIT, relaxed};
use gossip_conformance::{Bind, Udp};
use tokio::runtime::{Builder, Runtime};

/// A runtime that runs only inside `block_on`, and outlives it.
#[derive(Debug)]
struct OneThread(Runtime);

impl Bind for OneThread {
    fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        self.0.block_on(future)
    }

    async fn bind(&self, addr: SocketAddr, options: Options) -> Result<UdpNode, BindError> {
        bind(addr, options).await
    }
}

gossip_conformance::host_habits!(Udp(OneThread(one_thread())));

fn one_thread() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

fn workers(count: usize) -> Runtime {
    Builder::new_multi_thread().worker_threads(count).enable_all().build().unwrap()
}

fn start(runtime: &Runtime, name: &str, contact: Option<&UdpNode>) -> UdpNode {
    let cluster = format!("{:?} of {}", std::thread::current().id(), std::process::id());
    let options = Options::named(name, relaxed(Config { cluster, ..Config::lan() }));
    runtime.block_on(async {
        let node = bind(gossip_conformance::unused_addr(), options).await.unwrap();
        node.handle().set_contacts(contact.map(UdpNode::local_addr));
        tokio::time::timeout(LIMIT, node.handle().ready()).await.unwrap().unwrap();
        node
    })
}

/// Unlike the future of `block_on`, a task that yields does not make tokio check its sockets. And on a worker, the
/// node's task waits in a slot from which no other worker can steal it.
#[test]
fn a_spawned_publishing_loop_lets_the_node_receive() {
    for runtime in [one_thread(), workers(4)] {
        let other_runtime = workers(1);
        let peer = start(&other_runtime, "peer", None);
        let host = start(&runtime, "host", Some(&peer));
        let (peer, handle) = (peer.handle().clone(), host.handle().clone());

        let task = runtime.spawn(async move {
            for item in 0..150 {
                handle.publish_waiting(Class::Normal, b"topic", &b"payload"[..]).await.unwrap();
                if item == 0 {
                    peer.set(Scope::Shared, b"progress", b"").unwrap();
                }
                std::thread::sleep(Duration::from_millis(40));
                if handle.get(Scope::Shared, b"progress").is_some() {
                    return true;
                }
            }
            false
        });
        assert!(runtime.block_on(task).unwrap(), "the node received nothing");
    }
}

#[test]
fn an_abort_frees_the_port_of_a_runtime_that_no_longer_runs() {
    let runtime = one_thread();
    let node = start(&runtime, "host", None);
    let (handle, addr) = (node.handle().clone(), node.local_addr());

    block_on(futures_lite::future::poll_once(node.abort())).expect("`abort` waits for the runtime");
    assert!(handle.is_closed());
    gossip_conformance::await_release(addr);
}

#[test]
fn a_shutdown_during_the_end_of_its_runtime_returns() {
    for _ in 0..crate::sized(5, 100) {
        let (runtime, other_runtime) = (workers(2), one_thread());
        let host = start(&runtime, "host", None);
        // The peer does not respond any more, so leaving takes long.
        let _peer = start(&other_runtime, "peer", Some(&host));
        let handle = host.handle().clone();

        let shutdown = std::thread::spawn(move || block_on(host.shutdown()));
        drop(runtime);
        shutdown.join().expect("`shutdown` panicked");
        assert!(matches!(block_on(handle.closed()), CloseReason::Stopped | CloseReason::Left));
    }
}

/// Runs in a process of its own, because it uses up the file descriptors.
#[test]
#[cfg(target_os = "linux")]
fn node_leaves_the_last_descriptors_to_its_host() {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

    const IS_CHILD: &str = "GOSSIP_TEST_CHILD";
    if std::env::var_os(IS_CHILD).is_none() {
        let mut child = gossip_conformance::child::child_command(std::env::current_exe().unwrap());
        let output = child.env(IS_CHILD, "1").arg("node_leaves_the_last_descriptors_to_its_host").output().unwrap();
        let stdout = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success() && stdout.contains("1 passed"), "{stdout}");
        return;
    }

    one_thread().block_on(async {
        let mut config = Config::local();
        config.membership.join_timeout = Duration::from_millis(200);
        let silent = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
        let node = bind("127.0.0.1:0".parse().unwrap(), Options::named("a", config)).await.unwrap();
        // The node's task has not run yet, so it has not opened its timer.
        setrlimit(Resource::Nofile, Rlimit { current: Some(40), ..getrlimit(Resource::Nofile) }).unwrap();
        let free = || std::iter::from_fn(|| std::fs::File::open("/dev/null").ok()).collect::<Vec<_>>();
        let free_before = free().len();

        // Only the node's timer can report that the contact has not answered.
        let joined = tokio::time::timeout(LIMIT, node.handle().join(silent.local_addr().unwrap())).await.unwrap();
        assert_eq!(joined, Err(gossip_adapter_tokio_udp::JoinFailure::NoAnswer));
        assert_eq!(free().len(), free_before);
    });
}
