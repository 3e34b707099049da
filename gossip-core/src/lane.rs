//! The two transport channels (*lanes*) that carry packets: datagrams and streams.

/// The transport channel for a packet. Both lanes may lose, duplicate and reorder packets.
///
/// A packet on the stream lane is called a *frame*. With encryption, a frame that arrives after a later frame from the
/// same member is dropped as a replay. A stream transport should therefore preserve order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Lane {
    /// For small, latency-sensitive packets. Each is one datagram of at most `transport.datagram_mtu` bytes.
    Datagram,
    /// For large packets that can tolerate delay. Each is one frame of at most `transport.stream` bytes. This lane is
    /// used only if `transport.stream` is above 0.
    Stream,
}
