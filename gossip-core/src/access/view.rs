//! A snapshot of one member's access state, from which the admin derives the next access list.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use gossip_collections::Cursor;

use super::card::{Card, Entry, read_all, read_u32, write_all};
use super::list::{List, encode_identity, read_identity};
use super::{AccessError, InviteId};
use crate::identity::{Identity, NodeId};

/// A member's access lists and the member certificates that it knows, returned by
/// [`Node::access_view`](crate::Node::access_view). It does not contain the cluster key.
#[derive(Clone)]
pub struct View {
    pub(super) cluster: String,
    pub(super) list: List,
    pub(super) rivals: Vec<List>,
    pub(super) own: Card,
    /// The cards (certificates) of other members. Their signatures have not been verified yet.
    pub(super) cards: Vec<Card>,
    pub(super) members: Vec<Identity>,
    pub(super) max_members: u32,
}

/// The state of an invite, and the members that joined with it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct InviteUse {
    /// Whether the invite was revoked, either directly or by expelling a member that joined with it.
    pub is_closed: bool,
    /// When the invite expires, as a Unix time in milliseconds.
    pub expires_ms: Option<u64>,
    /// The members that joined with the invite and are still admitted.
    pub members: Vec<NodeId>,
}

impl View {
    /// Returns the cluster label.
    pub fn cluster(&self) -> &str {
        &self.cluster
    }

    /// Returns the sequence number of the member's access list. It increases with each access change.
    pub fn number(&self) -> u32 {
        self.list.head.number
    }

    /// Returns when the member's access list was signed, as a Unix time in milliseconds by the admin's clock. An invite
    /// that expires before this time is refused.
    pub fn signed_ms(&self) -> u64 {
        u64::from(self.list.head.date) * 1000
    }

    pub(super) fn lists(&self) -> impl Iterator<Item = &List> + Clone {
        core::iter::once(&self.list).chain(&self.rivals)
    }

    pub(super) fn all_cards(&self) -> impl Iterator<Item = &Card> {
        core::iter::once(&self.own).chain(&self.cards)
    }

    fn admitted(&self) -> impl Iterator<Item = &Entry> {
        let cards = self.all_cards().map(|card| &card.entry).filter(|entry| self.list.admits(entry));
        self.list.body.kept.iter().map(|(entry, _)| entry).chain(cards)
    }

    /// Returns the invites that have been used or revoked. Unused invites are not recorded anywhere.
    pub fn invites(&self) -> BTreeMap<InviteId, InviteUse> {
        let closed = InviteUse { is_closed: true, ..InviteUse::default() };
        let mut invites: BTreeMap<_, _> = self.list.body.closed.iter().map(|(_, id)| (*id, closed.clone())).collect();
        for entry in self.admitted() {
            let invite = invites.entry(entry.invite.id).or_default();
            invite.is_closed = self.list.body.has_closed(&entry.invite);
            invite.expires_ms = entry.invite.expires_ms();
            if let Err(at) = invite.members.binary_search(&entry.member) {
                invite.members.insert(at, entry.member);
            }
        }
        invites
    }

    /// Returns whether any member persists the access list. If none does, the list is lost when all members stop.
    pub fn has_disk(&self) -> bool {
        self.admitted().any(|entry| entry.has_disk)
    }

    /// Serialises the view for transfer from a member to the admin's process.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = [&self.max_members.to_be_bytes()[..], &self.list.encode(), &self.own.encode()].concat();
        write_all(&mut out, &self.rivals, List::encode);
        write_all(&mut out, &self.cards, Card::encode);
        write_all(&mut out, &self.members, encode_identity);
        out.extend((self.cluster.len() as u32).to_be_bytes());
        out.extend(self.cluster.as_bytes());
        out
    }

    /// Deserialises the output of [`View::encode`].
    ///
    /// # Errors
    /// Returns [`AccessError::Damaged`] if the bytes are corrupt.
    pub fn decode(bytes: &[u8]) -> Result<Self, AccessError> {
        Self::read(&mut Cursor::new(bytes)).ok_or(AccessError::Damaged)
    }

    fn read(rest: &mut Cursor<'_>) -> Option<Self> {
        Some(Self {
            max_members: read_u32(rest)?,
            list: List::read(rest)?,
            own: Card::read(rest)?,
            rivals: read_all(rest, List::read)?,
            cards: read_all(rest, Card::read)?,
            members: read_all(rest, read_identity)?,
            cluster: String::from_utf8(read_u32(rest).and_then(|len| rest.bytes(len as usize))?.into()).ok()?,
        })
    }
}

impl fmt::Debug for View {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("View").field("number", &self.number()).finish_non_exhaustive()
    }
}
