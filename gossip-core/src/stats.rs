//! Counters for everything that a node does, drops or refuses, one for each reason, and the peak sizes of its queues.

/// Counters since the node was created. They never decrease.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stats {
    /// Packets written by `poll_transmit`.
    pub packets_sent: u64,
    /// Packets sent over the stream lane; included in `packets_sent`.
    pub frames_sent: u64,
    /// Bytes of all packets sent.
    pub bytes_sent: u64,
    /// Bytes sent for membership, without the headers of packets.
    pub membership_bytes: u64,
    /// Bytes sent for broadcast messages, without headers. In mode `tree`, writes of the map travel with them.
    pub broadcast_bytes: u64,
    /// Bytes sent for comparing and repairing the map, without headers.
    pub kv_bytes: u64,
    /// Bytes sent for direct messages, without headers.
    pub direct_bytes: u64,
    /// Bytes sent to average aggregates, without headers.
    pub aggregate_bytes: u64,
    /// Packets handed to `handle_packet`, dropped ones included.
    pub packets_received: u64,
    /// Packets received over the stream lane; included in `packets_received`.
    pub frames_received: u64,
    /// Bytes of all packets received.
    pub bytes_received: u64,
    /// Packets dropped because of a wrong checksum: they were damaged, or belong to another cluster.
    pub dropped_checksum: u64,
    /// Packets dropped because their wire format version is unknown or because they are sealed.
    pub dropped_version: u64,
    /// Packets dropped because no line of the keyring opens them: they were damaged, or made by another key, or for
    /// another node or an earlier life of this one.
    pub dropped_unopened: u64,
    /// Packets dropped because they are not sealed, and the keyring does not allow that.
    pub dropped_unsealed: u64,
    /// Sealed packets dropped because they came before, or too late.
    pub dropped_replayed: u64,
    /// Packets dropped because their content is malformed.
    pub dropped_malformed: u64,
    /// Packets dropped because the sender used a short name that is not known here.
    pub dropped_unknown_sender: u64,
    /// Packets dropped because the roster does not accept their sender.
    pub dropped_denied: u64,
    /// Packets dropped because this node had sent them itself, or because it had left the cluster.
    pub dropped_not_for_us: u64,
    /// Sections ignored because the sender is neither a known member nor a contact that this node asked.
    pub ignored_sections: u64,
    /// Number of times that less urgent packets had to wait, for `max_bytes_per_second` or because the uplink was full.
    pub pauses: u64,
    /// Packets dropped because a queue was full, the least urgent first.
    pub dropped_intents: u64,
    /// Events dropped because the application polled too slowly.
    pub dropped_events: u64,
    /// Signatures checked.
    pub signatures_checked: u64,
    /// Signatures that were wrong; included in `signatures_checked`.
    pub signatures_wrong: u64,
    /// Signatures not checked because there were too many. Their statements were ignored, and come again.
    pub signatures_unchecked: u64,
    /// Statements ignored because they are not signed by a member that may make them.
    pub statements_refused: u64,
    /// Members ignored because the table was full.
    pub dropped_members: u64,
    /// Pings sent, retries included.
    pub probes: u64,
    /// Members that answered neither this node's pings nor those of its helpers.
    pub probes_failed: u64,
    /// Suspicions that this node raised.
    pub suspicions: u64,
    /// Failed probes that led to no suspicion, because too few helpers were heard either.
    pub abstentions: u64,
    /// Suspicions that ended because another member got an answer from the suspect.
    pub vetoes: u64,
    /// Members that this node itself declared down.
    pub verdicts: u64,
    /// Reports of other members that a member is down or has left, which this node checked with a ping.
    pub claims: u64,
    /// Checked reports that were dismissed because the member answered.
    pub claims_dismissed: u64,
    /// Accusations against this node that it refuted.
    pub refutations: u64,
    /// Table digests sent because a peer's fingerprint differed.
    pub table_syncs: u64,
    /// Broadcast messages received again and dropped.
    pub broadcast_duplicates: u64,
    /// Broadcast messages requested because a peer's digest listed them.
    pub broadcast_pulls: u64,
    /// Broadcast messages given up before they arrived, or whose large payload was never complete.
    pub broadcast_missed: u64,
    /// Broadcast messages ignored because `broadcast.max_origins` other origins are remembered.
    pub broadcast_origins_full: u64,
    /// Broadcast messages of the application that were refused because too much is queued. The call returned an error.
    pub broadcast_busy: u64,
    /// Broadcast messages not pushed to a neighbour because its queue was full. The neighbour requests them later.
    pub broadcast_outbox_full: u64,
    /// Broadcast messages not sent to a member because they had left the history before their turn came.
    pub broadcast_outdated: u64,
    /// Broadcast messages not sent to a member because they fit no packet of this node.
    pub broadcast_unfit: u64,
    /// Announcements, acknowledgements and requests dropped because a neighbour's queue was full.
    pub broadcast_notes_full: u64,
    /// Stored broadcast messages withdrawn because a newer one with the same key arrived, or one that takes them back.
    pub broadcast_displaced: u64,
    /// Stored broadcast messages withdrawn because they expired.
    pub broadcast_expired: u64,
    /// Broadcast messages not delivered because they had expired, been replaced or been taken back before they arrived.
    pub broadcast_withdrawn: u64,
    /// Broadcast messages received without their content, because nobody on this side seemed to want the topic.
    pub broadcast_left_out: u64,
    /// Requests for content that was left out but is wanted after all.
    pub broadcast_fetches: u64,
    /// Ordered broadcast messages not delivered because a later one of their origin had already been delivered.
    pub broadcast_late: u64,
    /// Gaps in broadcast messages reported to the application. It grows if and only if a loss is reported.
    pub broadcast_gaps: u64,
    /// Requests sent to neighbours for announced broadcast messages (Plumtree's graft).
    pub broadcast_grafts: u64,
    /// Requests refused because a neighbour asked for the same message too often.
    pub broadcast_grafts_refused: u64,
    /// Announcements ignored because too many announced messages are already awaited.
    pub broadcast_announcements_ignored: u64,
    /// Announced broadcast messages that no neighbour sent on request.
    pub broadcast_promises_broken: u64,
    /// Links to neighbours given up because the neighbour did not answer.
    pub broadcast_links_lost: u64,
    /// Broadcast sections ignored because the sender is not a neighbour, or not a live member.
    pub broadcast_strangers: u64,
    /// Requests for missed messages put off by `broadcast.catch_up_bytes_per_second`.
    pub broadcast_catch_up_waits: u64,
    /// Requested parts of large payloads that arrived.
    pub bulk_parts: u64,
    /// Parts of large payloads that arrived again.
    pub bulk_again: u64,
    /// Parts sent to members that requested them.
    pub bulk_served: u64,
    /// Requests for parts, and requests of further members, left unanswered because too many were queued.
    pub bulk_unserved: u64,
    /// Parts received that this node had not requested, or that belong to no known payload.
    pub bulk_unasked: u64,
    /// Large payloads not fetched at once. They wait for room, unless their manifest is invalid or they are too large.
    pub bulk_refused: u64,
    /// Large payloads whose parts did not match the checksum and were requested again.
    pub bulk_spoiled: u64,
    /// Sections about large payloads ignored because the sender is not a partner, or not a live member.
    pub bulk_strangers: u64,
    /// Direct messages sent, without retransmissions.
    pub direct_sent: u64,
    /// Retransmissions of direct messages.
    pub direct_repeated: u64,
    /// Direct messages of this node that the receiver acknowledged.
    pub direct_delivered: u64,
    /// Direct messages of this node given up without an acknowledgement.
    pub direct_failed: u64,
    /// Direct messages delivered to the application.
    pub direct_received: u64,
    /// Direct messages received again and acknowledged again.
    pub direct_duplicates: u64,
    /// Direct messages refused because the inbox or the list of senders was full. The sender is informed.
    pub direct_refused: u64,
    /// Direct messages and acknowledgements for or from another generation, or from no known member; ignored.
    pub direct_ignored: u64,
    /// Key-value entries received that were already known or superseded.
    pub kv_duplicates: u64,
    /// Key-value entries ignored because they were too large, or because the map or the list of writers was full.
    /// Entries that fit no packet of this node count as well: anti-entropy sends them in parts instead of a push.
    pub kv_dropped: u64,
    /// Key-value entries and deltas put off because too many writes before them are missing. Anti-entropy repeats them.
    pub kv_postponed: u64,
    /// Key-value entries left to anti-entropy because too many were queued for pushing.
    pub kv_unpushed: u64,
    /// Keys in parts, and requests for such parts, ignored because too many were queued or because no part fits into a
    /// packet. Anti-entropy repeats them.
    pub kv_unfetched: u64,
    /// Anti-entropy requests sent for the key-value map.
    pub kv_syncs: u64,
    /// Key comparisons that this node started because both sides had seen the same writes and held different entries.
    pub kv_comparisons: u64,
    /// Number of times that another process was found to write under this node's id and generation.
    pub kv_namesakes: u64,
    /// Key-value data received that could not be decoded.
    pub kv_malformed: u64,
    /// Timestamps received that were ahead of the wall clock by more than `kv.max_clock_drift`.
    pub kv_skewed: u64,
    /// Bytes sent to find out which members lack writes: see [`crate::Node::monitor`].
    pub monitor_bytes: u64,
    /// Estimates of aggregates refused because nobody contributes under the name, or because a number is impossible.
    pub aggregates_refused: u64,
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
