//! The stream lane: an ordered, reliable stream of frames from each node to each other node, over the same network.
//!
//! A lost segment costs bytes of the uplink and a round trip, doubled with each further loss, but never the frame. A
//! partition, the end of a process or a long stall breaks the stream. Its frames are lost then, and the sender learns
//! that the stream failed. There is no congestion control: a stream sends as fast as its uplink allows, but fills only a
//! part of the uplink's queue, to leave room for datagrams.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use gossip_core::{Instant, Lane};

use super::network::Leg;
use super::obstacles::node_of;
use super::stage::{Due, Input, Stage};
use crate::random::{Random, Stream};
use crate::trace::{Observation, Parts};

/// The payload of a TCP segment on an Ethernet path.
const SEGMENT: usize = 1400;
/// Number of bytes of a frame handed to the uplink at once.
const PIECE: usize = 16 * SEGMENT;
/// Number of bytes in the uplink's queue above which a stream waits.
const WINDOW: u64 = 32_000;
/// Number of losses of one segment that break the stream.
const TRIES: u32 = 10;
/// Time without an acknowledgement that breaks the stream, as the adapters set it on Linux.
const ACK_TIMEOUT: Duration = Duration::from_secs(5);
/// Further frames for a peer are dropped if both this many frames and this many bytes are queued.
const MAX_FRAMES: usize = 64;
const MAX_BYTES: usize = 1 << 20;
/// Time after which a sender gives up a connection without an answer.
const DIAL_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(super) struct Streams {
    random: Random,
    /// By sender and receiver. Looked up only.
    open: HashMap<(usize, usize), Connection>,
}

#[derive(Debug, Default)]
struct Connection {
    frames: VecDeque<Frame>,
    /// Earliest arrival of the next frame: after the handshake, and after the previous frame.
    last: Instant,
}

#[derive(Debug)]
struct Frame {
    bytes: Vec<u8>,
    sent: usize,
    arrives: Instant,
}

impl Streams {
    pub(super) fn new(seed: u64) -> Self {
        Self { random: Random::new(seed, Stream::Frames), open: HashMap::new() }
    }
}

impl Stage {
    /// Queues a frame on the stream between two nodes. Opens the stream if necessary.
    pub(super) fn send_frame(&mut self, from: usize, address: u64, frame: &[u8]) {
        let to = node_of(address);
        if !self.network.can_dial(from, to) {
            self.break_stream(from, to, DIAL_TIMEOUT);
            return;
        }
        if self.network.obstacles.resets(from, to) {
            let round_trip = self.network.sample_latency(from, to) * 2;
            self.queue.push(self.now + round_trip, 1, Due::At(from, Input::NoStream { to: address }));
            return;
        }
        if !self.network.obstacles.connect(self.now, from, address) {
            self.queue.push(self.now + DIAL_TIMEOUT, 1, Due::At(from, Input::NoStream { to: address }));
            return;
        }
        let round_trip = self.network.sample_latency(from, to) * 2;
        let opened = Connection { frames: VecDeque::new(), last: self.now + round_trip };
        let connection = self.streams.open.entry((from, to)).or_insert(opened);
        let is_idle = connection.frames.is_empty();
        let queued_bytes = || connection.frames.iter().map(|frame| frame.bytes.len()).sum::<usize>();
        if connection.frames.len() < MAX_FRAMES || queued_bytes() < MAX_BYTES {
            connection.frames.push_back(Frame { bytes: frame.to_vec(), sent: 0, arrives: self.now });
        }
        if is_idle {
            self.pump(from, to);
        }
    }

    /// Sends queued frames, as far as the uplink takes them.
    pub(super) fn pump(&mut self, from: usize, to: usize) {
        while let Some(connection) = self.streams.open.get_mut(&(from, to)) {
            let Some(frame) = connection.frames.front_mut() else { return };
            let thin = self.network.thin.as_ref().filter(|thin| thin.pipe(from, to).is_some());
            let thin_wait = thin.and_then(|thin| thin.stream_wait(self.now, from, to));
            // Randomise the wait, so that any of the competing streams may get the free capacity.
            let thin_wait = thin_wait.map(|wait| self.streams.random.between(wait, wait * 9 / 8));
            if let Some(wait) = self.network.uplink_wait(self.now, from, WINDOW).max(thin_wait) {
                self.queue.push(self.now + wait, 1, Due::At(from, Input::Pump { to }));
                return;
            }
            let piece = if thin.is_some() { SEGMENT } else { PIECE };
            let piece = piece.min(frame.bytes.len() - frame.sent);
            let round_trip = self.network.sample_latency(from, to) * 2;
            let delay_after = |losses: u32| round_trip * ((1 << losses) - 1);
            let (mut resent, mut delay) = (0, Duration::ZERO);
            for _ in 0..piece.div_ceil(SEGMENT) {
                let repeats = (1..TRIES).map(|losses| self.now + delay_after(losses));
                let losses = self.network.segment_losses(self.now, repeats, (from, to), &mut self.streams.random);
                if losses == TRIES {
                    self.break_stream(from, to, DIAL_TIMEOUT);
                    return;
                }
                if delay_after(losses) > ACK_TIMEOUT {
                    self.time_out_stream(from, to, round_trip);
                    return;
                }
                resent += losses as usize * SEGMENT.min(piece);
                delay = delay.max(delay_after(losses));
            }
            let departs = self.network.stream_out(self.now, (from, to), piece + resent);
            frame.arrives = frame.arrives.max(departs + round_trip / 2 + delay);
            frame.sent += piece;
            if frame.sent == frame.bytes.len() {
                connection.last = connection.last.max(frame.arrives);
                let (at, bytes) = (connection.last, std::mem::take(&mut frame.bytes));
                connection.frames.pop_front();
                let leg = Leg::Leaves(Duration::ZERO);
                let address = |node, peer| self.network.obstacles.stream_address(node, peer);
                let packet =
                    Input::Packet { from: address(from, to), to: address(to, from), bytes, leg, lane: Lane::Stream };
                self.queue.push(at, 1, Due::At(to, packet));
            }
            if resent > 0 {
                self.observe(&Observation::Sent { node: from, bytes: resent, of: Parts::default() });
            }
        }
    }

    /// Breaks a stream that gets no acknowledgement. Later frames wait for the timeout and for the next handshake.
    fn time_out_stream(&mut self, from: usize, to: usize, round_trip: Duration) {
        self.break_stream(from, to, ACK_TIMEOUT);
        let next = Connection { frames: VecDeque::new(), last: self.now + ACK_TIMEOUT + round_trip };
        self.streams.open.insert((from, to), next);
    }

    /// Drops everything queued on a stream. The sender learns of it after this delay.
    pub(super) fn break_stream(&mut self, from: usize, to: usize, after: Duration) {
        self.streams.open.remove(&(from, to));
        let to = self.network.obstacles.stream_address(to, from);
        self.queue.push(self.now + after, 1, Due::At(from, Input::NoStream { to }));
    }

    /// Closes all streams of a node whose process has ended.
    pub(super) fn close_streams(&mut self, node: usize) {
        self.streams.open.retain(|(from, to), _| *from != node && *to != node);
        self.network.obstacles.hang_up(node);
    }
}
