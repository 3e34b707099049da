//! The state of one member from which an admin makes the next list.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use gossip_collections::Cursor;

use super::card::{Card, Entry, read_all, read_u32, write_all};
use super::list::{List, encode_identity, read_identity};
use super::{AccessError, InviteId};
use crate::identity::{Identity, NodeId};

/// A member's lists and cards, from [`Node::access_view`](crate::Node::access_view). It has no key.
#[derive(Clone)]
pub struct View {
    pub(super) cluster: String,
    pub(super) list: List,
    pub(super) rivals: Vec<List>,
    pub(super) own: Card,
    /// The cards of other members. Their signatures are not checked yet.
    pub(super) cards: Vec<Card>,
    pub(super) members: Vec<Identity>,
    pub(super) max_members: u32,
}

/// An invite, and the members that have come by it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct InviteUse {
    /// Whether it was revoked, or one of its members was expelled.
    pub is_closed: bool,
    /// The Unix time in milliseconds at which it expires.
    pub expires_ms: Option<u64>,
    /// The members that are still admitted.
    pub members: Vec<NodeId>,
}

impl View {
    /// The label of the cluster.
    pub fn cluster(&self) -> &str {
        &self.cluster
    }

    /// The number of the member's list. It counts the changes.
    pub fn number(&self) -> u32 {
        self.list.head.number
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

    /// The invites that were used or closed. Nobody keeps a record of the others.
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

    /// Whether some member saves the list. Otherwise it is lost when all stop.
    pub fn has_disk(&self) -> bool {
        self.admitted().any(|entry| entry.has_disk)
    }

    /// Returns the bytes for the way from a member to the admin's process.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = [&self.max_members.to_be_bytes()[..], &self.list.encode(), &self.own.encode()].concat();
        write_all(&mut out, &self.rivals, List::encode);
        write_all(&mut out, &self.cards, Card::encode);
        write_all(&mut out, &self.members, encode_identity);
        out.extend((self.cluster.len() as u32).to_be_bytes());
        out.extend(self.cluster.as_bytes());
        out
    }

    /// Reads those bytes.
    ///
    /// # Errors
    /// [`AccessError::Damaged`].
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
