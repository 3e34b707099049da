//! The substreams between peers: their negotiation and their frames.

use std::array;
use std::convert::Infallible;
use std::future::{Ready, ready};
use std::iter::Flatten;

use asynchronous_codec::{Bytes, Framed, FramedRead};
use gossip_core::Lane;
use libp2p_core::upgrade::{InboundUpgrade, OutboundUpgrade, UpgradeInfo};
use libp2p_swarm::{Stream, StreamProtocol};
use unsigned_varint::codec::UviBytes;

/// Maximum packet length in the datagram lane: the limit of UDP, since members may have different settings.
const MAX_DATAGRAM: usize = 65_507;
/// Number of bytes passed to a connection at a time. Packets still queued can be replaced by newer ones.
const WRITE_BUFFER: usize = 8 << 10;

pub(crate) type Inbound = FramedRead<Stream, UviBytes>;
pub(crate) type Substream = Framed<Stream, UviBytes<Bytes>>;

/// The purpose of a substream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(unreachable_pub, reason = "part of the interface of the handler")]
#[non_exhaustive]
pub enum Purpose {
    Packets(Lane),
    /// A request to close the connection.
    Close,
    /// A liveness check. No peer supports this protocol.
    Check,
}

/// A protocol and the name under which its substreams are negotiated.
#[derive(Clone, Debug)]
#[allow(unreachable_pub, reason = "part of the interface of the handler")]
pub struct Named {
    pub(crate) purpose: Purpose,
    name: StreamProtocol,
    max_packet: usize,
}

/// The protocols offered to a peer, or the single one requested from it.
#[derive(Clone, Debug)]
#[allow(unreachable_pub, reason = "part of the interface of the handler")]
pub struct Protocols([Option<Named>; 4]);

impl Protocols {
    /// All protocols of a node with frames of at most `stream` bytes, or without a stream lane if that is none.
    pub(crate) fn new(protocol: &StreamProtocol, stream: Option<usize>) -> Self {
        let named = |purpose, suffix, max_packet| {
            let name = StreamProtocol::try_from_owned(format!("{protocol}/{suffix}"));
            Named { purpose, name: name.expect("it begins with a slash, as the protocol does"), max_packet }
        };
        let stream = stream.map(|max_frame| named(Purpose::Packets(Lane::Stream), "stream", max_frame));
        let datagram = named(Purpose::Packets(Lane::Datagram), "datagram", MAX_DATAGRAM);
        Self([Some(datagram), stream, Some(named(Purpose::Close, "close", 1)), Some(named(Purpose::Check, "check", 1))])
    }

    pub(crate) fn offered(&self) -> Self {
        self.filter(|purpose| purpose != Purpose::Check)
    }

    pub(crate) fn only(&self, wanted: Purpose) -> Self {
        self.filter(|purpose| purpose == wanted)
    }

    fn filter(&self, keeps: impl Fn(Purpose) -> bool) -> Self {
        Self(self.0.each_ref().map(|named| named.as_ref().filter(|named| keeps(named.purpose)).cloned()))
    }
}

impl Named {
    /// Returns a reader of frames. It checks the length of a frame before it allocates memory.
    pub(crate) fn reader(&self, mut stream: Stream) -> Inbound {
        stream.ignore_for_keep_alive();
        FramedRead::new(stream, self.frames())
    }

    pub(crate) fn duplex(&self, mut stream: Stream) -> Substream {
        stream.ignore_for_keep_alive();
        let mut duplex = Framed::new(stream, self.frames());
        duplex.set_send_high_water_mark(WRITE_BUFFER);
        duplex
    }

    fn frames<T>(&self) -> UviBytes<T> {
        let mut frames = UviBytes::default();
        frames.set_max_len(self.max_packet);
        frames
    }
}

impl AsRef<str> for Named {
    fn as_ref(&self) -> &str {
        self.name.as_ref()
    }
}

impl UpgradeInfo for Protocols {
    type Info = Named;
    type InfoIter = Flatten<array::IntoIter<Option<Named>, 4>>;

    fn protocol_info(&self) -> Self::InfoIter {
        self.0.clone().into_iter().flatten()
    }
}

impl InboundUpgrade<Stream> for Protocols {
    type Output = (Stream, Named);
    type Error = Infallible;
    type Future = Ready<Result<Self::Output, Infallible>>;

    fn upgrade_inbound(self, stream: Stream, named: Named) -> Self::Future {
        ready(Ok((stream, named)))
    }
}

impl OutboundUpgrade<Stream> for Protocols {
    type Output = (Stream, Named);
    type Error = Infallible;
    type Future = Ready<Result<Self::Output, Infallible>>;

    fn upgrade_outbound(self, stream: Stream, named: Named) -> Self::Future {
        ready(Ok((stream, named)))
    }
}
