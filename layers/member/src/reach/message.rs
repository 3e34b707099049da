//! The wire format of reachability tests: the request (*question*) that starts a round, probes (*tokens*), offers
//! and reports.
//!
//! ```text
//! question = round (8 bytes), time for tokens in ms (4), when all is over in Unix ms (8)
//! token    = 1 (1 byte), round (8)
//! report   = 2 (1 byte), round (8), number of this part (1), of how many (1), entries
//! offer    = 3 (1 byte), round (8), token for a test connection (16)
//! entry    = id (16), what is known of it (1): 1 a token was sent, 2 acknowledged, 4 its token came, 8 held down,
//!            plus 16 times the number of its TCP state
//! route    = first half of a member's id (8), first half of its relay's id (8), 128; in place of an entry
//! ```
//! Integers are big-endian.

use std::time::Duration;

use gossip_core::NodeId;

use super::ConnectionToken;

/// Maximum duration of a round.
pub(super) const MAX_TIMEOUT: Duration = Duration::from_secs(60);

const TOKEN: u8 = 1;
const REPORT: u8 = 2;
const OFFER: u8 = 3;
/// Sizes of an entry and of a report's header.
const ENTRY_BYTES: usize = 17;
const REPORT_HEADER_BYTES: usize = 11;
/// Maximum clock skew that does not make a current request look expired.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(30);

/// Asks all members to take part in a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RoundRequest {
    pub(super) round: u64,
    /// Time that each member waits for acknowledgements and tokens.
    pub(super) window: Duration,
    /// The round's deadline in Unix milliseconds, after which no member joins it.
    until: u64,
}

impl RoundRequest {
    /// Creates the request for a new round.
    pub(super) fn new(round: u64, unix_ms: u64, timeout: Duration) -> Self {
        // The remaining time is for reports, which may have to be resent as broadcasts.
        Self { round, window: timeout * 2 / 5, until: unix_ms.saturating_add(ms(timeout)) }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let window = u32::try_from(ms(self.window)).unwrap_or(u32::MAX);
        [&self.round.to_be_bytes()[..], &window.to_be_bytes(), &self.until.to_be_bytes()].concat()
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let (round, rest) = bytes.split_first_chunk()?;
        let (window, until) = rest.split_first_chunk()?;
        let window = Duration::from_millis(u32::from_be_bytes(*window).into()).min(MAX_TIMEOUT);
        Some(Self { round: u64::from_be_bytes(*round), window, until: u64::from_be_bytes(until.try_into().ok()?) })
    }

    /// Whether the round is over.
    pub(super) fn is_expired(&self, unix_ms: u64) -> bool {
        self.until.saturating_add(ms(CLOCK_TOLERANCE)) < unix_ms
    }
}

/// What one member knows about its link to another.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Link {
    /// The member sent a token to the other.
    pub(super) tried: bool,
    /// The other one acknowledged the token, so both directions work.
    pub(super) acknowledged: bool,
    /// The peer's token arrived.
    pub(super) heard: bool,
    /// The member considers the other one down, so it could not send a token.
    pub(super) down: bool,
    /// The entry describes a relay, and its id was built by [`route`].
    pub(super) is_route: bool,
    pub(super) tcp: Tcp,
}

/// What a report says about TCP connections to a member. The last three states describe the reporting member itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Tcp {
    #[default]
    Unknown = 0,
    /// A new connection has carried a frame in each direction.
    Works = 1,
    /// No new connection did, although the member offered to accept one.
    Blocked = 2,
    Accepts = 3,
    Disabled = 4,
    BehindNat = 5,
}

impl Tcp {
    fn from_number(number: u8) -> Self {
        let known = [Self::Works, Self::Blocked, Self::Accepts, Self::Disabled, Self::BehindNat];
        known.into_iter().find(|state| *state as u8 == number).unwrap_or_default()
    }
}

/// The id of the entry that says that `to` is reached through `via`.
pub(super) fn route(to: NodeId, via: NodeId) -> NodeId {
    let mut bytes = *to.as_bytes();
    bytes[8..].copy_from_slice(&via.as_bytes()[..8]);
    NodeId::from_bytes(bytes)
}

impl Link {
    fn bits(self) -> u8 {
        let Self { tried, acknowledged, heard, down, is_route, tcp } = self;
        u8::from(tried)
            | u8::from(acknowledged) << 1
            | u8::from(heard) << 2
            | u8::from(down) << 3
            | (tcp as u8) << 4
            | u8::from(is_route) << 7
    }

    fn from_bits(bits: u8) -> Self {
        let has = |bit: u8| bits & (1 << bit) != 0;
        let tcp = Tcp::from_number((bits >> 4) & 0b111);
        Self { tried: has(0), acknowledged: has(1), heard: has(2), down: has(3), is_route: has(7), tcp }
    }
}

/// A part of a member's report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Part {
    pub(super) number: u8,
    pub(super) of: u8,
    pub(super) links: Vec<(NodeId, Link)>,
}

/// The content of a direct message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Message {
    Token(u64),
    Report(u64, Part),
    Offer(u64, ConnectionToken),
}

impl Message {
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let (kind, rest) = bytes.split_first()?;
        let (round, rest) = rest.split_first_chunk()?;
        let round = u64::from_be_bytes(*round);
        match (*kind, rest) {
            (TOKEN, []) => Some(Self::Token(round)),
            (OFFER, token) => Some(Self::Offer(round, token.try_into().ok()?)),
            (REPORT, [number, of, entries @ ..]) if number < of && entries.len() % ENTRY_BYTES == 0 => {
                let link = |entry: &[u8]| {
                    let (id, bits) = entry.split_first_chunk()?;
                    Some((NodeId::from_bytes(*id), Link::from_bits(*bits.first()?)))
                };
                let links = entries.chunks(ENTRY_BYTES).map(link).collect::<Option<_>>()?;
                Some(Self::Report(round, Part { number: *number, of: *of, links }))
            }
            _ => None,
        }
    }
}

pub(super) fn token(round: u64) -> Vec<u8> {
    [&[TOKEN][..], &round.to_be_bytes()].concat()
}

pub(super) fn offer(round: u64, token: ConnectionToken) -> Vec<u8> {
    [&[OFFER][..], &round.to_be_bytes(), &token].concat()
}

/// Splits a report into parts of at most `max` bytes. Links that do not fit in 255 parts are omitted.
pub(super) fn report(round: u64, links: &[(NodeId, Link)], max: usize) -> Vec<Vec<u8>> {
    let each = (max.saturating_sub(REPORT_HEADER_BYTES) / ENTRY_BYTES).max(1);
    let links = &links[..links.len().min(each * usize::from(u8::MAX))];
    let parts: Vec<_> = if links.is_empty() { vec![links] } else { links.chunks(each).collect() };
    let of = u8::try_from(parts.len()).unwrap_or(u8::MAX);
    let part = |(number, links): (u8, &[(NodeId, Link)])| {
        let mut bytes = [&[REPORT][..], &round.to_be_bytes(), &[number, of]].concat();
        for (id, link) in links {
            bytes.extend_from_slice(id.as_bytes());
            bytes.push(link.bits());
        }
        bytes
    };
    (0..of).zip(parts).map(part).collect()
}

fn ms(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_question_survives_its_bytes_and_is_over_some_time_after_its_deadline() {
        let question = RoundRequest::new(7, 1_000, Duration::from_secs(5));
        assert_eq!(question.window, Duration::from_secs(2));
        assert_eq!(RoundRequest::decode(&question.encode()), Some(question));
        assert!(!question.is_expired(36_000) && question.is_expired(36_001));
        assert!(RoundRequest::decode(&question.encode()[1..]).is_none());
    }

    #[test]
    fn a_report_survives_its_parts() {
        let link = |bits| (NodeId::from_bytes([bits; 16]), Link::from_bits(bits % 16));
        let links: Vec<_> = (0..100).map(link).collect();
        let parts = report(7, &links, 1000);
        assert!(parts.len() == 2 && parts.iter().all(|part| part.len() <= 1000));
        let read: Vec<_> = parts
            .iter()
            .flat_map(|bytes| match Message::decode(bytes) {
                Some(Message::Report(7, Part { of: 2, links, .. })) => links,
                other => panic!("{other:?}"),
            })
            .collect();
        assert_eq!(read, links);
        assert_eq!(report(7, &[], 1000).len(), 1, "nothing to say is said");
    }

    /// `docs/internals/wire-format.md` has the same bytes.
    #[test]
    fn offers_and_tcp_states_have_their_golden_bytes() {
        let golden = b"\x03\0\0\0\0\0\0\0\x07ABCDEFGHIJKLMNOP";
        assert_eq!(offer(7, *b"ABCDEFGHIJKLMNOP"), golden);
        assert_eq!(Message::decode(golden), Some(Message::Offer(7, *b"ABCDEFGHIJKLMNOP")));
        assert_eq!(Message::decode(&golden[..24]), None);

        let states = [Tcp::Unknown, Tcp::Works, Tcp::Blocked, Tcp::Accepts, Tcp::Disabled, Tcp::BehindNat];
        for (tcp, bits) in states.into_iter().zip([0x01, 0x11, 0x21, 0x31, 0x41, 0x51]) {
            let link = Link { tried: true, tcp, ..Link::default() };
            assert_eq!((link.bits(), Link::from_bits(bits)), (bits, link));
        }
        assert_eq!([0x60, 0x70].map(Link::from_bits), [Link::default(); 2], "reserved states");
    }

    #[test]
    fn what_is_no_message_is_refused() {
        assert_eq!(Message::decode(&token(9)), Some(Message::Token(9)));
        let report = report(9, &[(NodeId::from_bytes([1; 16]), Link::default())], 1000).remove(0);
        let other_of = {
            let mut bytes = report.clone();
            bytes[10] = 0;
            bytes
        };
        for bad in [&b""[..], b"\x01short", &report[..27], &other_of, b"\x03........", b"\x01........x"] {
            assert_eq!(Message::decode(bad), None, "{bad:?}");
        }
    }
}
