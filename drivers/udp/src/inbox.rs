//! The datagrams received by one system call.

use std::array;
use std::io::{self, IoSliceMut};
use std::net::{IpAddr, SocketAddr};

use quinn_udp::RecvMeta;

use crate::address::canonical;
use crate::runtime::Datagrams;
use crate::socket::Socket;

/// Maximum number of buffers that one call fills.
const BATCH: usize = 16;
/// Minimum number of buffers. An idle node never touches the memory of the others.
const MIN_BATCH: usize = 8;
/// Buffer length, enough for any datagram and for any batch that the kernel coalesces (GRO). The kernel only allocates
/// the pages that are written to.
const BUFFER_LEN: usize = 1 << 16;

pub(crate) struct Inbox {
    bytes: Vec<u8>,
    metas: [RecvMeta; BATCH],
    /// Number of buffers for the next call: twice as many as the last one filled.
    next_batch: usize,
    filled: usize,
    full: bool,
}

impl Inbox {
    /// Creates an inbox whose [`Inbox::scratch`] can hold frames of `max_frame` bytes.
    pub(crate) fn new(max_frame: usize) -> Self {
        Self {
            bytes: vec![0; (BATCH * BUFFER_LEN).max(max_frame)],
            metas: [RecvMeta::default(); BATCH],
            next_batch: MIN_BATCH,
            filled: 0,
            full: false,
        }
    }

    /// Replaces the content with datagrams from the socket.
    pub(crate) fn fill(&mut self, socket: &Socket<impl Datagrams>) -> io::Result<()> {
        (self.filled, self.full) = (0, false);
        let mut buffers = self.bytes.chunks_mut(BUFFER_LEN);
        let mut buffers: [IoSliceMut<'_>; BATCH] =
            array::from_fn(|_| IoSliceMut::new(buffers.next().unwrap_or_default()));
        let next_batch = self.next_batch;
        // Also applies if the call fails or finds nothing.
        self.next_batch = MIN_BATCH;
        self.filled = socket.receive(&mut buffers[..next_batch], &mut self.metas[..next_batch])?;
        self.full = self.filled == next_batch;
        self.next_batch = (self.filled * 2).clamp(MIN_BATCH, BATCH);
        Ok(())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.filled == 0
    }

    /// Whether the socket may have more datagrams.
    pub(crate) fn is_full(&self) -> bool {
        self.full
    }

    /// Calls `take` with each datagram's sender, destination and bytes, splitting coalesced ones, and empties the
    /// inbox.
    pub(crate) fn drain(&mut self, mut take: impl FnMut(&SocketAddr, Option<IpAddr>, &mut [u8])) {
        let metas = &self.metas[..self.filled];
        for (meta, buffer) in metas.iter().zip(self.bytes.as_chunks_mut::<BUFFER_LEN>().0) {
            split(meta.len, meta.stride, buffer, |datagram| take(&canonical(meta.addr), meta.dst_ip, datagram));
        }
        self.filled = 0;
    }

    /// Returns memory that may be reused between [`Inbox::drain`] and [`Inbox::fill`], so that building frames needs no
    /// additional pages.
    pub(crate) fn scratch(&mut self) -> &mut [u8] {
        &mut self.bytes
    }
}

/// Splits the first `len` bytes of `buffer` into datagrams of `stride` bytes. The last one may be shorter.
fn split(len: usize, stride: usize, buffer: &mut [u8], mut take: impl FnMut(&mut [u8])) {
    let joined = &mut buffer[..len];
    if joined.is_empty() {
        // Empty datagrams are passed on too, so that the node can count them.
        take(joined);
    } else {
        joined.chunks_mut(stride.max(1)).for_each(take);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::blocking::Blocking;

    fn lengths(len: usize, stride: usize) -> Vec<usize> {
        let mut lengths = Vec::new();
        split(len, stride, &mut [0; 100], |datagram| lengths.push(datagram.len()));
        lengths
    }

    #[test]
    fn joined_datagrams_come_out_one_by_one() {
        assert_eq!(lengths(70, 30), [30, 30, 10]);
    }

    #[test]
    fn a_single_datagram_comes_out_whole() {
        assert_eq!(lengths(70, 70), [70]);
    }

    #[test]
    fn an_empty_datagram_is_one_datagram() {
        assert_eq!(lengths(0, 0), [0]);
    }

    #[test]
    fn a_batch_comes_in_whole_even_if_the_system_joined_it() {
        let socket = Blocking::socket("127.0.0.1:0").unwrap();
        let sender = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
        let segments = crate::platform::prepare(&socket2::SockRef::from(&sender)).unwrap();
        let contents: Vec<u8> = (0..4).flat_map(|number| [number; 100]).take(350).collect();
        let size = if crate::platform::max_run(&segments) > 1 { 350 } else { 100 };
        for contents in contents.chunks(size) {
            let destination = socket.local_addr().unwrap();
            let transmit =
                quinn_udp::Transmit { destination, ecn: None, contents, segment_size: Some(100), src_ip: None };
            segments.try_send((&sender).into(), &transmit).unwrap();
        }

        let mut received = Vec::new();
        let mut inbox = Inbox::new(0);
        while received.len() < 4 {
            if inbox.fill(&socket).is_ok() {
                inbox.drain(|from, _, datagram| received.push((*from, datagram.to_vec())));
            }
        }
        let from = sender.local_addr().unwrap();
        let expected = contents.chunks(100).map(|datagram| (from, datagram.to_vec()));
        assert_eq!(received, expected.collect::<Vec<_>>());
    }
}
