//! Downloads the body of an access list in pieces, after this node has received the list's header and key.

use alloc::vec;
use alloc::vec::Vec;
use core::time::Duration;

use super::crypto::{Realm, Secret};
use super::list::{Grant, List, ListHead};
use super::message::PIECE_LEN;
use crate::lane::Lane;
use crate::seal::cipher::Key;
use crate::time::Instant;

/// Number of pieces requested concurrently. Transferring that many takes a third of a second at 256 kbit/s.
pub(super) const WINDOW: usize = 20;
/// The missing pieces are requested again if none arrives for this long.
const RETRY_TIMEOUT: Duration = Duration::from_millis(400);
/// Number of consecutive retries after which the download is abandoned.
const MAX_RETRIES: u8 = 10;
/// Maximum number of members to download the list from. They are used round-robin.
const MAX_SOURCES: usize = 4;

pub(super) struct Fetch<P> {
    pub(super) head: ListHead,
    pub(super) list_key: Key,
    pub(super) retry_at: Instant,
    key: Secret,
    sources: Vec<(P, Lane)>,
    bytes: Vec<u8>,
    is_missing: Vec<bool>,
    missing: usize,
    /// Index of the first piece that has not been requested in this round.
    next: usize,
    retries: u8,
}

impl<P: Clone + PartialEq> Fetch<P> {
    /// Starts a download. The caller must have verified the header's signature, because this allocates a buffer of the
    /// length given in the header.
    pub(super) fn new(realm: &Realm, now: Instant, head: ListHead, key: Secret) -> Self {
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

    /// Whether the download already has enough members to fetch from, and pieces are arriving.
    pub(super) fn has_enough_sources(&self) -> bool {
        self.sources.len() == MAX_SOURCES && usize::from(self.retries) < MAX_SOURCES
    }

    /// Starts a round of requests and returns the source to use, or `None` if the download has failed.
    pub(super) fn begin_round(&mut self, now: Instant) -> Option<(P, Lane)> {
        let source = self.sources.first().filter(|_| self.retries < MAX_RETRIES)?.clone();
        self.sources.rotate_left(1);
        self.retries += 1;
        self.retry_at = now + RETRY_TIMEOUT;
        self.next = 0;
        Some(source)
    }

    pub(super) fn next_request(&mut self) -> Option<u32> {
        let index = self.next + self.is_missing.get(self.next..)?.iter().position(|is_missing| *is_missing)?;
        self.next = index + 1;
        Some(index as u32)
    }

    /// Stores a piece, and returns whether it was missing.
    pub(super) fn insert(&mut self, now: Instant, index: usize, piece: &[u8]) -> bool {
        let place = self.bytes.chunks_mut(PIECE_LEN).nth(index);
        let Some(place) = place.filter(|place| place.len() == piece.len() && self.is_missing[index]) else {
            return false;
        };
        place.copy_from_slice(piece);
        self.is_missing[index] = false;
        self.missing -= 1;
        self.retries = 0;
        self.retry_at = now + RETRY_TIMEOUT;
        true
    }

    pub(super) fn is_complete(&self) -> bool {
        self.missing == 0
    }

    /// Completes the download. Returns `None` if the assembled body does not match the header.
    pub(super) fn finish(self) -> Option<Grant> {
        Some(Grant { list: List::new(self.head, self.bytes)?, key: self.key })
    }
}
