//! A single connection: an exchange of preambles, followed by frames in both directions.
//!
//! One task waits for all of its events: capacity for a received frame, readability, writability, a frame to send, and
//! the next deadline. A stalled peer therefore only delays its own connection.

use std::cell::Cell;
use std::future::{Future, poll_fn};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use async_channel::{Sender, TrySendError};
use gossip_handle::frame::{Decoder, FrameError, HEADER_LEN, Item, Preamble};

use super::address_check::AddressCheck;
use super::lane::Lane;
use super::link::Link;
use super::links::{Links, Reservation};
use super::{End, Received};
use crate::runtime::{Runtime, Stream, Timer};

/// Maximum number of bytes of a frame that one system call reads. It covers a whole frame of the default size.
const CHUNK: usize = 64 << 10;

thread_local! {
    /// The read buffer of all connections on this thread. It grows to the size of the largest read.
    static BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// The receiving side of a connection, decoded into items.
pub(super) struct Incoming<S> {
    pub(super) stream: S,
    decoder: Decoder,
}

impl<S: Stream> Incoming<S> {
    pub(super) fn new(stream: S, max_frame: usize) -> Self {
        Self { stream, decoder: Decoder::new(max_frame) }
    }

    /// Waits for the other end's preamble.
    pub(super) fn poll_preamble(&mut self, cx: &mut Context<'_>) -> Poll<Result<Preamble, End>> {
        loop {
            match ready!(self.poll_read(cx))? {
                (_, Some(Item::Preamble(preamble))) => return Poll::Ready(Ok(preamble)),
                (_, Some(Item::Frame(_))) => return Poll::Ready(Err(End::Handshake)),
                (_, None) => (),
            }
        }
    }

    /// Waits for the frame after the preamble.
    pub(super) fn poll_frame(&mut self, cx: &mut Context<'_>) -> Poll<Result<Vec<u8>, End>> {
        loop {
            if let (_, Some(Item::Frame(packet))) = ready!(self.poll_read(cx))? {
                return Poll::Ready(Ok(packet));
            }
        }
    }

    /// Reads available bytes, up to the end of the current item and the next header. Returns their number, and the item
    /// if it is complete.
    fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<Result<(usize, Option<Item>), End>> {
        // A thread that is ending has no buffer.
        let mut buffer = BUFFER.try_with(Cell::take).unwrap_or_default();
        let read = self.poll_read_with(cx, &mut buffer);
        _ = BUFFER.try_with(|kept| kept.set(buffer));
        read
    }

    fn poll_read_with(
        &mut self,
        cx: &mut Context<'_>,
        buffer: &mut Vec<u8>,
    ) -> Poll<Result<(usize, Option<Item>), End>> {
        if self.decoder.wanted() == 0 {
            // The header that came with the previous item was invalid, and the decoder repeats its error.
            self.decoder.take(&mut [].as_slice())?;
        }

        // Asking for the next header saves the system call that would read it, or that would find the socket empty.
        let ahead = if self.decoder.is_inside() { HEADER_LEN } else { 0 };
        let wanted = self.decoder.wanted().min(CHUNK) + ahead;
        if buffer.len() < wanted {
            *buffer = vec![0; wanted.next_power_of_two().min(CHUNK + HEADER_LEN)];
        }
        let len = ready!(self.stream.poll_read(cx, &mut buffer[..wanted]))?;
        if len == 0 {
            return Poll::Ready(Err(End::Closed));
        }

        let mut bytes = &buffer[..len];
        let item = self.decoder.take(&mut bytes)?;
        // A header cannot complete another item. If it is invalid, the next call reports that.
        _ = self.decoder.take(&mut bytes);
        Poll::Ready(Ok((len, item)))
    }
}

/// An established connection.
pub(super) struct Connection<S, T> {
    incoming: Incoming<S>,
    timer: T,
    /// The time to which the timer is set.
    armed: Option<Instant>,
    links: Arc<Links>,
    peer: SocketAddr,
    link: Arc<Link>,
    inbound: Sender<Received>,
    /// Delivers a received frame to the node once its queue has capacity. Reading is paused until then.
    received: Option<Delivery>,
    /// The bytes to write, and the number already written.
    outgoing: (Vec<u8>, usize),
    /// Deadline for the other end's preamble. None once it has arrived.
    preamble_deadline: Option<Instant>,
    /// Deadline for completing a partially received frame.
    reading: Option<Instant>,
    /// Deadline for completing the current write.
    writing: Option<Instant>,
    /// Reading is paused until this time because of the rate limit.
    throttled: Option<Instant>,
    active: Instant,
    source: Option<AddressCheck>,
}

/// Completes when the node has accepted the frame, or with false if the node is gone.
type Delivery = Pin<Box<dyn Future<Output = bool> + Send>>;

impl<S: Stream, T: Timer> Connection<S, T> {
    /// Sets up a connection. `preamble_deadline` is the deadline for the peer's preamble, or `None` if it has already arrived.
    pub(super) fn new<R: Runtime>(
        incoming: Incoming<S>,
        timer: T,
        lane: &Lane<R>,
        reservation: &Reservation,
        preamble_deadline: Option<Duration>,
    ) -> Self {
        let now = Instant::now();
        let reading = incoming.decoder.is_inside().then(|| now + lane.links.options.frame_timeout);
        Self {
            incoming,
            timer,
            armed: None,
            links: Arc::clone(&lane.links),
            peer: reservation.peer,
            link: Arc::clone(&reservation.link),
            inbound: lane.inbound.clone(),
            received: None,
            outgoing: (lane.preamble.encode().to_vec(), 0),
            preamble_deadline: preamble_deadline.map(|limit| now + limit),
            reading,
            writing: Some(now + lane.links.options.write_timeout),
            throttled: None,
            active: now,
            source: None,
        }
    }

    /// Makes the connection close if the machine loses this local address.
    pub(super) fn ending_with(self, source: SocketAddr) -> Self {
        Self { source: Some(AddressCheck::new(source)), ..self }
    }

    /// Carries frames until the connection ends. Returns the reason.
    pub(super) async fn run(mut self) -> End {
        loop {
            match poll_fn(|cx| self.poll_step(cx)).await {
                Ok(()) if self.link.is_refused() => return End::Garbage,
                Ok(()) => (),
                // The other end closed the connection before it sent a preamble.
                Err(End::Closed) if self.preamble_deadline.is_some() => return End::Handshake,
                // It is not a failure if the peer closes a connection that has been idle for a long time.
                Err(End::Closed) if self.active.elapsed() > self.links.options.idle_timeout / 2 => return End::Idle,
                Err(end) => return end,
            }
        }
    }

    /// Handles everything that is ready, once. Pending if nothing is.
    fn poll_step(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), End>> {
        if self.outgoing.0.is_empty()
            && let Some(frame) = self.link.pop()
        {
            self.outgoing = (frame, 0);
            self.writing = Some(Instant::now() + self.links.options.write_timeout);
        }
        let mut acted = self.link.poll_changed(cx).is_ready();
        if let Some(handover) = &mut self.received
            && let Poll::Ready(taken) = handover.as_mut().poll(cx)
        {
            // The frame is only rejected if the node has stopped.
            if !taken {
                return Poll::Ready(Err(End::Closed));
            }
            self.received = None;
            self.restart_reading();
            acted = true;
        }
        if self.reads()
            && let Poll::Ready(read) = self.incoming.poll_read(cx)
        {
            let (len, item) = read?;
            self.take(len, item)?;
            acted = true;
        }
        if !self.outgoing.0.is_empty()
            && let Poll::Ready(written) = self.incoming.stream.poll_write(cx, &self.outgoing.0[self.outgoing.1..])
        {
            self.wrote(written?);
            acted = true;
        }
        if acted {
            return Poll::Ready(Ok(()));
        }
        let deadline = self.deadline();
        // The timer may fire early, in which case the remaining time is recomputed.
        if self.armed.is_none_or(|armed| deadline < armed) {
            self.timer.reset(deadline);
            self.armed = Some(deadline);
        }
        ready!(self.timer.poll_due(cx));
        self.armed = None;
        Poll::Ready(self.expire())
    }

    /// Handles `len` bytes that were read, and the item that they completed.
    fn take(&mut self, len: usize, item: Option<Item>) -> Result<(), End> {
        let now = Instant::now();
        self.active = now;
        if let Some(source) = &mut self.source {
            source.heard();
        }
        match item {
            Some(Item::Preamble(_)) => self.preamble_deadline = None,
            Some(Item::Frame(packet)) => {
                self.reading = None;
                self.deliver(packet)?;
            }
            None => (),
        }
        if self.incoming.decoder.is_inside() {
            self.reading.get_or_insert(now + self.links.options.frame_timeout);
        }
        let wait = self.links.throttle(self.host(), len);
        if wait > Duration::ZERO {
            self.throttled = Some(now + wait);
        }
        Ok(())
    }

    /// Passes a frame to the node, either now or as soon as its queue has capacity.
    fn deliver(&mut self, packet: Vec<u8>) -> Result<(), End> {
        let frame = Received::Frame { from: self.peer, packet, link: Arc::clone(&self.link) };
        match self.inbound.try_send(frame) {
            Ok(()) => Ok(()),
            Err(TrySendError::Closed(_)) => Err(End::Closed),
            Err(TrySendError::Full(frame)) => {
                let inbound = self.inbound.clone();
                self.received = Some(Box::pin(async move { inbound.send(frame).await.is_ok() }));
                Ok(())
            }
        }
    }

    /// Records that `len` bytes were written.
    fn wrote(&mut self, len: usize) {
        self.outgoing.1 += len;
        self.active = Instant::now();
        if let Some(source) = &mut self.source {
            source.wrote(self.active);
        }
        if self.outgoing.1 == self.outgoing.0.len() {
            (self.outgoing, self.writing) = ((Vec::new(), 0), None);
        }
    }

    fn reads(&self) -> bool {
        self.received.is_none() && self.throttled.is_none()
    }

    /// Restarts the frame timeout, because the peer is not responsible for a pause in reading.
    fn restart_reading(&mut self) {
        if let Some(reading) = &mut self.reading {
            *reading = Instant::now() + self.links.options.frame_timeout;
        }
    }

    fn deadline(&self) -> Instant {
        // Received data has no deadline while reading is paused.
        let reads = self.reads();
        let reading = self.reading.filter(|_| reads);
        let check = self.source.as_ref().and_then(AddressCheck::deadline);
        let all = [self.preamble_deadline.filter(|_| reads), reading, self.writing, self.throttled, check];
        all.into_iter().flatten().fold(self.active + self.links.options.idle_timeout, Instant::min)
    }

    /// Handles an expired deadline.
    fn expire(&mut self) -> Result<(), End> {
        let now = Instant::now();
        let due = |deadline: Option<Instant>| deadline.is_some_and(|deadline| deadline <= now);
        if due(self.throttled) {
            self.throttled = None;
            self.restart_reading();
            return Ok(());
        }
        let reads = self.reads();
        if self.source.as_mut().is_some_and(|source| source.is_lost(now)) {
            Err(End::Closed)
        } else if due(self.writing) {
            Err(End::NotReading)
        } else if reads && due(self.preamble_deadline) {
            Err(End::Handshake)
        } else if reads && due(self.reading) {
            Err(End::FrameTimeout)
        } else if self.active + self.links.options.idle_timeout <= now {
            Err(End::Idle)
        } else {
            Ok(())
        }
    }

    fn host(&self) -> IpAddr {
        self.peer.ip()
    }
}

impl From<io::Error> for End {
    fn from(_: io::Error) -> Self {
        Self::Closed
    }
}

impl From<FrameError> for End {
    fn from(error: FrameError) -> Self {
        match error {
            FrameError::Length(_) => Self::FrameLength,
            _ => Self::Handshake,
        }
    }
}
