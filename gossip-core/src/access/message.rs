//! The messages that members use to exchange the cluster key and the access list. No response is longer than its
//! request, which prevents traffic amplification.
//!
//! ```text
//! request  asks for                    response              encryption key is derived from
//! ASK      the cluster key             SAME, REFUSE or GIVE  any invite to the cluster
//! FETCH    a piece of the access list  PIECE                 the list's cluster key
//! ```

use alloc::vec::Vec;

use gossip_collections::Cursor;

use super::Refusal;
use super::card::{Card, read_u32};
use super::crypto::{KeyHash, Signature, WrappedKey};
use super::list::ListHead;

/// Length of the pieces in which an access list's body is downloaded. A packet with one piece fits into the smallest
/// allowed `transport.datagram_mtu`.
pub(super) const PIECE_LEN: usize = 448;
/// The refusal reasons, indexed by their wire code.
const REFUSALS: [Refusal; 3] = [Refusal::Closed, Refusal::Expired, Refusal::NoDate];

const ASK: u8 = 1;
const SAME: u8 = 2;
const REFUSE: u8 = 3;
const GIVE: u8 = 4;
const FETCH: u8 = 5;
const PIECE: u8 = 6;

#[derive(Clone, PartialEq)]
pub(super) struct Ask {
    /// The hash of the requester's cluster key, or zeros if it has none.
    pub(super) held: KeyHash,
    pub(super) ephemeral: [u8; 32],
    pub(super) card: Card,
    /// The request's signature, made with the requester's access key. The requester's card (certificate) certifies that
    /// key.
    pub(super) signature: Signature,
}

impl Ask {
    pub(super) fn signed_part(&self) -> Vec<u8> {
        [&self.held[..], &self.ephemeral, &self.card.encode()].concat()
    }
}

#[derive(Clone, PartialEq)]
pub(super) enum Answer {
    Same,
    Refuse(ListHead, Refusal),
    Give(ListHead, WrappedKey),
}

#[derive(Clone, PartialEq)]
pub(super) enum Message<'a> {
    Ask(Ask),
    /// The response to `Ask`. It echoes the request's ephemeral key, so that a recorded response cannot be replayed.
    Answer([u8; 32], Answer),
    Fetch(u32),
    Piece(u32, &'a [u8]),
}

impl<'a> Message<'a> {
    pub(super) fn encode(&self) -> Vec<u8> {
        match self {
            Self::Ask(ask) => [&[ASK], &ask.signed_part()[..], &ask.signature].concat(),
            Self::Answer(to, Answer::Same) => [&[SAME], &to[..]].concat(),
            Self::Answer(to, Answer::Refuse(head, why)) => [&[REFUSE], &to[..], &head.encode(), &[*why as u8]].concat(),
            Self::Answer(to, Answer::Give(head, key)) => [&[GIVE], &to[..], &head.encode(), key].concat(),
            Self::Fetch(index) => [&[FETCH], &index.to_be_bytes()[..], &[0; PIECE_LEN]].concat(),
            Self::Piece(index, bytes) => [&[PIECE], &index.to_be_bytes()[..], bytes].concat(),
        }
    }

    pub(super) fn decode(bytes: &'a [u8]) -> Option<Self> {
        let (kind, fields) = bytes.split_first()?;
        let rest = &mut Cursor::new(fields);
        let message = match *kind {
            ASK => Self::Ask(Ask {
                held: rest.array()?,
                ephemeral: rest.array()?,
                card: Card::read(rest)?,
                signature: rest.array()?,
            }),
            SAME => Self::Answer(rest.array()?, Answer::Same),
            REFUSE => Self::Answer(rest.array()?, Answer::Refuse(ListHead::read(rest)?, read_refusal(rest)?)),
            GIVE => Self::Answer(rest.array()?, Answer::Give(ListHead::read(rest)?, rest.array()?)),
            FETCH => Self::Fetch(read_u32(rest).filter(|_| rest.bytes(PIECE_LEN).is_some())?),
            PIECE => Self::Piece(read_u32(rest)?, rest.bytes(fields.len() - 4)?),
            _ => return None,
        };
        Some(message)
    }
}

fn read_refusal(rest: &mut Cursor<'_>) -> Option<Refusal> {
    let [code] = rest.array()?;
    REFUSALS.get(usize::from(code)).copied()
}
