//! The sockets of a node: one, or several that share a port.

use std::future::{Future as _, poll_fn};
use std::io;
use std::net::SocketAddr;
use std::task::{Context, Poll};

use crate::runtime::Datagrams;
use crate::socket::Socket;

/// Maximum number of sockets that share a port.
const MAX: usize = 64;

pub(crate) struct Sockets<D> {
    /// All datagrams are sent from this socket. Reports of undelivered ones may arrive at any socket.
    first: Socket<D>,
    others: Vec<Socket<D>>,
}

impl<D: Datagrams> Sockets<D> {
    /// A set of `shards` sockets. `open` opens the others at the address of the first.
    pub(crate) fn new(
        first: Socket<D>,
        shards: usize,
        open: impl Fn(SocketAddr) -> io::Result<Socket<D>>,
    ) -> io::Result<Self> {
        if !(1..=MAX).contains(&shards) {
            let problem = format!("`shards` is {shards}: it must be from 1 to {MAX}");
            return Err(io::Error::new(io::ErrorKind::InvalidInput, problem));
        }
        let mut others = Vec::new();
        if shards > 1 {
            first.share_port()?;
            let addr = first.local_addr()?;
            others = (1..shards).map(|_| open(addr)).collect::<io::Result<_>>()?;
        }
        Ok(Self { first, others })
    }

    pub(crate) fn first(&self) -> &Socket<D> {
        &self.first
    }

    /// Returns the sockets in rotation: each one once in every [`Self::len`] turns.
    pub(crate) fn at(&self, turn: usize) -> &Socket<D> {
        (turn % self.len()).checked_sub(1).map_or(&self.first, |other| &self.others[other])
    }

    pub(crate) fn len(&self) -> usize {
        1 + self.others.len()
    }

    /// Waits until the system reports an undelivered datagram to one of the sockets.
    pub(crate) async fn reported(&self) {
        let mut reports: Vec<_> = (0..self.len()).map(|turn| Box::pin(self.at(turn).reported())).collect();
        poll_fn(|cx| {
            let ready = reports.iter_mut().any(|report| report.as_mut().poll(cx).is_ready());
            if ready { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }

    /// Ready when one of the sockets is.
    pub(crate) fn poll_readable(&self, cx: &mut Context<'_>) -> Poll<()> {
        let mut ready = self.first.poll_readable(cx).is_ready();
        for socket in &self.others {
            ready |= socket.poll_readable(cx).is_ready();
        }
        if ready { Poll::Ready(()) } else { Poll::Pending }
    }
}
