//! A batch of datagrams to send with one system call.

mod congestion;

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Instant;

use gossip_handle::{TransportCounters, Turn, logging};

use self::congestion::Congestion;
use crate::platform::{is_congestion, is_too_large};
use crate::reply_sources::ReplySources;
use crate::runs::{self, Datagram};
use crate::runtime::Datagrams;
use crate::socket::Socket;

/// Maximum number of datagrams built before they are sent.
pub(crate) const BATCH: usize = 32;

pub(crate) struct Outbox {
    datagram_mtu: usize,
    /// Sized for one more datagram than the largest batch so far.
    bytes: Vec<u8>,
    datagrams: Vec<Datagram>,
    /// The buffer in which the datagrams of a GSO run are concatenated.
    joined: Vec<u8>,
    /// Number of datagrams already sent.
    sent: usize,
    congestion: Congestion,
    /// Datagrams that exceeded the path MTU.
    too_large: Vec<(SocketAddr, usize)>,
    pub(crate) sources: ReplySources,
}

impl Outbox {
    pub(crate) fn new(datagram_mtu: usize) -> Self {
        // The kernel only allocates these pages when datagrams are written to them.
        let bytes = Vec::with_capacity(BATCH * datagram_mtu);
        Self {
            datagram_mtu,
            bytes,
            datagrams: Vec::new(),
            joined: Vec::new(),
            sent: 0,
            congestion: Congestion::default(),
            too_large: Vec::new(),
            sources: ReplySources::default(),
        }
    }

    /// Takes the next datagrams from the node. Call this only after the previous batch has been sent, because packets
    /// that have not been built yet can still be updated or become unnecessary.
    pub(crate) fn fill(&mut self, turn: &mut Turn<'_, SocketAddr>) {
        self.too_large.drain(..).for_each(|(to, len)| turn.handle_too_large(&to, len));
        while !self.is_full() {
            let at = self.datagrams.len() * self.datagram_mtu;
            if self.bytes.len() == at {
                self.bytes.resize(at + self.datagram_mtu, 0);
            }
            let Some(transmit) = turn.next_transmit(&mut self.bytes[at..at + self.datagram_mtu]) else { break };
            self.datagrams.push(Datagram { to: transmit.to, at, len: transmit.len, run: None });
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.datagrams.is_empty()
    }

    /// Whether the node may have more to send.
    pub(crate) fn is_full(&self) -> bool {
        self.datagrams.len() == BATCH
    }

    /// Sends until the socket is full or the batch is empty. Peers for which sending failed are added to `unreachable`.
    pub(crate) fn flush(
        &mut self,
        socket: &Socket<impl Datagrams>,
        unreachable: &mut Vec<SocketAddr>,
        counters: &TransportCounters,
    ) {
        if self.sent == 0 {
            runs::form(&mut self.datagrams, socket.max_run());
        }
        let mut tried = false;
        while let Some(Datagram { to, len, run, .. }) = self.datagrams.get(self.sent).copied() {
            let outcome = if run.is_some() { self.send_run(socket) } else { socket.send(Unsent { outbox: self }) };
            self.sent += match outcome {
                Ok(sent) => sent,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
                // Some devices and paths do not support GSO, and some queues are shorter than a run.
                Err(_) if run.is_some() => {
                    self.datagrams[self.sent].run = None;
                    continue;
                }
                Err(error) if is_congestion(&error) => {
                    if self.congestion.should_retry(Instant::now()) {
                        return;
                    }
                    counters.datagrams_unsent.count();
                    1
                }
                // The error may be an ICMP response to an earlier datagram, which the kernel reports on the next call.
                // A second error must be about this datagram.
                Err(_) if !tried => {
                    tried = true;
                    self.sources.forget_if_lost(to);
                    continue;
                }
                // Packets that the node cannot split are sent with IP fragmentation.
                Err(error) if is_too_large(&error) && self.send_in_fragments(socket, to, len) => 1,
                Err(error) => {
                    logging::emit(move || tracing::debug!(%to, "cannot send: {error}"));
                    unreachable.push(to);
                    counters.datagrams_unsent.count();
                    1
                }
            };
            tried = false;
            self.congestion.end_wait();
        }
        self.datagrams.clear();
        self.sent = 0;
    }

    /// Sends the run that starts at the next datagram, and returns the number of datagrams in it.
    fn send_run(&mut self, socket: &Socket<impl Datagrams>) -> io::Result<usize> {
        let Datagram { to, len, run, .. } = self.datagrams[self.sent];
        let run = &self.datagrams[self.sent..][..run.unwrap_or(1)];
        self.joined.clear();
        self.joined.reserve_exact(runs::MAX_BYTES.min(BATCH * self.datagram_mtu));
        run.iter().for_each(|datagram| self.joined.extend_from_slice(&self.bytes[datagram.at..][..datagram.len]));
        socket.send_run(to, self.sources.get(to), &self.joined, len).map(|()| run.len())
    }

    /// Sends the next datagram, which exceeds the path MTU. Returns whether the kernel accepted it.
    fn send_in_fragments(&mut self, socket: &Socket<impl Datagrams>, to: SocketAddr, len: usize) -> bool {
        self.too_large.push((to, len));
        let at = self.datagrams[self.sent].at;
        socket.send_in_fragments(to, self.sources.get(to), &self.bytes[at..at + len]).is_ok()
    }
}

/// The unsent datagrams. There is at least one.
#[derive(Clone, Copy)]
pub(crate) struct Unsent<'a> {
    outbox: &'a Outbox,
}

impl<'a> Unsent<'a> {
    /// The destination, the source and the bytes of each datagram before the next run.
    pub(crate) fn iter(self) -> impl Iterator<Item = (SocketAddr, Option<IpAddr>, &'a [u8])> {
        let Outbox { bytes, datagrams, sent, sources, .. } = self.outbox;
        let singles = datagrams[*sent..].iter().take_while(|it| it.run.is_none());
        singles.map(|it| (it.to, sources.get(it.to), &bytes[it.at..][..it.len]))
    }
}

#[cfg(test)]
mod tests {
    use std::net::UdpSocket;
    use std::time::Duration;

    use super::*;
    use crate::blocking::Blocking;

    fn outbox(to: &[SocketAddr]) -> Outbox {
        let mut outbox = Outbox::new(508);
        outbox.bytes = vec![0; to.len() * 508];
        for (number, to) in to.iter().enumerate() {
            outbox.bytes[number * 508] = u8::try_from(number).unwrap();
            outbox.datagrams.push(Datagram { to: *to, at: number * 508, len: 1, run: None });
        }
        outbox
    }

    fn socket() -> Socket<Blocking> {
        Blocking::socket("127.0.0.1:0").unwrap()
    }

    fn peer() -> (UdpSocket, SocketAddr) {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        socket.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
        let addr = socket.local_addr().unwrap();
        (socket, addr)
    }

    #[cfg(target_os = "linux")]
    fn closed_port() -> SocketAddr {
        peer().1
    }

    fn received(socket: &UdpSocket) -> u8 {
        let mut buffer = [0; 10];
        assert_eq!(socket.recv(&mut buffer).unwrap(), 1);
        buffer[0]
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn a_datagram_comes_from_the_address_that_its_peer_used_while_the_machine_has_that() {
        if UdpSocket::bind("127.0.0.2:0").is_err() {
            eprintln!("skipped: this machine has one loopback address");
            return;
        }
        let used_and_seen = [("127.0.0.1", "127.0.0.1"), ("127.0.0.2", "127.0.0.2"), ("203.0.113.77", "127.0.0.1")];
        let peers = used_and_seen.map(|_| UdpSocket::bind("127.0.0.1:0").unwrap());
        let mut outbox = outbox(&peers.each_ref().map(|peer| peer.local_addr().unwrap()));
        for (peer, (used, _)) in peers.iter().zip(used_and_seen) {
            outbox.sources.note(peer.local_addr().unwrap(), used.parse().unwrap());
        }

        let mut unreachable = Vec::new();
        outbox.flush(&Blocking::socket("0.0.0.0:0").unwrap(), &mut unreachable, &TransportCounters::default());
        assert_eq!(unreachable, []);
        for (peer, (_, seen)) in peers.iter().zip(used_and_seen) {
            peer.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
            assert_eq!(peer.recv_from(&mut [0; 1]).unwrap().1.ip().to_string(), seen);
        }
    }

    #[test]
    fn a_batch_reaches_each_of_its_peers_in_order() {
        let ((first, a), (second, b)) = (peer(), peer());
        let mut outbox = outbox(&[a, b].repeat(BATCH / 2));
        assert!(outbox.is_full());
        outbox.flush(&socket(), &mut Vec::new(), &TransportCounters::default());
        assert!(outbox.is_empty());
        for number in (0..BATCH).step_by(2) {
            assert_eq!(usize::from(received(&first)), number);
            assert_eq!(usize::from(received(&second)), number + 1);
        }
    }

    #[test]
    fn a_datagram_that_cannot_be_sent_becomes_a_hint_and_the_rest_is_sent() {
        let (receiver, good) = peer();
        let bad: SocketAddr = "[2001:db8::1]:7946".parse().unwrap();
        for to in [vec![good, bad, good], vec![bad, good, good], vec![bad]] {
            let mut unreachable = Vec::new();
            let mut outbox = outbox(&to);
            let counters = TransportCounters::default();
            outbox.flush(&socket(), &mut unreachable, &counters);
            assert!(outbox.is_empty());
            assert_eq!((&unreachable[..], counters.read().datagrams_unsent), (&[bad][..], 1));
            to.iter().filter(|to| **to == good).for_each(|_| _ = received(&receiver));
        }
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn an_icmp_error_names_the_closed_port_and_costs_nobody_else_a_datagram() {
        let (receiver, good) = peer();
        let (closed, socket) = (closed_port(), socket());
        let mut unreachable = Vec::new();
        // The error occurs in the middle of a batch, at the start of one, and before a single datagram.
        for to in [vec![closed, good, closed], vec![good, closed], vec![good]] {
            outbox(&to).flush(&socket, &mut unreachable, &TransportCounters::default());
        }
        assert_eq!([received(&receiver), received(&receiver), received(&receiver)], [1, 0, 0]);
        assert!(unreachable.is_empty(), "{unreachable:?}");
        assert_eq!(socket.next_unreachable(), Some(closed));
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn a_run_that_meets_an_error_is_sent_as_single_datagrams() {
        let (receiver, good) = peer();
        let mut unreachable = Vec::new();
        outbox(&[closed_port(), good, good, good]).flush(&socket(), &mut unreachable, &TransportCounters::default());
        assert_eq!([(); 3].map(|()| received(&receiver)), [1, 2, 3]);
        assert_eq!(unreachable, []);
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn an_icmp_error_on_a_dual_stack_socket_names_plain_ipv4() {
        let Ok(socket) = Blocking::socket("[::]:0") else {
            eprintln!("skipped: this machine has no IPv6");
            return;
        };
        let closed = closed_port();
        outbox(&[closed]).flush(&socket, &mut Vec::new(), &TransportCounters::default());
        assert_eq!(socket.next_unreachable(), Some(closed));
        assert_eq!(socket.next_unreachable(), None);
    }
}
