//! Wire format, version 1. `docs/wire-format.md` is the specification, and this module implements it. It is public for
//! tools that inspect packets, such as simulators, fuzzers and dissectors.
//!
//! ```text
//! +---------+----------+-------------------------------+---------+-----+-----------+
//! | version | checksum | sender: id, generation (full) | section | ... | ids, last |
//! | flags 1 |        4 |      or 4-byte hash (short)   |         |     | optional  |
//! +---------+----------+-------------------------------+---------+-----+-----------+
//! section = tag (1), length (varint), body
//! ```

#[cfg(feature = "kv")]
pub mod average;
pub mod broadcast;
pub mod bulk;
mod cluster;
mod codec;
mod coordinate;
pub mod direct;
#[cfg(feature = "broadcast")]
pub mod flow;
#[cfg(feature = "broadcast")]
pub mod heads;
mod interests;
pub mod kv;
pub mod membership;
mod message;
pub mod overlay;
mod packet;
#[cfg(feature = "broadcast")]
pub mod pages;
mod probe;
pub mod progress;
mod receipt;
pub mod relay;
#[cfg(feature = "identities")]
mod signature;
#[cfg(feature = "broadcast")]
pub mod streamed;
#[cfg(all(test, feature = "broadcast", feature = "kv"))]
mod tests;
mod writer;

pub use cluster::ClusterKey;
pub use codec::{DecodeError, Item, List, NoSpace, Reader};
pub(crate) use packet::RawSection;
pub use packet::{Packet, Section, Sender, section_sizes};
#[cfg(feature = "identities")]
pub use signature::{Signature, Signatures};
pub use writer::Writer;

use crate::peer::Peer;

/// Reads a section that consists of one address.
pub(crate) fn read_peer<P: Peer>(body: &[u8]) -> Option<P> {
    let mut reader = Reader::plain(body);
    reader.peer().ok().filter(|_| reader.is_empty())
}

/// The version of the wire format: the high half of a packet's first byte.
pub const VERSION: u8 = 1;
/// Flag in the first byte: the sender is written in full.
pub const FLAG_FULL: u8 = 1;
/// Flag in the first byte: the packet is sealed, and has another header. A node without keys drops it.
pub const FLAG_SEALED: u8 = 2;
/// Flag in the first byte: the sender accepts frames, packets longer than a datagram, over a stream lane.
pub const FLAG_FRAMES: u8 = 4;
/// Flag in the first byte of a sealed packet: only one generation of one member can open it.
pub const FLAG_ADDRESSED: u8 = 8;

/// Section tags.
pub mod tag {
    /// Whether sections with this tag ask a question or answer one. A packet has at most one of them, so that one
    /// datagram never causes many answers.
    pub const fn is_conversation(tag: u8) -> bool {
        matches!(
            tag,
            PING..=WHO_ARE_YOU
                | MESSAGE_PULL
                | LINK
                | MESSAGE_COMPARE
                | MESSAGE_RECENT
                | MESSAGE_RECEIPT
                | RUMOURS
                | KV_QUESTION
                | KV_WANTS
                | KV_FETCH
                | AVERAGE_ASK
                | AVERAGE_ANSWER
                | RELAY..=PATH
        )
    }

    /// A probe: [`super::membership::Ping`].
    pub const PING: u8 = 1;
    /// The answer to a probe: [`super::membership::Probe`].
    pub const ACK: u8 = 2;
    /// Asks the receiver to probe another member: [`super::membership::PingRequest`].
    pub const PING_REQUEST: u8 = 3;
    /// Whether the other member answered: [`super::membership::PingReply`].
    pub const PING_REPLY: u8 = 4;
    /// Asks to join: [`super::membership::Join`].
    pub const JOIN: u8 = 5;
    /// Asks a joiner to prove its address: 8 bytes to repeat.
    pub const COOKIE: u8 = 6;
    /// Admits a joiner: the number of live members, and the joiner's generation.
    pub const WELCOME: u8 = 7;
    /// The receiver's short name is not known to the sender; empty.
    pub const WHO_ARE_YOU: u8 = 8;
    /// Updates of member records: [`super::membership::Record`]s.
    pub const UPDATES: u8 = 9;
    /// Hashes of the member table's buckets: [`super::membership::TableDigest`].
    pub const TABLE_DIGEST: u8 = 10;
    /// All records in a range of the table: [`super::membership::TablePage`].
    pub const TABLE_PAGE: u8 = 11;
    /// Requests metadata, hints and zones: ids.
    pub const PROFILE_REQUEST: u8 = 12;
    /// A member's metadata, hints and zone: [`super::membership::Profile`].
    pub const PROFILE: u8 = 13;
    /// A member did not answer the sender: [`super::membership::Suspicion`].
    pub const SUSPICION: u8 = 14;
    /// A suspected member answered the sender, or is the sender: its identity.
    pub const VETO: u8 = 15;
    /// Broadcast messages: [`super::broadcast::Message`]s.
    pub const MESSAGES: u8 = 16;
    /// Announces messages: [`super::broadcast::Announcement`]s.
    pub const MESSAGE_DIGEST: u8 = 17;
    /// Requests messages: [`super::broadcast::Wanted`]s.
    pub const MESSAGE_PULL: u8 = 18;
    /// Measures the path to a member, or requests, accepts and gives up a link of the overlay:
    /// [`LinkSection`](super::overlay::LinkSection).
    pub const LINK: u8 = 19;
    /// The sender's path to the root of the tree, for a neighbour: [`Advert`](super::overlay::Advert).
    pub const TREE_ADVERT: u8 = 20;
    /// Messages pushed along a link: a list of [`Pushed`](super::broadcast::Pushed).
    pub const PUSH: u8 = 21;
    /// Acknowledges pushed messages: a list of [`ShortId`](super::broadcast::ShortId).
    pub const PUSH_ACK: u8 = 22;
    /// Like `PUSH_ACK`, for messages that the sender had before, over a link that is not in its tree.
    pub const PRUNE: u8 = 23;
    /// Announces messages over a link: a list of [`ShortId`](super::broadcast::ShortId).
    pub const IHAVE: u8 = 24;
    /// Requests announced messages from a neighbour.
    pub const GRAFT: u8 = 25;
    /// Like `IHAVE`, but asks for an answer: `PUSH_ACK` or `GRAFT`.
    pub const ASK: u8 = 26;
    /// Like `GRAFT`, for messages whose origin's short name is unknown. The answer is `MESSAGES`.
    pub const GRAFT_NAMED: u8 = 27;
    /// Fingerprint of the messages that the sender holds: the XOR of their short ids, 4 bytes. It is sent with probes.
    pub const MESSAGE_FINGERPRINT: u8 = 28;
    /// Like `MESSAGE_DIGEST`, but asks for one in return.
    pub const MESSAGE_COMPARE: u8 = 29;
    /// Messages that the sender received in the last four seconds: a list of [`ShortId`](super::broadcast::ShortId),
    /// possibly empty. The answer is `MESSAGES` with others of that time.
    pub const MESSAGE_RECENT: u8 = 30;
    /// Asks whether a member has certain messages, or answers that: [`super::broadcast::Receipt`].
    pub const MESSAGE_RECEIPT: u8 = 31;
    /// New entries of the key-value map: [`super::kv::Entry`]s.
    pub const KV_ENTRIES: u8 = 32;
    /// Fingerprint of the sender's entries and of the versions that it has seen: 8 bytes.
    pub const KV_SUMMARY: u8 = 33;
    /// Versions that the sender has seen: [`super::kv::ContextPage`].
    pub const KV_CONTEXT: u8 = 34;
    /// A writer's surviving entries between two versions: [`super::kv::Delta`].
    pub const KV_DELTA: u8 = 35;
    /// Asks how much of a writer was seen, or answers that: [`super::kv::Receipt`].
    pub const KV_RECEIPT: u8 = 36;
    /// A question of a comparison that finds the keys in which two members differ. The answer is `KV_ANSWER`.
    pub const KV_QUESTION: u8 = 50;
    /// The answer to a `KV_QUESTION`.
    pub const KV_ANSWER: u8 = 51;
    /// Requests entries. The answer is `KV_STATES`.
    pub const KV_WANTS: u8 = 52;
    /// The sender's state of keys in which the two members differ: [`super::kv::States`].
    pub const KV_STATES: u8 = 53;
    /// A part of a key's state, or only its length: [`super::kv::Part`].
    pub const KV_PART: u8 = 54;
    /// Requests parts of a key's state: [`super::kv::Fetch`].
    pub const KV_FETCH: u8 = 55;
    /// How many writes of the key-value store the sender has seen, and which members lack some:
    /// [`super::progress::Progress`]. It is sent with probes while writes are made.
    pub const PROGRESS: u8 = 56;
    /// An estimate of the average of an aggregate. The answer is `AVERAGE_ANSWER`.
    pub const AVERAGE_ASK: u8 = 57;
    /// The total that the sender has given to the receiver while both averaged an aggregate.
    pub const AVERAGE_ANSWER: u8 = 58;
    /// Empty. It comes before `KV_SUMMARY` while the sender joins, and may lack the keys of its cluster.
    pub const KV_JOINING: u8 = 59;
    /// Empty. It comes before `KV_SUMMARY` while the sender has seen writes whose end it cannot prove.
    pub const KV_DOUBTING: u8 = 60;
    /// A question before a member forgets something, or its answer: [`super::kv::inquiry::Inquiry`].
    pub const KV_INQUIRY: u8 = 61;
    /// Short ids of the bodies that the sender wants. The answer is `BODY_HAVE`, repeated for a while on changes.
    pub const BODY_WANT: u8 = 40;
    /// Parts of a body that the sender has: [`super::bulk::Have`].
    pub const BODY_HAVE: u8 = 41;
    /// Requests parts of a body: [`super::bulk::Get`].
    pub const BODY_GET: u8 = 42;
    /// A part of a body: [`super::bulk::Part`].
    pub const BODY_PART: u8 = 43;
    /// Confirms bodies to a neighbour, or asks for that: a kind (1 byte), then short ids.
    pub const BODY_STATUS: u8 = 44;
    /// Orders runs of parts from a neighbour. The answers are `BODY_SPAN`s in frames.
    pub const BODY_ORDER: u8 = 45;
    /// Consecutive parts of a body, or the refusal of an order.
    pub const BODY_SPAN: u8 = 46;
    /// A direct message has arrived, and waits for the disk: [`super::direct::Held`].
    pub const DIRECT_HELD: u8 = 47;
    /// A direct message: [`super::direct::Message`].
    pub const DIRECT: u8 = 48;
    /// Acknowledges or refuses direct messages: [`super::direct::Answers`].
    pub const DIRECT_ACK: u8 = 49;
    /// The sender's network coordinate: [`super::membership::Coordinate`].
    pub const COORDINATE: u8 = 64;
    /// Short announcements of live members: [`super::membership::Notice`]s.
    pub const NOTICES: u8 = 65;
    /// Requests the records of members: short names, 4 bytes each.
    pub const RECORD_REQUEST: u8 = 66;
    /// The sender's cluster: a flag (1 byte: 1 if the sender's application named the receiver as a contact) and its
    /// identity (8 bytes, 0: none). It precedes a JOIN and a WELCOME, and some pings.
    pub const CLUSTER: u8 = 67;
    /// The address at which a joiner is seen: length (1 byte), address. It is sent with a WELCOME.
    pub const SEEN_AT: u8 = 68;
    /// Zeros that make a ping as long as a datagram may be.
    pub const PADDING: u8 = 69;
    /// The first byte of the id of the highest line in the sender's keyring, 0 for `unsealed`. It is sent in packets that
    /// go by another line.
    pub const KEY: u8 = 70;
    /// The highest number that the sender has had in a sealed packet from the receiver: 8 bytes. It is sent with
    /// WHO_ARE_YOU.
    pub const SEEN: u8 = 71;
    /// Signatures of the records and profiles in this packet, the first ones last. It is read from its end: the number
    /// of signatures (1 byte, 0 to 2), then before it each signature (64 bytes) after its public key (32 bytes).
    pub const SIGNATURES: u8 = 72;
    /// The sender has the key that it shares with the receiver alone, and asks the receiver to use it; empty.
    pub const PAIR: u8 = 73;
    /// A packet for another member, which the receiver should pass on: [`super::relay::Carried`].
    pub const RELAY: u8 = 80;
    /// A packet of another member, which the sender passes on: [`super::relay::Carried`].
    pub const RELAYED: u8 = 81;
    /// Tests a path to a member, or answers a test: [`super::relay::Path`].
    pub const PATH: u8 = 82;
    /// The sender is not reached at its address: the short name of its best relay, or 0.
    pub const VIA: u8 = 83;
    /// How far the rumours in this packet have spread: [`super::broadcast::Rumour`]s. If empty, it asks for the
    /// receiver's rumours.
    pub const RUMOURS: u8 = 96;
    /// Topics wanted on the sender's side of a link, or in the answer to this packet:
    /// [`Interests`](super::broadcast::Interests).
    pub const INTERESTS: u8 = 97;
    /// Asks how many of the sender's messages the receiver has.
    pub const FLOW_QUESTION: u8 = 98;
    /// The answer to `FLOW_QUESTION`. It may request missing messages.
    pub const FLOW_REPORT: u8 = 99;
    /// One hash of the sender's heads, or one for each bucket. The answer to the latter is `HEADS`.
    pub const HEAD_DIGEST: u8 = 100;
    /// The first and the last message of some origins.
    pub const HEADS: u8 = 101;
    /// Chooses the page of the receiver's digest that answers the `MESSAGE_COMPARE` after it.
    pub const MESSAGE_CURSOR: u8 = 102;
    /// That page.
    pub const MESSAGE_PAGE: u8 = 103;
    /// The ids that sections refer to. It is the last section, and missing if there are none.
    pub const IDS: u8 = 127;
}
