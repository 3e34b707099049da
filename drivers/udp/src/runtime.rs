//! The interface to an async runtime, which an adapter implements.

use std::future::Future;
use std::io;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Instant;

#[cfg(target_os = "linux")]
pub use gossip_handle::TimerFd;
use socket2::SockRef;

/// A task that a runtime runs for a node.
pub type Work = Pin<Box<dyn Future<Output = ()> + Send>>;

/// A runtime: it runs tasks and reports when sockets and timers are ready. It knows nothing of nodes.
///
/// All sockets are in non-blocking mode when it gets them.
pub trait Runtime: Clone + Send + Sync + 'static {
    /// A UDP socket.
    type Datagrams: Datagrams;
    /// A TCP listener.
    type Listener: Listener<Stream = Self::Stream>;
    /// A TCP connection.
    type Stream: Stream;
    /// A timer.
    type Timer: Timer;

    /// Registers a UDP socket.
    ///
    /// # Errors
    /// Returns an error if the runtime cannot register the socket.
    fn datagrams(&self, socket: UdpSocket) -> io::Result<Self::Datagrams>;

    /// Registers a TCP listener.
    ///
    /// # Errors
    /// Returns an error if the runtime cannot register the listener.
    fn listener(&self, listener: TcpListener) -> io::Result<Self::Listener>;

    /// Connects a TCP socket, which may already be bound, and waits until it is connected.
    fn connect(&self, socket: socket2::Socket, to: SocketAddr)
    -> impl Future<Output = io::Result<Self::Stream>> + Send;

    /// Creates a timer that fires at `at`.
    fn timer(&self, at: Instant) -> Self::Timer;

    /// Like [`Runtime::timer`], for the node's own timer, which is reset several times for each message.
    ///
    /// Override it if resetting the runtime's timer is expensive. On Linux, `TimerFd` can be reset without waking a
    /// thread.
    fn node_timer(&self, at: Instant) -> Self::Timer {
        self.timer(at)
    }

    /// Runs a task. The runtime may drop the task at any time, which ends it.
    fn spawn(&self, work: Work);

    /// Yields to other tasks and to the runtime.
    fn yield_now(&self) -> impl Future<Output = ()> + Send;
}

/// A UDP socket whose readiness a runtime reports. The caller makes the system calls.
pub trait Datagrams: Send + Sync + 'static {
    /// The socket, for system calls.
    fn socket(&self) -> SockRef<'_>;

    /// Ready when there may be datagrams to receive. Only one task calls this.
    fn poll_readable(&self, cx: &mut Context<'_>) -> Poll<()>;

    /// Waits for a report of an undelivered datagram. Never completes if such reports make [`Datagrams::poll_readable`]
    /// ready.
    fn reported(&self) -> impl Future<Output = ()> + Send;

    /// Receives through `call`, which returns [`io::ErrorKind::WouldBlock`] if there is nothing. A runtime that already
    /// knows this may skip the call.
    ///
    /// # Errors
    /// Returns the error of `call`.
    fn try_receive<R>(&self, call: impl FnOnce() -> io::Result<R>) -> io::Result<R>;

    /// As [`Datagrams::try_receive`], for a `call` that returns how many buffers it has filled. A number below
    /// `full_batch` means that it has emptied the socket. The runtime may then wait for the next datagram, without
    /// a further call that fails.
    ///
    /// # Errors
    /// Returns the error of `call`.
    fn try_receive_batch(&self, full_batch: usize, call: impl FnOnce() -> io::Result<usize>) -> io::Result<usize> {
        _ = full_batch;
        self.try_receive(call)
    }

    /// Reads a report through `call`, in the same way as [`Datagrams::try_receive`].
    ///
    /// # Errors
    /// Returns the error of `call`.
    fn try_report<R>(&self, call: impl FnOnce() -> io::Result<R>) -> io::Result<R>;
}

/// A TCP listener whose readiness a runtime reports.
pub trait Listener: Send + Sync + 'static {
    /// The type of accepted connections.
    type Stream;

    /// The next connection and its source address. Only one task calls this.
    fn poll_accept(&self, cx: &mut Context<'_>) -> Poll<io::Result<(Self::Stream, SocketAddr)>>;
}

/// A TCP connection whose readiness a runtime reports. Only one task uses it.
pub trait Stream: Send + Unpin + 'static {
    /// Reads available bytes and returns their number. 0 means the end of the stream.
    fn poll_read(&mut self, cx: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>>;

    /// Writes as much of `bytes` as possible without blocking, and returns the number of bytes written.
    fn poll_write(&mut self, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>>;
}

/// A timer.
pub trait Timer: Send + Sync + Unpin + 'static {
    /// Changes the time at which the timer is due.
    fn reset(&mut self, at: Instant);

    /// Ready once the timer has fired, and on every later call.
    fn poll_due(&mut self, cx: &mut Context<'_>) -> Poll<()>;
}
