//! One connection, with an inbound and an outbound substream for each lane. They are opened on demand and stay open.

mod closing;
mod liveness;
mod request;
mod sender;
mod sharing;

use std::convert::Infallible;
use std::io::ErrorKind;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use asynchronous_codec::BytesMut;
use futures_core::Stream;
use gossip_core::{Lane, NodeId};
use gossip_handle::Alarm;
use gossip_handle::TransportCounters;
use libp2p_swarm::handler::{
    ConnectionEvent, DialUpgradeError, FullyNegotiatedInbound, FullyNegotiatedOutbound, StreamUpgradeError,
};
use libp2p_swarm::{ConnectionHandler, ConnectionHandlerEvent, ConnectionId, SubstreamProtocol};

pub(crate) use self::closing::Verdict;
use self::closing::{Initiator, Progress, Responder};
use self::liveness::Liveness;
use self::request::{Failure, Request};
use self::sender::{Sender, SenderEvent};
pub(crate) use self::sharing::Dialler;
use self::sharing::Sharing;
use crate::admission::Admission;
use crate::outbox::Outbox;
use crate::peer::Libp2pPeer;
use crate::protocol::{Inbound, Protocols, Purpose, Substream};

const LANES: [Lane; 2] = [Lane::Datagram, Lane::Stream];
/// Maximum number of times that a denied connection reports instead of running. A swarm buffers far fewer reports and
/// closes the connection before it reads any, so this limit only matters if the behaviour has been dropped.
const MAX_DENIAL_REPORTS: u16 = 1024;

/// Messages from the behaviour to a connection.
#[derive(Debug)]
#[allow(unreachable_pub, reason = "part of the interface of the handler")]
#[non_exhaustive]
pub enum Command {
    /// Send these packets, until the outbox is assigned to another connection.
    Send(Arc<Outbox>),
    /// Prepare to close, and report a verdict.
    Close,
    /// Whether the application has protected the peer.
    Protect(bool),
    /// Test the connection, and report whether it works.
    Check,
}

/// Messages from a connection to the behaviour.
#[derive(Debug)]
#[allow(unreachable_pub, reason = "part of the interface of the handler")]
pub enum ToBehaviour {
    /// A received packet.
    Received(Received),
    /// The peer refused a substream of this lane. `unsupported` means that it does not speak the protocol.
    Refused { peer: Libp2pPeer, lane: Lane, unsupported: bool },
    /// The result of [`Command::Close`].
    Verdict(Verdict),
    /// The peer is about to close the connection.
    Closing,
    /// The connection was denied, and is waiting to be closed.
    Denied,
    /// The other end has responded to a check.
    Alive,
    /// The other end has vanished.
    Dead,
}

/// A packet and its authenticated sender.
#[derive(Debug)]
#[allow(unreachable_pub, reason = "part of the interface of the handler")]
pub struct Received {
    pub(crate) from: Libp2pPeer,
    pub(crate) id: NodeId,
    pub(crate) lane: Lane,
    pub(crate) packet: BytesMut,
}

/// The settings of all connections.
pub(crate) struct Settings {
    pub(crate) protocols: Protocols,
    pub(crate) counters: Arc<TransportCounters>,
    pub(crate) admission: Admission,
    pub(crate) idle_timeout: Duration,
    /// The time within which a working connection delivers a reply.
    pub(crate) reply_timeout: Duration,
}

impl Settings {
    /// Returns whether to accept a substream or a packet from a peer, and counts a refusal.
    pub(crate) fn admits(&self, peer: &Libp2pPeer) -> bool {
        let is_admitted = self.admission.admits(peer);
        if !is_admitted {
            self.counters.refused_stranger.count();
        }
        is_admitted
    }
}

#[allow(unreachable_pub, reason = "part of the interface of the behaviour")]
pub struct Handler {
    connection: ConnectionId,
    peer: Libp2pPeer,
    id: NodeId,
    settings: Arc<Settings>,
    /// If there are several connections to the same peer, only one has the outbox.
    outbox: Option<Arc<Outbox>>,
    inbound: [Option<Inbound>; 2],
    senders: [Sender; 2],
    /// Time of the last packet sent or received.
    used: Option<Instant>,
    idle: Alarm,
    liveness: Liveness,
    sharing: Sharing,
    initiator: Initiator,
    responder: Option<Responder>,
    /// Number of [`ToBehaviour::Denied`] reports that remain. Zero unless the connection was denied.
    denial_reports: u16,
}

type Event = ConnectionHandlerEvent<Protocols, Purpose, ToBehaviour>;

impl Handler {
    /// `wanted` means that packets are waiting for this connection.
    pub(crate) fn new(
        connection: ConnectionId,
        peer: Libp2pPeer,
        settings: Arc<Settings>,
        dialler: Dialler,
        is_protected: bool,
        wanted: bool,
    ) -> Self {
        Self {
            connection,
            peer,
            id: peer.node_id(),
            outbox: None,
            inbound: Default::default(),
            senders: Default::default(),
            used: wanted.then(Instant::now),
            idle: Alarm::after(settings.idle_timeout),
            settings,
            liveness: Liveness::default(),
            sharing: Sharing::new(dialler, is_protected),
            initiator: Initiator::default(),
            responder: None,
            denial_reports: 0,
        }
    }

    /// Keeps the connection from negotiating any substream until the behaviour has closed it.
    ///
    /// The peer would otherwise send its queued packets and lose them, instead of keeping them for its next dial. A
    /// connection does no I/O while its handler has events, and it waits when the swarm's event buffer is full.
    pub(crate) fn deny(&mut self) {
        self.denial_reports = MAX_DENIAL_REPORTS;
    }

    fn poll_send(&mut self, lane: Lane, cx: &mut Context<'_>) -> Poll<Event> {
        let outbox = self.outbox.as_deref();
        let sender = &mut self.senders[lane as usize];
        match outbox.filter(|outbox| !outbox.is_empty(lane)) {
            Some(outbox) if !self.settings.admission.admits(&self.peer) => {
                outbox.discard(lane, &self.settings.counters);
            }
            Some(_) => {
                let now = Instant::now();
                self.liveness.handle_sent(now, self.settings.reply_timeout);
                if sender.is_open() {
                    self.used = Some(now);
                }
            }
            None => {}
        }

        let stops = self.initiator.stops_sending() || self.responder.as_ref().is_some_and(Responder::stops_sending);
        let report = match ready!(sender.poll(outbox, lane, stops, cx)) {
            SenderEvent::NeedsSubstream => return Poll::Ready(self.open(Purpose::Packets(lane))),
            SenderEvent::Refused { unsupported } => {
                Poll::Ready(ToBehaviour::Refused { peer: self.peer, lane, unsupported })
            }
            // The next packet opens a new substream.
            SenderEvent::Broken => Poll::Pending,
        };
        if let Some(outbox) = outbox {
            outbox.discard(lane, &self.settings.counters);
        }
        report.map(Event::NotifyBehaviour)
    }

    fn poll_receive(&mut self, lane: Lane, cx: &mut Context<'_>) -> Poll<Event> {
        let Some(substream) = &mut self.inbound[lane as usize] else { return Poll::Pending };
        match ready!(Pin::new(substream).poll_next(cx)) {
            Some(Ok(packet)) if self.settings.admits(&self.peer) => {
                self.used = Some(Instant::now());
                self.liveness.handle_received();
                self.sharing.has_received = true;
                let received = Received { from: self.peer, id: self.id, lane, packet };
                return Poll::Ready(ConnectionHandlerEvent::NotifyBehaviour(ToBehaviour::Received(received)));
            }
            // The length was too large or not a valid number.
            Some(Err(error)) if matches!(error.kind(), ErrorKind::PermissionDenied | ErrorKind::Other) => {
                self.settings.counters.closed_frame_length.count();
            }
            Some(_) | None => {}
        }
        self.inbound[lane as usize] = None;
        Poll::Pending
    }

    /// Wakes the connection after its idle timeout, so that the swarm asks whether to keep it.
    fn poll_idle(&mut self, cx: &mut Context<'_>) {
        while Pin::new(&mut self.idle).poll(cx).is_ready() {
            let left =
                self.used.map_or(Duration::ZERO, |used| self.settings.idle_timeout.saturating_sub(used.elapsed()));
            if left.is_zero() {
                return;
            }
            self.idle = Alarm::after(left);
        }
    }

    /// Advances the closing handshake by one step. The senders must be polled after each step.
    fn poll_closing(&mut self, cx: &mut Context<'_>) -> Poll<Option<ToBehaviour>> {
        let is_drained = self.senders.iter().all(Sender::is_closed);
        if let Poll::Ready(verdict) =
            self.initiator.poll_step(&self.sharing, is_drained, self.settings.reply_timeout, cx)
        {
            return Poll::Ready(verdict.map(ToBehaviour::Verdict));
        }
        let Some(responder) = &mut self.responder else { return Poll::Pending };
        match ready!(responder.poll_step(&self.sharing, is_drained, cx)) {
            Progress::Agreed => return Poll::Ready(Some(ToBehaviour::Closing)),
            Progress::Ended => self.responder = None,
            Progress::Continues => {}
        }
        Poll::Ready(None)
    }

    fn request(&mut self, purpose: Purpose) -> Option<&mut Request> {
        match purpose {
            Purpose::Close => self.initiator.request(),
            Purpose::Check => self.liveness.request.as_mut(),
            Purpose::Packets(_) => None,
        }
    }

    fn open(&self, purpose: Purpose) -> Event {
        let protocol = SubstreamProtocol::new(self.settings.protocols.only(purpose), purpose);
        let protocol = match purpose {
            Purpose::Packets(_) => protocol,
            Purpose::Close => protocol.with_timeout(self.settings.reply_timeout),
            // A failed check closes the connection for other behaviours too.
            Purpose::Check => protocol.with_timeout(self.settings.reply_timeout * 2),
        };
        Event::OutboundSubstreamRequest { protocol }
    }

    fn handle_negotiated(&mut self, purpose: Purpose, result: Result<Substream, StreamUpgradeError<Infallible>>) {
        let timeout = self.settings.reply_timeout;
        if let Purpose::Packets(lane) = purpose {
            self.senders[lane as usize].handle_negotiated(result);
        } else if let Some(request) = self.request(purpose) {
            let failure = |error| match error {
                StreamUpgradeError::Timeout => Failure::TimedOut,
                _ => Failure::Refused,
            };
            request.handle_negotiated(result.map_err(failure), timeout);
        }
    }
}

impl ConnectionHandler for Handler {
    type FromBehaviour = Command;
    type ToBehaviour = ToBehaviour;
    type InboundProtocol = Protocols;
    type OutboundProtocol = Protocols;
    type InboundOpenInfo = ();
    type OutboundOpenInfo = Purpose;

    fn listen_protocol(&self) -> SubstreamProtocol<Protocols> {
        SubstreamProtocol::new(self.settings.protocols.offered(), ())
    }

    fn connection_keep_alive(&self) -> bool {
        self.sharing.handle_keep_alive_call();
        self.used.is_some_and(|used| used.elapsed() < self.settings.idle_timeout)
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Event> {
        if self.denial_reports > 0 {
            self.denial_reports -= 1;
            return Poll::Ready(Event::NotifyBehaviour(ToBehaviour::Denied));
        }

        self.outbox.take_if(|outbox| !outbox.register(self.connection, cx.waker()));
        loop {
            // Outgoing packets go before received ones, and the datagram lane goes before the stream lane.
            for lane in LANES {
                if let Poll::Ready(event) = self.poll_send(lane, cx) {
                    return Poll::Ready(event);
                }
            }
            for lane in LANES {
                if let Poll::Ready(event) = self.poll_receive(lane, cx) {
                    return Poll::Ready(event);
                }
            }
            match self.poll_closing(cx) {
                Poll::Ready(Some(event)) => return Poll::Ready(Event::NotifyBehaviour(event)),
                Poll::Ready(None) => {}
                Poll::Pending => break,
            }
        }
        for purpose in [Purpose::Close, Purpose::Check] {
            if self.request(purpose).is_some_and(Request::take_unsent) {
                return Poll::Ready(self.open(purpose));
            }
        }
        self.poll_idle(cx);
        let is_alive = ready!(self.liveness.poll_is_alive(cx));
        Poll::Ready(Event::NotifyBehaviour(if is_alive { ToBehaviour::Alive } else { ToBehaviour::Dead }))
    }

    fn on_behaviour_event(&mut self, command: Command) {
        match command {
            Command::Send(outbox) => self.outbox = Some(outbox),
            Command::Close => self.initiator.start(&self.sharing),
            Command::Protect(is_protected) => self.sharing.is_protected = is_protected,
            Command::Check => self.liveness.check(Instant::now()),
        }
    }

    fn on_connection_event(&mut self, event: ConnectionEvent<'_, Protocols, Protocols, (), Purpose>) {
        match event {
            // Each protocol has a single substream. A new one replaces the old one.
            ConnectionEvent::FullyNegotiatedInbound(FullyNegotiatedInbound { protocol: (stream, named), .. }) => {
                if let Purpose::Packets(lane) = named.purpose {
                    self.inbound[lane as usize] = self.settings.admits(&self.peer).then(|| named.reader(stream));
                } else {
                    // Any peer gets a reply, which can protect the other protocols on its connection.
                    let timeout = self.settings.reply_timeout;
                    self.responder = Some(Responder::new(named.duplex(stream), &self.sharing, timeout));
                }
            }
            ConnectionEvent::FullyNegotiatedOutbound(FullyNegotiatedOutbound { protocol: (stream, named), info }) => {
                self.handle_negotiated(info, Ok(named.duplex(stream)));
            }
            ConnectionEvent::DialUpgradeError(DialUpgradeError { info, error }) => {
                self.handle_negotiated(info, Err(error));
            }
            _ => {}
        }
    }
}
