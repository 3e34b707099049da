//! A running node and its shutdown.

use std::fmt;
use std::future::poll_fn;
use std::net::SocketAddr;
use std::pin::pin;
use std::task::Poll;
use std::time::{Duration, Instant};

use gossip_handle::{Handle, logging};

use crate::address::LocalAddr;
use crate::runtime::Timer;
use crate::stream::ConnectionTester;
use crate::task_handle::TaskHandle;

/// How long the adapter waits for a leave beyond the node's own timeout.
const LEAVE_GRACE: Duration = Duration::from_secs(1);

/// A running node with its socket, from an adapter's `bind`.
///
/// Dropping it stops the node without leaving the cluster, and its tasks release the port shortly afterwards. To bind
/// the same port again, await [`UdpNode::shutdown`] or [`UdpNode::abort`] first.
pub struct UdpNode {
    handle: Handle<SocketAddr>,
    local_addr: LocalAddr,
    leave_timeout: Duration,
    /// Enforces the shutdown timeout.
    timer: Box<dyn Timer>,
    task: TaskHandle,
    /// The task of the stream lane.
    lane: Option<TaskHandle>,
    pub(crate) tester: Option<ConnectionTester>,
}

impl UdpNode {
    pub(crate) fn new(
        handle: Handle<SocketAddr>,
        local_addr: LocalAddr,
        leave_timeout: Duration,
        timer: Box<dyn Timer>,
        task: TaskHandle,
        lane: Option<TaskHandle>,
        tester: Option<ConnectionTester>,
    ) -> Self {
        Self { handle, local_addr, leave_timeout, timer, task, lane, tester }
    }

    /// Returns the application's interface to the node. Clones may outlive the node, in which case they report it as
    /// closed.
    pub fn handle(&self) -> &Handle<SocketAddr> {
        &self.handle
    }

    /// Returns the address to which the socket is bound. Others may need another one: see `Options::advertise`.
    pub fn local_addr(&self) -> SocketAddr {
        self.local_addr.get()
    }

    /// Leaves the cluster gracefully, so that peers do not mistake the shutdown for a failure, and closes the socket.
    ///
    /// The node first delivers its writes and messages, and retries for up to 10 s while any are unconfirmed: see
    /// [`Handle::leave`]. If any remain, it logs a warning. Use [`Handle::flush`] beforehand to wait longer, or
    /// [`Handle::unconfirmed`] on a clone of the handle to check afterwards.
    ///
    /// Apart from that wait, the call takes at most `membership.leave_timeout` plus one second, even if the node's
    /// executor has stopped.
    pub async fn shutdown(mut self) {
        if self.leave().await.is_none() {
            let local_addr = self.local_addr();
            logging::emit(move || tracing::warn!(%local_addr, "leaving took too long: the node was stopped"));
            self.task.stop().await;
            // On a closed node, this only reports what is unconfirmed.
            self.handle.leave().await;
        }
        self.end_lane().await;
    }

    /// Stops the node immediately and closes the socket. To other members, this looks like a crash.
    ///
    /// The call does not wait for the node's executor, so it also works after that has stopped.
    pub async fn abort(self) {
        self.task.stop().await;
        self.end_lane().await;
    }

    /// Leaves the cluster, and waits until the task has ended. Returns `None` on timeout.
    async fn leave(&mut self) -> Option<()> {
        let left = async {
            self.handle.leave().await;
            self.task.ended().await;
        };
        // The runtime's timer stops with its executor, and the check for a stalled executor ignores virtual time.
        let mut left = pin!(self.handle.coop().unless_stalled(self.leave_timeout, left));
        self.timer.reset(Instant::now() + self.handle.max_leave_time() + LEAVE_GRACE);
        poll_fn(|cx| match left.as_mut().poll(cx) {
            Poll::Pending => self.task.poll_while_spawned(|| self.timer.poll_due(cx)).map(|()| None),
            ready => ready,
        })
        .await
    }

    /// Closes all connections and the listener, which frees the port.
    async fn end_lane(&self) {
        if let Some(lane) = &self.lane {
            lane.stop().await;
        }
    }
}

impl fmt::Debug for UdpNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UdpNode")
            .field("local_addr", &self.local_addr())
            .field("handle", &self.handle)
            .finish_non_exhaustive()
    }
}
