//! Counters for everything that a node does, drops or refuses, one for each reason, and the peak sizes of its queues.

/// Description of one counter of `S`, for programs that show or export all of them.
#[derive(Debug)]
pub struct CounterInfo<S> {
    /// Name of the field.
    pub field: &'static str,
    /// Returns the value of the field.
    pub read: fn(&S) -> u64,
    /// Name of the metric, without a prefix. Counters of one metric follow each other.
    pub metric: &'static str,
    /// Value of the label `reason`, if the metric has several counters.
    pub reason: Option<&'static str>,
    /// Description of the metric, in one line.
    pub help: &'static str,
}

/// Declares each counter with its metric: first those with a metric of their own, then the metrics with a counter for
/// each reason.
macro_rules! counters {
    (
        $(#[doc = $help:literal] $name:ident: $metric:literal,)*
        $($family:literal, $about:literal { $($(#[$doc:meta])* $field:ident: $reason:literal,)* })*
    ) => {
        /// Counters since the node was created. They never decrease.
        #[derive(Clone, Debug, Default, PartialEq, Eq)]
        #[non_exhaustive]
        pub struct Stats {
            $(#[doc = $help] pub $name: u64,)*
            $($($(#[$doc])* pub $field: u64,)*)*
        }

        impl Stats {
            /// All counters, with their names as metrics.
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
    };
}

counters! {
    /// Packets sent, as datagrams or over the stream lane.
    packets_sent: "packets_sent_total",
    /// Bytes of all packets sent.
    bytes_sent: "sent_bytes_total",
    /// Packets sent over the stream lane; included in `packets_sent`.
    frames_sent: "frames_sent_total",
    /// Number of times that less urgent packets had to wait, for `max_bytes_per_second` or because the uplink was full.
    pauses: "sending_paused_total",
    /// Packets received, dropped ones included.
    packets_received: "packets_received_total",
    /// Bytes of all packets received.
    bytes_received: "received_bytes_total",
    /// Packets received over the stream lane; included in `packets_received`.
    frames_received: "frames_received_total",
    /// Packets dropped because the allow list does not accept their sender.
    dropped_denied: "packets_denied_total",
    /// Signatures checked.
    signatures_checked: "signatures_checked_total",
    /// Packets that this node passed on for other members.
    relay_forwarded: "relay_forwarded_total",
    /// Bytes of the packets that this node passed on for other members.
    relay_forwarded_bytes: "relay_forwarded_bytes_total",
    /// Packets of this node that were sent through a relay.
    relay_sent: "relay_sent_total",
    /// Searches for another way to a member that did not answer.
    relay_searches: "relay_searches_total",
    /// Pings sent, retries included.
    probes: "probes_total",
    /// Members that answered neither this node's pings nor those of its helpers.
    probes_failed: "probes_failed_total",
    /// Suspicions that this node raised.
    suspicions: "suspicions_total",
    /// Failed probes that this node told nobody of, because too few helpers were heard either.
    abstentions: "abstentions_total",
    /// Suspicions that ended because another member got an answer from the suspect.
    vetoes: "vetoes_total",
    /// Members that this node itself declared down.
    verdicts: "verdicts_total",
    /// Reports of other members that a member is down or has left, which this node checked with a ping.
    claims: "claims_total",
    /// Checked reports that were dismissed because the member answered.
    claims_dismissed: "claims_dismissed_total",
    /// Accusations against this node that it refuted.
    refutations: "refutations_total",
    /// Table digests sent because a peer's fingerprint differed.
    table_syncs: "table_syncs_total",
    /// Broadcast messages received again and dropped.
    broadcast_duplicates: "broadcast_duplicates_total",
    /// Broadcast messages requested because a peer's digest listed them.
    broadcast_pulls: "broadcast_pulls_total",
    /// Requests sent to neighbours for announced broadcast messages (Plumtree's graft).
    broadcast_grafts: "broadcast_grafts_total",
    /// Announced broadcast messages that no neighbour sent on request.
    broadcast_promises_broken: "broadcast_promises_broken_total",
    /// Requests for missed messages put off by `broadcast.catch_up_bytes_per_second`.
    broadcast_catch_up_waits: "broadcast_catch_up_waits_total",
    /// Requested parts of large payloads that arrived.
    bulk_parts: "bulk_parts_total",
    /// Parts of large payloads that arrived again.
    bulk_again: "bulk_parts_again_total",
    /// Parts sent to members that requested them.
    bulk_served: "bulk_parts_served_total",
    /// Large payloads whose parts did not match the checksum and were requested again.
    bulk_spoiled: "bulk_spoiled_total",
    /// Broadcast messages of the application that were refused because too much is queued. The call returned an error.
    broadcast_busy: "broadcast_refused_busy_total",
    /// Gaps in broadcast messages reported to the application. It grows if and only if a loss is reported.
    broadcast_gaps: "broadcast_gaps_total",
    /// Broadcast messages not delivered because they had expired, been replaced or been taken back before they arrived.
    broadcast_withdrawn: "broadcast_withdrawn_total",
    /// Broadcast messages received without their content, because nobody on this side seemed to want the topic.
    broadcast_left_out: "broadcast_left_out_total",
    /// Requests for content that was left out but is wanted after all.
    broadcast_fetches: "broadcast_fetches_total",
    /// Links to neighbours given up because the neighbour did not answer.
    broadcast_links_lost: "broadcast_links_lost_total",
    /// Direct messages sent, without retransmissions.
    direct_sent: "direct_sent_total",
    /// Retransmissions of direct messages.
    direct_repeated: "direct_repeated_total",
    /// Direct messages of this node that the receiver acknowledged.
    direct_delivered: "direct_delivered_total",
    /// Direct messages of this node given up without an acknowledgement.
    direct_failed: "direct_failed_total",
    /// Direct messages delivered to the application.
    direct_received: "direct_received_total",
    /// Direct messages received again and acknowledged again.
    direct_duplicates: "direct_duplicates_total",
    /// Key-value entries received that were already known or superseded.
    kv_duplicates: "kv_duplicates_total",
    /// Anti-entropy requests sent for the key-value map.
    kv_syncs: "kv_syncs_total",
    /// Key comparisons that this node started because both sides had seen the same writes and held different entries.
    kv_comparisons: "kv_comparisons_total",
    /// Number of times that another process was found to write under this node's id and generation.
    kv_namesakes: "kv_namesakes_total",
    /// Timestamps received that were ahead of the wall clock by more than `kv.max_clock_drift`.
    kv_skewed: "kv_clock_skew_total",
    /// Bytes sent to find out which members lack writes.
    monitor_bytes: "monitor_bytes_total",
    /// Bytes sent for membership, without the headers of packets.
    membership_bytes: "membership_bytes_total",
    /// Bytes sent for broadcast messages, without headers. In mode `tree`, writes of keys travel with them.
    broadcast_bytes: "broadcast_bytes_total",
    /// Bytes sent for comparing and repairing the key-value store, without headers.
    kv_bytes: "kv_bytes_total",
    /// Bytes sent for direct messages, without headers.
    direct_bytes: "direct_bytes_total",
    /// Bytes sent to average aggregates, without headers.
    aggregate_bytes: "aggregate_bytes_total",
    /// Estimates of aggregates refused because nobody contributes under the name, or because a number is impossible.
    aggregates_refused: "aggregates_refused_total",

    "packets_dropped_total", "Packets received and dropped, by reason." {
        /// Packets dropped because of a wrong checksum: they were damaged, or belong to another cluster.
        dropped_checksum: "checksum",
        /// Packets dropped because their wire format version is unknown or because they are sealed.
        dropped_version: "version",
        /// Packets dropped because their content is malformed.
        dropped_malformed: "malformed",
        /// Packets dropped because the sender used a short name that is not known here.
        dropped_unknown_sender: "unknown_sender",
        /// Packets dropped because this node had sent them itself, or because it had left the cluster.
        dropped_not_for_us: "not_for_us",
    }
    "relay_dropped_total", "Packets for or from a relay that were dropped, by reason." {
        /// Packets not relayed or not taken from a relay: relaying is off, an end is no live member, or the packet was
        /// malformed or relayed before.
        relay_refused: "refused",
        /// Packets not relayed because their sender, or all senders together, had reached the limit.
        relay_limited: "rate_limit",
        /// Packets dropped because too many waited for a relay, or in this node as a relay.
        relay_queue_full: "queue_full",
    }
    "seals_refused_total", "Packets dropped because of their seal, by reason." {
        /// Packets dropped because no line of the keyring opens them: they were damaged, or made by another key, or for
        /// another node or an earlier generation of this one.
        dropped_unopened: "unopened",
        /// Packets dropped because they are not sealed, and the keyring does not allow that.
        dropped_unsealed: "unsealed",
        /// Sealed packets dropped because they came before, or too late.
        dropped_replayed: "replayed",
    }
    "statements_refused_total", "Signed statements ignored, by reason." {
        /// Signatures that were wrong; included in `signatures_checked`.
        signatures_wrong: "wrong_signature",
        /// Signatures not checked because there were too many. Their statements were ignored, and come again.
        signatures_unchecked: "too_many",
        /// Statements ignored because they are not signed by a member that may make them.
        statements_refused: "wrong_author",
    }
    "dropped_total", "Packets, messages and other data ignored, or dropped at a limit, by reason." {
        /// Sections ignored because the sender is neither a known member nor a contact that this node asked.
        ignored_sections: "section_of_a_stranger",
        /// Packets dropped because a queue was full, the least urgent first.
        dropped_intents: "answer_queue_full",
        /// Events dropped because the application polled too slowly.
        dropped_events: "event_queue_full",
        /// Members ignored because the table was full.
        dropped_members: "member_table_full",
        /// Key-value data received that could not be decoded.
        kv_malformed: "kv_malformed",
        /// Key-value entries ignored because they were too large, or because the key-value store or the list of writers
        /// was full. Entries that fit no packet of this node count as well: anti-entropy sends them in parts instead of
        /// a push.
        kv_dropped: "kv_full",
        /// Broadcast messages given up before they arrived, or whose large payload was never complete.
        broadcast_missed: "broadcast_missed",
        /// Broadcast messages ignored because `broadcast.max_origins` other origins are remembered.
        broadcast_origins_full: "broadcast_too_many_senders",
        /// Broadcast messages not pushed to a neighbour because its queue was full. The neighbour requests them later.
        broadcast_outbox_full: "broadcast_outbox_full",
        /// Broadcast messages not sent to a member because they had left the history before their turn came.
        broadcast_outdated: "broadcast_outdated",
        /// Broadcast messages not sent to a member because they fit no packet of this node.
        broadcast_unfit: "broadcast_unfit",
        /// Announcements, acknowledgements and requests dropped because a neighbour's queue was full.
        broadcast_notes_full: "broadcast_notes_full",
        /// Ordered broadcast messages not delivered because a later one of their origin had already been delivered.
        broadcast_late: "broadcast_out_of_order",
        /// Requests refused because a neighbour asked for the same message too often.
        broadcast_grafts_refused: "broadcast_asked_too_often",
        /// Announcements ignored because too many announced messages are already awaited.
        broadcast_announcements_ignored: "broadcast_announced_too_much",
        /// Broadcast sections ignored because the sender is not a neighbour, or not a live member.
        broadcast_strangers: "broadcast_no_neighbour",
        /// Large payloads not fetched at once. They wait for room, unless their manifest is invalid or they are too
        /// large.
        bulk_refused: "bulk_full",
        /// Requests for parts that were not served: the table of partners or the partner's queue was full, or the part
        /// fits no packet.
        bulk_unserved: "bulk_asked_too_much",
        /// Parts received that this node had not requested, or that belong to no known payload.
        bulk_unasked: "bulk_unasked",
        /// Sections about large payloads ignored because the sender is not a partner, or not a live member.
        bulk_strangers: "bulk_no_partner",
        /// Direct messages refused because the inbox or the list of senders was full. The sender is informed.
        direct_refused: "direct_inbox_full",
        /// Direct messages and acknowledgements for or from another generation, or from no known member; ignored.
        direct_ignored: "direct_not_for_us",
    }
    "broadcast_ended_total", "Kept broadcast messages that are no longer passed on, by reason." {
        /// Stored broadcast messages withdrawn because a newer one with the same key arrived, or one that takes them
        /// back.
        broadcast_displaced: "replaced",
        /// Stored broadcast messages withdrawn because they expired.
        broadcast_expired: "expired",
    }
    "kv_left_to_anti_entropy_total", "Keys left to anti-entropy, by reason." {
        /// Key-value entries and deltas put off because too many writes before them are missing. Anti-entropy repeats
        /// them.
        kv_postponed: "gaps_before",
        /// Key-value entries left to anti-entropy because too many were queued for pushing.
        kv_unpushed: "push_queue_full",
        /// Keys in parts, and requests for such parts, ignored because too many were queued or because no part fits
        /// into a packet. Anti-entropy repeats them.
        kv_unfetched: "parts_queue_full",
    }
}

/// Peak sizes and limits of the tables and queues of membership and broadcast, from [`crate::Node::queues`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Queues {
    /// Rows of the member table, this node's included. The limit is `membership.max_members`.
    pub members: Fill,
    /// Members with a change to be sent. Each is queued once.
    pub updates: Fill,
    /// Queued packets. At the limit the newest are dropped and counted in [`Stats::dropped_intents`].
    pub intents: Fill,
    /// Tombstones of members that are down or have left. At the limit those that newer records superseded are dropped.
    pub graves: Fill,
    /// The queues of broadcast.
    pub broadcast: BroadcastQueues,
}

/// Peak sizes and limits of broadcast's queues.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BroadcastQueues {
    /// Messages of one class queued for one neighbour. At half of the limit the application's messages are refused. At
    /// the limit messages of others are not pushed, which [`Stats::broadcast_outbox_full`] counts.
    pub outbox: Fill,
    /// Queued packets. At the limit the newest are dropped and counted in [`Stats::dropped_intents`].
    pub intents: Fill,
    /// Messages that await acknowledgements. At the limit the node stops waiting for the oldest.
    pub flights: Fill,
    /// Announced messages that have not arrived yet. At the limit further announcements are ignored and counted in
    /// [`Stats::broadcast_announcements_ignored`].
    pub announced: Fill,
    /// Messages whose content was left out and is being requested. At the limit others are given up and reported as a
    /// gap.
    pub fetched: Fill,
    /// Bytes of ordered messages that wait for earlier ones. At the limit the oldest are delivered without waiting.
    pub ordered_bytes: Fill,
    /// Bytes of messages kept for members that missed them. At the limit the oldest are dropped.
    pub history_bytes: Fill,
}

/// The peak size of a queue, and its limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Fill {
    /// The largest size so far.
    pub peak: usize,
    /// The maximum size.
    pub limit: usize,
}
