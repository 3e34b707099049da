use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use super::{ConfigError, check, check_interval};

/// How broadcast messages are disseminated.
///
/// All modes but the first are textbook algorithms. They need no overlay, only random members, and cost more copies or
/// more time. Messages that they miss are pulled later, unless [`BroadcastConfig::repair`] is off. A message's class
/// has no effect in them. All members of a cluster should use the same mode.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(rename_all = "snake_case"))]
pub enum BroadcastMode {
    /// Messages follow one tree over an overlay of neighbours, and each hop is acknowledged.
    #[default]
    Tree,
    /// Each member sends a message to `fanout` random members in each round, `transmits` times in all. One round makes
    /// this infect-and-die (Kermarrec, Massoulié, Ganesh, TPDS 2003), the default memberlist's queue.
    Push,
    /// In each round, each member asks a random one for the messages that it lacks (Demers et al., PODC 1987).
    Pull,
    /// In each round, each member compares its messages with those of a random one. Both request what they lack, each
    /// from one member at a time, so hardly any message is sent twice (Mercier, Hayez, Matos, 2017).
    PushPull,
    /// As `PushPull`, but both members at once send what the other lacks. This saves a step and costs a third more
    /// copies (Demers et al., PODC 1987: anti-entropy).
    EagerPushPull,
    /// Each member sends a message to `fanout` random members in each round, until `rumour_counter` receivers already
    /// had it (Demers et al., PODC 1987: rumour mongering, feedback, counter).
    Rumour,
    /// In each round, each member calls a random one, and both send the messages that they still spread. A member
    /// spreads a message until most members that it met had spread it longer (Karp, Schindelhauer, Shenker, Vöcking,
    /// FOCS 2000: the median-counter algorithm).
    MedianCounter,
}

impl BroadcastMode {
    /// Whether members compare the messages that they hold in each round, instead of passing on new ones.
    #[cfg(feature = "broadcast")]
    pub(crate) fn compares(self) -> bool {
        matches!(self, Self::Pull | Self::PushPull)
    }
}

/// Settings of broadcast. Messages are pushed along a tree over an overlay of neighbours, announced over the other
/// links, and pulled if they were missed (Plumtree, Leitão et al., SRDS 2007; anti-entropy, Demers et al., PODC 1987).
#[derive(Clone, Debug, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(deny_unknown_fields))]
pub struct BroadcastConfig {
    /// Whether the node takes part. If not, it neither relays nor delivers messages.
    pub enabled: bool,
    /// The dissemination mode. Default `tree`.
    pub mode: BroadcastMode,
    /// Number of random members that a message is pushed to at a time: in each round with `push` and `rumour`, and with
    /// `tree` while the node has no neighbours. 1 to 16, default 4.
    pub fanout: usize,
    /// Length of a round, in which each member acts once. Not used with `tree`. Default 100 ms.
    #[cfg_attr(feature = "serde", serde(with = "super::serde_duration"))]
    pub gossip_interval: Duration,
    /// Number of times that a member sends a message with `push`, to all receivers together. 0, the default, means 4
    /// times the number of digits in the member count, as in memberlist.
    pub transmits: u16,
    /// With `rumour`, the number of receivers that already had a message before a member stops sending it. With
    /// `median_counter`, the highest value of the counter, and the number of rounds after it. 1 to 32, default 3.
    pub rumour_counter: u8,
    /// Whether members compare their messages on probes and pull those that they missed. If not, messages that the mode
    /// misses stay lost, which is only useful for measurements. Default true.
    pub repair: bool,
    /// Number of near members that a node chooses as neighbours: 1 to 4, default 2. Others choose the node, too, so it
    /// has about twice as many links as it chose.
    pub near_neighbours: usize,
    /// Number of random members that a node chooses as neighbours in addition: 1 to 4, default 1. They keep the overlay
    /// connected and shorten the paths through it.
    pub random_neighbours: usize,
    /// Maximum number of neighbours: 6 to 12, default 9. A member without any neighbour is accepted beyond it.
    pub max_neighbours: usize,
    /// Number of random members whose round trip is measured to find near ones: 8 to 1 024, default 64.
    pub candidates: usize,
    /// Age from which members compare whether they have a message; younger ones may still be on their way. Doubled as
    /// often as needed where round trips are long. Default 400 ms.
    #[cfg_attr(feature = "serde", serde(with = "super::serde_duration"))]
    pub announce_after: Duration,
    /// How long a message is kept for members that missed it, at least 8 times the age from which members compare
    /// messages. A member that is cut off for longer misses the message. Default 150 s.
    #[cfg_attr(feature = "serde", serde(with = "super::serde_duration"))]
    pub history: Duration,
    /// Maximum size of the kept messages in bytes: at least 64 KiB, default 4 MiB. At the limit the oldest are dropped.
    pub history_bytes: usize,
    /// Maximum rate at which missed messages are requested, in bytes per second, averaged over a second. With a limit,
    /// members that join late or were cut off take longer and burden the others less. 0, the default, means no limit.
    pub catch_up_bytes_per_second: u64,
    /// Maximum size of the payloads held that do not fit in a datagram, incomplete ones included: at least 64 KiB,
    /// default 64 MiB. A single payload may take half of it. At the limit payloads that nobody requested lately are
    /// dropped. If there are none, payloads of others are fetched later. The node's own are refused then, and also once
    /// they take seven eighths. One payload of another member is always fetched, even if it exceeds the limit.
    pub bulk_bytes: usize,
    /// Bytes of messages queued for one neighbour above which the application's messages are refused as busy: at least
    /// 16 KiB, default 1 MiB, and never more than half of `history_bytes`. Messages of others are still passed on.
    pub max_unsent_bytes: usize,
    /// How long an ordered message waits for those before it. Default 5 s.
    #[cfg_attr(feature = "serde", serde(with = "super::serde_duration"))]
    pub ordered_wait: Duration,
    /// Maximum size of the ordered messages that wait, in bytes: at least 16 KiB, default 1 MiB. At the limit the
    /// oldest are delivered without waiting.
    pub ordered_bytes: usize,
    /// Maximum number of origins whose sequence numbers are remembered: at least 16, default 16 384. At the limit an
    /// origin without messages in the history is forgotten. If there is none, messages of new origins are ignored and
    /// counted, except for those of members, which always have room.
    pub max_origins: usize,
    /// Maximum number of topics a node may subscribe to: 1 to 60, default 60. If the node and the members behind it
    /// want more than 64 topics in total, internal ones included, neighbours stop filtering and send everything.
    pub max_topics: usize,
    /// Topics that the node subscribes to from the start, at most `max_topics`. None, the default, means all topics.
    /// See [`crate::broadcast::BroadcastsMut::subscribe`].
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
            ordered_bytes: 1 << 20,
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
        check(short, "broadcast.topics", "have at most 255 bytes each")?;
        let own = self.topics.iter().all(|topic| !topic.starts_with('\0'));
        check(own, "broadcast.topics", "not begin with a zero byte")
    }
}
