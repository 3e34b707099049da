use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use super::{ConfigError, check, check_interval};

/// The algorithm that disseminates broadcast messages. All members of a cluster should use the same mode.
///
/// The modes other than `Tree` are textbook gossip algorithms. They use random peers instead of an overlay, at the cost
/// of more duplicates or higher latency, and they treat all message classes alike. A member that misses a message pulls
/// it later, unless [`BroadcastConfig::repair`] is disabled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(rename_all = "snake_case"))]
pub enum BroadcastMode {
    /// Messages are forwarded along a single spanning tree of the overlay, and each hop is acknowledged.
    #[default]
    Tree,
    /// Each member sends a message to `fanout` random members per round, `transmits` times in total. With a single
    /// round this is infect-and-die gossip (Kermarrec, Massoulié, Ganesh, TPDS 2003). With the defaults it behaves like
    /// memberlist's broadcast queue.
    Push,
    /// In each round, each member pulls its missing messages from a random peer (Demers et al., PODC 1987).
    Pull,
    /// In each round, each member compares its messages with a random peer, and both request the ones that they are
    /// missing. A message is requested from one peer at a time, so duplicates are rare (Mercier, Hayez, Matos, 2017).
    PushPull,
    /// Like `PushPull`, but each side immediately sends the messages that its peer is missing, instead of waiting
    /// for the peer to request them. This saves one network hop, at the cost of about a third more message copies
    /// (Demers et al., PODC 1987: anti-entropy).
    EagerPushPull,
    /// Each member sends a message to `fanout` random members per round, until `rumour_counter` receivers have reported
    /// it as a duplicate (Demers et al., PODC 1987: rumour mongering with feedback and a counter).
    Rumour,
    /// In each round, each member exchanges the messages that it is still gossiping with a random peer. It stops
    /// gossiping a message once most of the peers that it meets have gossiped it for longer (Karp, Schindelhauer,
    /// Shenker, Vöcking, FOCS 2000: the median-counter algorithm).
    MedianCounter,
}

impl BroadcastMode {
    /// Whether members compare their cached messages in each round instead of pushing new ones.
    #[cfg(feature = "broadcast")]
    pub(crate) fn compares(self) -> bool {
        matches!(self, Self::Pull | Self::PushPull)
    }
}

/// Broadcast settings.
///
/// Each member keeps links to a few neighbours, and these links form the *overlay*. Messages are pushed along a
/// spanning tree of the overlay, announced over the remaining links, and pulled by members that missed them (Plumtree,
/// Leitão et al., SRDS 2007; anti-entropy, Demers et al., PODC 1987).
#[derive(Clone, Debug, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(deny_unknown_fields))]
pub struct BroadcastConfig {
    /// Whether broadcast is enabled. If not, the node neither forwards nor delivers messages.
    pub enabled: bool,
    /// The dissemination mode. Default `tree`.
    pub mode: BroadcastMode,
    /// Number of random members to which a message is pushed at a time. It applies to each round of `push` and
    /// `rumour`, and to `tree` while the node has no neighbours. 1 to 16, default 4.
    pub fanout: usize,
    /// The interval between gossip rounds. Not used in `tree` mode. Default 100 ms.
    #[cfg_attr(feature = "serde", serde(with = "super::serde_duration"))]
    pub gossip_interval: Duration,
    /// Total number of times that a member transmits a message in `push` mode. The default, 0, means four times the
    /// number of digits in the member count, as in memberlist.
    pub transmits: u16,
    /// Controls when a member stops gossiping a message: 1 to 32, default 3.
    ///
    /// In `rumour` mode, the member stops once this many receivers have reported the message as a duplicate. In
    /// `median_counter` mode, it stops this many rounds after the message's counter has reached this value.
    pub rumour_counter: u8,
    /// Whether members compare their messages during probes and pull the ones that they missed. Without repair, missed
    /// messages are never recovered, so disable it only for measurements. Default true.
    pub repair: bool,
    /// Number of low-latency neighbours that a node selects: 1 to 4, default 2. Other members also select this node, so
    /// it ends up with about twice as many links as it selects.
    pub near_neighbours: usize,
    /// Number of additional neighbours that a node selects at random: 1 to 4, default 1. They keep the overlay
    /// connected and reduce its diameter.
    pub random_neighbours: usize,
    /// Maximum number of neighbours: 6 to 12, default 9. Even at this limit, the node accepts a link from a member that
    /// has no other neighbours.
    pub max_neighbours: usize,
    /// Number of random members whose round-trip time is measured to find nearby neighbours: 8 to 1 024, default 64.
    pub candidates: usize,
    /// Minimum age of the messages that anti-entropy covers. Newer messages may still be in flight. On high-latency
    /// networks, the node doubles this delay as often as necessary. Default 400 ms.
    #[cfg_attr(feature = "serde", serde(with = "super::serde_duration"))]
    pub announce_after: Duration,
    /// How long messages are cached for members that missed them. The effective value is at least 8 times the effective
    /// value of `announce_after`. A member that is partitioned for longer than this loses messages. Default 150 s.
    #[cfg_attr(feature = "serde", serde(with = "super::serde_duration"))]
    pub history: Duration,
    /// Maximum size of the message cache in bytes: at least 64 KiB, default 4 MiB. When it is full, the oldest messages
    /// are evicted.
    pub history_bytes: usize,
    /// Rate limit for requesting missed messages, in bytes per second averaged over one second. With a limit, members
    /// that join late or were partitioned catch up more slowly, but put less load on the others. The default, 0, means
    /// no limit.
    pub catch_up_bytes_per_second: u64,
    /// Size of the cache for large payloads, in bytes: at least 64 KiB, default 64 MiB. A payload is large if it does
    /// not fit in a datagram. Incomplete downloads count towards the limit, and a single payload may use up to half of
    /// it.
    ///
    /// At the limit, payloads that have not been requested recently are evicted. If no payload can be evicted,
    /// downloads are deferred and publishing a large payload fails. It also fails once this node's own large payloads
    /// use seven eighths of the limit. One download can always proceed, even if it exceeds the limit.
    pub bulk_bytes: usize,
    /// Backpressure threshold: the application's messages are rejected as busy while more than this many bytes are
    /// queued for any one neighbour. Messages from other members are still forwarded. At least 16 KiB, default 1 MiB,
    /// and capped at half of `history_bytes`.
    pub max_unsent_bytes: usize,
    /// Minimum time that an ordered message waits for its predecessors. The wait continues while the sender retransmits
    /// or a backlog is arriving. It also lasts until several comparisons with peers have failed to supply them, or for
    /// up to `history` if no peer responds. Default 5 s.
    #[cfg_attr(feature = "serde", serde(with = "super::serde_duration"))]
    pub ordered_wait: Duration,
    /// Maximum size of the reorder buffer in bytes: at least 16 KiB, default 32 MiB. When it is full, messages are
    /// fetched again later. Without `repair`, the oldest are delivered without waiting for their predecessors.
    ///
    /// A backlog may fill a quarter of the buffer, and a message counts for up to twice as much as in the history. With
    /// less than 8 times `history_bytes`, the peers may therefore evict a backlog before this node has space for it.
    pub ordered_bytes: usize,
    /// Maximum number of origins (publishers) whose sequence numbers are tracked: at least 16, default 16 384. At the
    /// limit, an origin with no cached messages is evicted. If there is no such origin, messages from a new origin are
    /// dropped and counted, unless it is a cluster member.
    pub max_origins: usize,
    /// Maximum number of topics that a node can subscribe to: 1 to 60, default 60.
    ///
    /// Neighbours filter the messages that they send to this node by topic. They stop filtering and send everything if
    /// this node and the members that it forwards to subscribe to more than 64 topics in total, including internal
    /// ones.
    pub max_topics: usize,
    /// The initial subscriptions, at most `max_topics`. The default, an empty list, subscribes to all topics. See
    /// [`crate::broadcast::BroadcastsMut::subscribe`].
    pub topics: Vec<String>,
}

impl Default for BroadcastConfig {
    fn default() -> Self {
        Self {
            enabled: true,
            mode: BroadcastMode::Tree,
            fanout: 4,
            gossip_interval: Duration::from_millis(100),
            transmits: 0,
            rumour_counter: 3,
            repair: true,
            near_neighbours: 2,
            random_neighbours: 1,
            max_neighbours: 9,
            candidates: 64,
            announce_after: Duration::from_millis(400),
            history: Duration::from_secs(150),
            history_bytes: 4 << 20,
            catch_up_bytes_per_second: 0,
            bulk_bytes: 64 << 20,
            max_unsent_bytes: 1 << 20,
            ordered_wait: Duration::from_secs(5),
            ordered_bytes: 32 << 20,
            max_origins: 16_384,
            max_topics: 60,
            topics: Vec::new(),
        }
    }
}

impl BroadcastConfig {
    pub(super) fn validate(&self) -> Result<(), ConfigError> {
        check((1..=16).contains(&self.fanout), "broadcast.fanout", "be between 1 and 16")?;
        check_interval(self.gossip_interval, "broadcast.gossip_interval")?;
        check((1..=32).contains(&self.rumour_counter), "broadcast.rumour_counter", "be between 1 and 32")?;
        check((1..=4).contains(&self.near_neighbours), "broadcast.near_neighbours", "be between 1 and 4")?;
        check((1..=4).contains(&self.random_neighbours), "broadcast.random_neighbours", "be between 1 and 4")?;
        check((6..=12).contains(&self.max_neighbours), "broadcast.max_neighbours", "be between 6 and 12")?;
        check((8..=1024).contains(&self.candidates), "broadcast.candidates", "be between 8 and 1024")?;
        check_interval(self.announce_after, "broadcast.announce_after")?;
        check_interval(self.history, "broadcast.history")?;
        check(self.history_bytes >= 64 << 10, "broadcast.history_bytes", "be at least 65536")?;
        check(self.bulk_bytes >= 64 << 10, "broadcast.bulk_bytes", "be at least 65536")?;
        check(self.max_unsent_bytes >= 16 << 10, "broadcast.max_unsent_bytes", "be at least 16384")?;
        check_interval(self.ordered_wait, "broadcast.ordered_wait")?;
        check(self.ordered_bytes >= 16 << 10, "broadcast.ordered_bytes", "be at least 16384")?;
        check((16..=1 << 20).contains(&self.max_origins), "broadcast.max_origins", "be between 16 and 1048576")?;
        check((1..=60).contains(&self.max_topics), "broadcast.max_topics", "be between 1 and 60")?;
        check(self.topics.len() <= self.max_topics, "broadcast.topics", "be at most broadcast.max_topics")?;
        let short = self.topics.iter().all(|topic| topic.len() <= 255);
        check(short, "broadcast.topics", "be at most 255 bytes each")?;
        let own = self.topics.iter().all(|topic| !topic.starts_with('\0'));
        check(own, "broadcast.topics", "not begin with a zero byte")
    }
}
