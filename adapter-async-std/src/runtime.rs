//! Implements the node's runtime interface for smol and async-std.

use std::future::{self, Future};
use std::io;
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::{Context, Poll, ready};
use std::time::Instant;

use async_io::Async;
use futures_lite::future::yield_now;
use futures_lite::{AsyncRead as _, AsyncWrite as _};
use gossip_udp::runtime::{Datagrams, Listener, Runtime, Stream, Timer, Work};
use socket2::SockRef;

/// The reactor, with an executor for tasks.
#[derive(Clone)]
pub(crate) struct Reactor {
    spawn: Arc<dyn Fn(Work) + Send + Sync>,
}

impl Reactor {
    pub(crate) fn new(spawn: Arc<dyn Fn(Work) + Send + Sync>) -> Self {
        Self { spawn }
    }
}

impl Runtime for Reactor {
    type Datagrams = Socket;
    type Listener = Accepts;
    type Stream = Connection;
    type Timer = Alarm;

    fn datagrams(&self, socket: UdpSocket) -> io::Result<Socket> {
        Ok(Socket { io: Async::new_nonblocking(socket)?, may_have_report: AtomicBool::new(false) })
    }

    fn listener(&self, listener: TcpListener) -> io::Result<Accepts> {
        Async::new_nonblocking(listener).map(Accepts)
    }

    async fn connect(&self, socket: socket2::Socket, to: SocketAddr) -> io::Result<Connection> {
        match socket.connect(&to.into()) {
            Err(error) if !is_in_progress(&error) => return Err(error),
            _ => (),
        }
        let stream = Async::new_nonblocking(TcpStream::from(socket))?;
        stream.writable().await?;
        match stream.get_ref().take_error()? {
            Some(error) => Err(error),
            None => Ok(Connection(stream)),
        }
    }

    fn timer(&self, at: Instant) -> Alarm {
        Alarm { timer: async_io::Timer::at(at), at, has_fired: false }
    }

    fn spawn(&self, work: Work) {
        (self.spawn)(work);
    }

    fn yield_now(&self) -> impl Future<Output = ()> + Send {
        yield_now()
    }
}

/// Whether the error means that the connection is still being established.
fn is_in_progress(error: &io::Error) -> bool {
    #[cfg(unix)]
    return rustix::io::Errno::from_io_error(error) == Some(rustix::io::Errno::INPROGRESS);
    #[cfg(not(unix))]
    return error.kind() == io::ErrorKind::WouldBlock;
}

pub(crate) struct Socket {
    io: Async<UdpSocket>,
    /// Whether the last call found no datagram, in which case an error report may have made the socket readable.
    may_have_report: AtomicBool,
}

impl Datagrams for Socket {
    fn socket(&self) -> SockRef<'_> {
        self.io.get_ref().into()
    }

    fn poll_readable(&self, cx: &mut Context<'_>) -> Poll<()> {
        // A reactor error is reported again when the socket is read.
        self.io.poll_readable(cx).map(|_| ())
    }

    fn reported(&self) -> impl Future<Output = ()> + Send {
        // An error report makes the socket readable.
        future::pending()
    }

    fn try_receive<R>(&self, call: impl FnOnce() -> io::Result<R>) -> io::Result<R> {
        let received = call();
        self.may_have_report.store(received.is_err(), Relaxed);
        received
    }

    fn try_report<R>(&self, call: impl FnOnce() -> io::Result<R>) -> io::Result<R> {
        if self.may_have_report.load(Relaxed) { call() } else { Err(io::ErrorKind::WouldBlock.into()) }
    }
}

pub(crate) struct Accepts(Async<TcpListener>);

impl Listener for Accepts {
    type Stream = Connection;

    fn poll_accept(&self, cx: &mut Context<'_>) -> Poll<io::Result<(Connection, SocketAddr)>> {
        loop {
            match self.0.get_ref().accept() {
                Ok((stream, from)) => return Poll::Ready(Async::new(stream).map(|stream| (Connection(stream), from))),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => ready!(self.0.poll_readable(cx))?,
                Err(error) => return Poll::Ready(Err(error)),
            }
        }
    }
}

pub(crate) struct Connection(Async<TcpStream>);

impl Stream for Connection {
    fn poll_read(&mut self, cx: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_read(cx, buffer)
    }

    fn poll_write(&mut self, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }
}

pub(crate) struct Alarm {
    timer: async_io::Timer,
    at: Instant,
    /// `timer` is ready only once, but an alarm stays due until it is reset.
    has_fired: bool,
}

impl Timer for Alarm {
    fn reset(&mut self, at: Instant) {
        // Setting the timer wakes the reactor, even if the time is the same.
        if at != self.at || self.has_fired {
            self.timer.set_at(at);
            self.at = at;
            self.has_fired = false;
        }
    }

    fn poll_due(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if !self.has_fired {
            ready!(Pin::new(&mut self.timer).poll(cx));
            self.has_fired = true;
        }
        Poll::Ready(())
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;
    use std::time::Duration;

    use super::*;

    #[test]
    fn an_alarm_stays_due_until_it_is_reset() {
        let mut alarm = Reactor::new(Arc::new(drop)).timer(Instant::now());
        futures_lite::future::block_on(future::poll_fn(|cx| alarm.poll_due(cx)));

        let cx = &mut Context::from_waker(Waker::noop());
        assert!(alarm.poll_due(cx).is_ready());
        alarm.reset(Instant::now() + Duration::from_secs(3600));
        assert!(alarm.poll_due(cx).is_pending());
    }
}
