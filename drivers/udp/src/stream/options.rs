//! Options of the stream lane.

use std::time::Duration;

use gossip_handle::clamp_timeout;

/// Timeouts and limits of a node's TCP connections. Start from the default and change fields as needed.
///
/// `transport.stream` in the node's configuration enables the stream lane and sets the maximum length of frames. To
/// disable a timeout, set it to `Duration::MAX`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StreamOptions {
    /// Maximum time to open a connection. After that, the node temporarily falls back to datagrams for that peer.
    /// Defaults to 3 s.
    pub dial_timeout: Duration,
    /// Maximum time for the other end to send its preamble. Defaults to 3 s.
    pub handshake_timeout: Duration,
    /// Maximum time from the first to the last byte of a received frame. Defaults to 10 s.
    pub frame_timeout: Duration,
    /// Maximum time for the other end to read a frame. After that, the connection is closed and its queue dropped, so
    /// that a peer that never reads neither holds memory nor delays others. Defaults to 10 s.
    pub write_timeout: Duration,
    /// Time without traffic in either direction after which a connection is closed. Defaults to 60 s.
    pub idle_timeout: Duration,
    /// Maximum number of accepted connections without a preamble. At the limit, the oldest is closed. Peers send the
    /// preamble first, so silent connections cannot keep them out. Defaults to 64.
    pub max_pending: usize,
    /// Maximum number of active inbound connections. At the limit, new ones are rejected. Defaults to 256.
    pub max_accepted: usize,
    /// Maximum number of outbound connections. At the limit, the node falls back to datagrams for other peers. Defaults
    /// to 256.
    pub max_dialed: usize,
    /// Maximum number of connections with one IP address, in either direction. At the limit, further ones are rejected.
    /// Defaults to 64, which allows for as many peers on one machine.
    pub max_per_host: usize,
    /// Maximum rate of reading from one IP address, in bytes per second, averaged over a second. Excess data waits in
    /// the network. Defaults to 32 MiB.
    pub bytes_per_second_per_host: u64,
    /// Maximum rate of reading from all addresses, in bytes per second. Defaults to 128 MiB.
    pub bytes_per_second: u64,
    /// Maximum number of bytes queued for one peer. At the limit, new frames are dropped. Defaults to 1 MiB.
    pub queue_bytes_per_peer: usize,
    /// Maximum number of bytes queued for all peers. At the limit, the newest frames of the longest queue are dropped.
    /// Defaults to 16 MiB.
    pub queue_bytes: usize,
}

impl StreamOptions {
    /// Returns the options with timeouts that can be added to an `Instant`.
    pub(super) fn clamped(self) -> Self {
        Self {
            dial_timeout: clamp_timeout(self.dial_timeout),
            handshake_timeout: clamp_timeout(self.handshake_timeout),
            frame_timeout: clamp_timeout(self.frame_timeout),
            write_timeout: clamp_timeout(self.write_timeout),
            idle_timeout: clamp_timeout(self.idle_timeout),
            ..self
        }
    }
}

impl Default for StreamOptions {
    fn default() -> Self {
        Self {
            dial_timeout: Duration::from_secs(3),
            handshake_timeout: Duration::from_secs(3),
            frame_timeout: Duration::from_secs(10),
            write_timeout: Duration::from_secs(10),
            idle_timeout: Duration::from_secs(60),
            max_pending: 64,
            max_accepted: 256,
            max_dialed: 256,
            max_per_host: 64,
            bytes_per_second_per_host: 32 << 20,
            bytes_per_second: 128 << 20,
            queue_bytes_per_peer: 1 << 20,
            queue_bytes: 16 << 20,
        }
    }
}
