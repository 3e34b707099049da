//! Starts a node without sockets and in virtual time, for an adapter's test network.

use std::net::SocketAddr;

use gossip_core::Instant;
use gossip_handle::{Driver, Handle};

use crate::address::LocalAddr;
use crate::create::{create_node, preparation};
use crate::error::BindError;
use crate::node::UdpNode;
use crate::options::Options;
use crate::runtime::{Runtime, Work};
use crate::task_handle::TaskHandle;

/// Starts a node whose packets are moved by the task that `drive` returns, instead of by sockets. `clock` returns the
/// node's time and the Unix time in milliseconds.
///
/// # Errors
/// Returns an error if the options are invalid.
pub fn start(
    runtime: &impl Runtime,
    addr: SocketAddr,
    mut options: Options,
    clock: impl Fn() -> (Instant, u64) + Send + Sync + 'static,
    drive: impl FnOnce(Driver<SocketAddr>, Handle<SocketAddr>) -> Work,
) -> Result<UdpNode, BindError> {
    let (now, unix_ms) = clock();
    if options.starts.is_date(options.identity.generation) {
        options.identity.generation = unix_ms;
    }
    let leave_timeout = options.config.membership.leave_timeout;
    let prepare = preparation(&options);
    let (driver, handle) = Driver::with_clock(create_node(options, addr, now, Some(unix_ms))?, clock);
    prepare(&handle);

    let task = TaskHandle::start(runtime, drive(driver, handle.clone()));
    let timer = Box::new(runtime.timer(std::time::Instant::now()));
    Ok(UdpNode::new(handle, LocalAddr::new(addr), leave_timeout, timer, task, None, None))
}
