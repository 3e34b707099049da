//! An adapter's counters for connections, and for data lost between the node and its sockets.

use std::sync::atomic::Ordering::Relaxed;

use gossip_core::CounterInfo;

/// Declares the counters and their metrics: first those with a metric of their own, then the metrics that have one
/// counter per reason.
macro_rules! counters {
    (
        $(#[doc = $help:literal] $name:ident: $metric:literal,)*
        $($family:literal, $about:literal { $($(#[$doc:meta])* $field:ident: $reason:literal,)* })*
    ) => {
        /// Counters of an adapter since its node was started. All except `connections` are monotonic.
        #[derive(Clone, Debug, Default, PartialEq, Eq)]
        #[non_exhaustive]
        pub struct TransportStats {
            /// Connections open now, including those without a preamble yet.
            pub connections: u64,
            $(#[doc = $help] pub $name: u64,)*
            $($($(#[$doc])* pub $field: u64,)*)*
        }

        impl TransportStats {
            /// All monotonic counters, with their metric names.
            pub const COUNTERS: &[CounterInfo<Self>] = &[
                $(CounterInfo {
                    field: stringify!($name),
                    read: |stats| stats.$name,
                    metric: $metric,
                    reason: None,
                    help: $help.trim_ascii(),
                },)*
                $($(CounterInfo {
                    field: stringify!($field),
                    read: |stats| stats.$field,
                    metric: $family,
                    reason: Some($reason),
                    help: $about,
                },)*)*
            ];
        }

        /// The counters of [`TransportStats`], updated by all tasks of an adapter. See [`crate::Driver::transport`].
        #[derive(Debug, Default)]
        #[allow(missing_docs, reason = "as in `TransportStats`")]
        pub struct TransportCounters {
            pub connections: Counter,
            $(pub $name: Counter,)*
            $($(pub $field: Counter,)*)*
        }

        impl TransportCounters {
            /// Returns the current values.
            pub fn read(&self) -> TransportStats {
                TransportStats {
                    connections: self.connections.now(),
                    $($name: self.$name.now(),)*
                    $($($field: self.$field.now(),)*)*
                }
            }
        }
    };
}

counters! {
    /// Datagrams that the system refused to send.
    datagrams_unsent: "datagrams_unsent_total",
    /// Errors while reading from the socket.
    receive_errors: "receive_errors_total",
    /// Connections accepted.
    accepted: "connections_accepted_total",
    /// Connections that this node opened.
    dialed: "connections_dialed_total",
    /// Number of times that reading paused because one peer, or all together, exceeded the permitted rate.
    throttled: "connections_throttled_total",

    "connections_failed_total", "Stream lane connections that could not be established, by reason." {
        /// Connections that this node could not open, or not in time.
        dial_failed: "dial",
        /// Connections closed because the other end sent no valid preamble in time.
        handshake_failed: "handshake",
        /// Connections that the system could not accept, usually because of too many open files.
        accept_errors: "accept",
    }
    "connections_refused_total", "Stream lane connections that were refused, by reason." {
        /// Connections refused because the maximum number was open.
        refused_full: "too_many",
        /// Connections refused because the maximum number was open to the same IP address.
        refused_host: "too_many_of_host",
        /// Connections refused because no live member is known at the address. On libp2p, the substreams and packets
        /// refused because their peer is not admitted.
        refused_stranger: "no_member",
    }
    "connections_closed_total", "Stream lane connections closed by this member, by reason." {
        /// Connections closed while waiting for the preamble, because too many newer ones were waiting, too.
        closed_pending: "too_many_silent",
        /// Connections closed because the length of a frame was outside the allowed range.
        closed_frame_length: "frame_length",
        /// Connections closed because a frame did not arrive completely in time.
        closed_frame_timeout: "frame_timeout",
        /// Connections closed because they carried something that is no packet of this cluster.
        closed_garbage: "garbage",
        /// Connections closed because the other end did not read.
        closed_not_reading: "not_reading",
        /// Connections closed because they were idle for too long.
        closed_idle: "idle",
    }
    "frames_dropped_total", "Frames dropped, by reason." {
        /// Frames dropped because too many were queued for the same peer, or for all.
        frames_unqueued: "queue_full",
        /// Frames still queued when their connection ended.
        frames_unsent: "connection_ended",
        /// Datagrams dropped because too many were queued for the same peer.
        datagrams_unqueued: "datagram_queue_full",
        /// Packets dropped because their sender was not the peer of the connection.
        wrong_sender: "wrong_sender",
    }
}

/// A counter that many tasks update.
#[derive(Debug, Default)]
pub struct Counter(crate::AtomicU64);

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
