//! Counters of an adapter: connections, and data lost on the way to or from a socket.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

macro_rules! counters {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// Counters of an adapter since its node was started. All except `connections` only grow.
        #[derive(Clone, Debug, Default, PartialEq, Eq)]
        #[non_exhaustive]
        pub struct TransportStats {
            $($(#[$doc])* pub $name: u64,)*
        }

        /// The counters of [`TransportStats`], updated by all tasks of an adapter. See [`crate::Driver::transport`].
        #[derive(Debug, Default)]
        #[allow(missing_docs, reason = "as in `TransportStats`")]
        pub struct TransportCounters {
            $(pub $name: Counter,)*
        }

        impl TransportCounters {
            /// Returns the current values.
            pub fn read(&self) -> TransportStats {
                TransportStats { $($name: self.$name.0.load(Relaxed),)* }
            }
        }
    };
}

counters! {
    /// Datagrams that the system refused to send.
    datagrams_unsent,
    /// Errors while reading from the socket.
    receive_errors,
    /// Connections open now, including those without a preamble yet.
    connections,
    /// Connections accepted.
    accepted,
    /// Connections that this node opened.
    dialed,
    /// Connections that this node could not open, or not in time.
    dial_failed,
    /// Connections closed because the other end sent no valid preamble in time.
    handshake_failed,
    /// Connections closed while waiting for the preamble, because too many newer ones were waiting, too.
    closed_pending,
    /// Connections refused because the maximum number was open.
    refused_full,
    /// Connections refused because the maximum number was open to the same IP address.
    refused_host,
    /// Connections refused because no live member is known at the address.
    refused_stranger,
    /// Connections that the system could not accept, usually because of too many open files.
    accept_errors,
    /// Connections closed because the length of a frame was outside the allowed range.
    closed_frame_length,
    /// Connections closed because a frame did not arrive completely in time.
    closed_frame_timeout,
    /// Connections closed because they carried something that is no packet of this cluster.
    closed_garbage,
    /// Connections closed because the other end did not read.
    closed_not_reading,
    /// Connections closed because they were idle for too long.
    closed_idle,
    /// Number of times that reading paused because one peer, or all together, exceeded the permitted rate.
    throttled,
    /// Packets dropped because their sender was not the peer of the connection.
    wrong_sender,
    /// Datagrams dropped because too many were queued for the same peer.
    datagrams_unqueued,
    /// Frames dropped because too many were queued for the same peer, or for all.
    frames_unqueued,
    /// Frames still queued when their connection ended.
    frames_unsent,
}

/// A counter that many tasks update.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    /// Adds one.
    pub fn count(&self) {
        self.add(1);
    }

    /// Adds `number`.
    pub fn add(&self, number: u64) {
        self.0.fetch_add(number, Relaxed);
    }

    /// Subtracts one. Only for values that can go down, such as open connections.
    pub fn take(&self) {
        self.0.fetch_sub(1, Relaxed);
    }

    /// Returns the current value.
    pub fn now(&self) -> u64 {
        self.0.load(Relaxed)
    }
}
