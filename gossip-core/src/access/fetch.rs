//! Fetches the body of a list whose head and key this node was given.

use alloc::vec;
use alloc::vec::Vec;
use core::time::Duration;

use super::crypto::{Realm, Secret};
use super::list::{Grant, Head, List};
use super::message::PIECE_LEN;
use crate::lane::Lane;
use crate::seal::cipher::Key;
use crate::time::Instant;

/// Number of pieces that are requested at once. They take a third of a second at 256 kbit/s.
pub(super) const WINDOW: usize = 20;
/// Time without a piece after which the missing ones are requested again.
const RETRY_TIME: Duration = Duration::from_millis(400);
/// Number of such retries in a row after which the fetch is given up.
const MAX_RETRIES: u8 = 10;
/// Maximum number of givers that are asked in turn.
const MAX_SOURCES: usize = 4;

pub(super) struct Fetch<P> {
    pub(super) head: Head,
    pub(super) list_key: Key,
    pub(super) retry_at: Instant,
    key: Secret,
    sources: Vec<(P, Lane)>,
    bytes: Vec<u8>,
    is_missing: Vec<bool>,
    missing: usize,
    /// The first piece that this round has not requested.
    next: usize,
    retries: u8,
}

impl<P: Clone + PartialEq> Fetch<P> {
    /// The head's signature must have been checked, because its length is allocated.
    pub(super) fn new(realm: &Realm, now: Instant, head: Head, key: Secret) -> Self {
        let len = head.body_len as usize;
        let pieces = len.div_ceil(PIECE_LEN);
        Self {
            list_key: realm.list_key(&key),
            head,
            key,
            retry_at: now,
            sources: Vec::new(),
            bytes: vec![0; len],
            is_missing: vec![true; pieces],
            missing: pieces,
            next: 0,
            retries: 0,
        }
    }

    pub(super) fn add_source(&mut self, source: (P, Lane)) {
        self.sources.retain(|known| *known != source);
        self.sources.insert(0, source);
        self.sources.truncate(MAX_SOURCES);
    }

    /// Whether there are enough givers, and their pieces arrive.
    pub(super) fn is_supplied(&self) -> bool {
        self.sources.len() == MAX_SOURCES && usize::from(self.retries) < MAX_SOURCES
    }

    /// Begins a round of requests, and returns the giver to ask. `None` means that the fetch has failed.
    pub(super) fn begin_round(&mut self, now: Instant) -> Option<(P, Lane)> {
        let source = self.sources.first().filter(|_| self.retries < MAX_RETRIES)?.clone();
        self.sources.rotate_left(1);
        self.retries += 1;
        self.retry_at = now + RETRY_TIME;
        self.next = 0;
        Some(source)
    }

    pub(super) fn next_request(&mut self) -> Option<u32> {
        let index = self.next + self.is_missing.get(self.next..)?.iter().position(|is_missing| *is_missing)?;
        self.next = index + 1;
        Some(index as u32)
    }

    /// Returns whether the piece was missing.
    pub(super) fn insert(&mut self, now: Instant, index: usize, piece: &[u8]) -> bool {
        let place = self.bytes.chunks_mut(PIECE_LEN).nth(index);
        let Some(place) = place.filter(|place| place.len() == piece.len() && self.is_missing[index]) else {
            return false;
        };
        place.copy_from_slice(piece);
        self.is_missing[index] = false;
        self.missing -= 1;
        self.retries = 0;
        self.retry_at = now + RETRY_TIME;
        true
    }

    pub(super) fn is_complete(&self) -> bool {
        self.missing == 0
    }

    /// `None` if the pieces are not the head's body.
    pub(super) fn finish(self) -> Option<Grant> {
        Some(Grant { list: List::new(self.head, self.bytes)?, key: self.key })
    }
}
