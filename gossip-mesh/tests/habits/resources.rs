//! Resources that a member shares with its host: the blocking pool and memory.

use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use gossip_mesh::health::Kind;
use gossip_mesh::transport::{Runtime, Start, Tokio, Transport, Udp, Work};
use gossip_mesh::{Bytes, ErrorKind, Mesh};

use super::{Host, in_time, member, start_on_own_thread};
use crate::S;

#[test]
fn a_full_blocking_pool_stops_neither_writes_nor_votes() {
    let folder = tempfile::tempdir().unwrap();
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let runtime = builder.worker_threads(1).max_blocking_threads(1).enable_all().build().unwrap();
    let pool = runtime.handle().clone();
    let host = Host::Tokio(runtime);
    let mesh = host.start(member("a").data_dir(folder.path()));
    in_time(mesh.found_committee(["a"])).unwrap();

    let (_release, released) = mpsc::channel::<()>();
    pool.spawn_blocking(move || released.recv());
    in_time(mesh.keys("").set("key", Bytes::from("value"))).unwrap();
    in_time(mesh.agreed().set("key", "value")).unwrap();
    in_time(mesh.leave());

    let mesh = host.start(member("a").data_dir(folder.path()));
    assert_eq!(mesh.keys("").get("key").unwrap().unwrap(), "value");
}

/// The opposite fault: paused time must not jump past a write, which would then time out.
#[tokio::test(start_paused = true)]
async fn paused_time_waits_for_the_disk() {
    let folder = tempfile::tempdir().unwrap();
    let mesh = member("a").data_dir(folder.path()).start().await.unwrap();
    for _ in 0..20 {
        mesh.keys("").set("key", Bytes::new()).await.unwrap();
    }
}

/// The opposite fault: a write must not outlive its runtime, or the directory would still be locked.
#[test]
fn acknowledged_writes_survive_the_end_of_a_runtime_whose_pool_is_full() {
    let folder = tempfile::tempdir().unwrap();
    for round in 0..5_u8 {
        let runtime =
            tokio::runtime::Builder::new_current_thread().max_blocking_threads(1).enable_all().build().unwrap();
        let (release, released) = mpsc::channel::<()>();
        runtime.spawn_blocking(move || released.recv_timeout(30 * S));
        let _mesh = runtime.block_on(async {
            let mesh = member("a").data_dir(folder.path()).start().await.unwrap();
            let keys = mesh.keys("");
            assert_eq!(keys.get("round").unwrap(), round.checked_sub(1).map(|last| Bytes::from(vec![last])));
            keys.set("round", Bytes::from(vec![round])).await.unwrap();

            futures_lite::future::poll_once(keys.set("in flight", Bytes::from(vec![round; 10_000]))).await;
            tokio::task::yield_now().await;
            mesh
        });
        drop(release);
        drop(runtime);
    }
}

type Call = Box<dyn FnOnce() + Send>;

/// A custom transport whose runtime only queues blocking calls while `queue` is `Some`.
#[derive(Clone)]
struct Queueing {
    tokio: Tokio,
    queue: Arc<Mutex<Option<Vec<Call>>>>,
}

impl std::fmt::Debug for Queueing {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Queueing")
    }
}

impl Runtime for Queueing {
    fn spawn(&self, work: Work) {
        self.tokio.spawn(work);
    }

    fn spawn_blocking(&self, call: Call) {
        match &mut *self.queue.lock().unwrap() {
            Some(queue) => queue.push(call),
            None => self.tokio.spawn_blocking(call),
        }
    }

    fn sleep(&self, time: Duration) -> Work {
        self.tokio.sleep(time)
    }
}

impl Transport for Queueing {
    type Address = std::net::SocketAddr;

    fn runtime(&self) -> gossip_mesh::Result<Arc<dyn Runtime>> {
        Ok(Arc::new(self.clone()))
    }

    fn start(self, start: Start) -> impl Future<Output = gossip_mesh::Result<Mesh>> + Send {
        Udp.start(start)
    }
}

#[tokio::test]
async fn a_write_that_has_not_started_is_not_blamed_on_the_disk() {
    let folder = tempfile::tempdir().unwrap();
    let transport = Queueing { tokio: Tokio::current().unwrap(), queue: Arc::default() };
    let mesh = member("a").data_dir(folder.path()).transport(transport.clone()).start().await.unwrap();
    mesh.keys("").set("first", Bytes::new()).await.unwrap();

    *transport.queue.lock().unwrap() = Some(Vec::new());
    for key in ["times out", "is rejected"] {
        let error = mesh.keys("").set(key, Bytes::new()).await.unwrap_err();
        assert_eq!(error.kind, ErrorKind::Disk);
        assert!(error.message.contains("has not started") && !error.to_string().contains("repair"), "{error}");
    }
    let problem = mesh.problems().into_iter().find(|problem| problem.kind == Kind::Disk).unwrap();
    assert!(problem.message.contains("has not started") && problem.next.contains("blocking"), "{problem:?}");
}

/// Each request of a web server subscribes to a topic of its own, and no message arrives.
#[test]
fn dropped_subscriptions_leave_no_memory() {
    let mesh = start_on_own_thread(member("a"));
    let allocations = allocation_counter::measure(|| {
        for request in 0..5000 {
            let name = format!("reply/{request}");
            drop(mesh.topic(&name).subscribe());
            drop(mesh.handle().topic(name.as_bytes()));
            drop((mesh.events(), mesh.handle().watch_keys(None, name.as_bytes()), mesh.handle().watch_members()));
        }
    });
    assert!(allocations.bytes_current < 100_000, "{} bytes are kept", allocations.bytes_current);
}
