//! Habits of ordinary programs that a member must tolerate, on tokio and on smol.

mod callbacks;
mod loops;
mod pauses;
mod process;
mod resources;
mod stopping;

use std::sync::mpsc;

use gossip_mesh::blocking::Wait as _;
use gossip_mesh::{Builder, Mesh};
use tokio::runtime::Runtime;

use crate::runtimes::program::{LIMIT, relaxed};

/// An executor with a single thread.
enum Host {
    Tokio(Runtime),
    Smol,
}

impl Host {
    fn both() -> [Self; 2] {
        [Self::Tokio(one_worker()), Self::Smol]
    }

    /// Runs a future as a task, and waits for its output.
    fn run<T: Send + 'static>(&self, future: impl Future<Output = T> + Send + 'static) -> T {
        let (output_tx, output_rx) = mpsc::channel();
        let task = async move { _ = output_tx.send(future.await) };
        match self {
            Self::Tokio(runtime) => drop(runtime.spawn(task)),
            Self::Smol => smol::spawn(task).detach(),
        }
        output_rx.recv_timeout(LIMIT).expect("the task has panicked or hangs")
    }

    fn start(&self, builder: Builder) -> Mesh {
        let mesh = self.run(builder.start()).unwrap();
        in_time(mesh.ready()).unwrap();
        mesh
    }
}

fn one_worker() -> Runtime {
    tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap()
}

fn member(name: &str) -> Builder {
    let cluster = format!("{:?} of {}", std::thread::current().id(), std::process::id());
    Mesh::builder(name).config(relaxed()).bind("127.0.0.1:0").cluster(cluster)
}

/// Starts a member that no habit of the test can block.
fn start_on_own_thread(builder: Builder) -> Mesh {
    let mesh = in_time(builder.own_thread().start()).unwrap();
    in_time(mesh.ready()).unwrap();
    mesh
}

#[track_caller]
fn in_time<T>(call: impl Future<Output = T>) -> T {
    call.wait_timeout(LIMIT).expect("the call hangs")
}
