//! Range-based set reconciliation (Meyer, "Range-Based Set Reconciliation", SRDS 2023), driven by one side. The other
//! side splits or lists each range whose fingerprint differs, until every difference is known. Questions are
//! independent, so a lost one is repeated. A fingerprint identifies the different key if there is only one.

use alloc::vec::Vec;

use gossip_collections::VecDeque;

use crate::cell::Cell;
use crate::codec::DecodeError;
use crate::found::Found;
use crate::index::Index;
use crate::message::{Ask, Part, Parts, Question};
use crate::range::KeyRange;
use crate::sum::Sum;

/// Maximum number of unanswered questions.
const OPEN: usize = 8;
/// Maximum number of queued ranges. Differences beyond that are left to the next comparison.
const WAITING: usize = 4096;
/// Maximum number of items in a range that is listed to the end.
const LISTED: usize = 65_536;
/// Best length of lists if few items differ, and if one in ten does.
const SPARSE: u8 = 32;
const DENSE: u8 = 255;
/// Approximate number of bytes that a range takes in an answer.
const ANSWER: usize = 160;
/// A range with more than this many times the other side's items is halved before its items are compared.
const UNEVEN: usize = 8;

/// The ranges that still have to be compared.
#[derive(Debug)]
pub(crate) struct PendingRanges {
    nonce: u16,
    /// A stack, which keeps the number of queued ranges small.
    waiting: Vec<PendingRange>,
    open: Vec<OpenQuestion>,
    /// Maximum number of items in a range that the other side should list.
    most: u8,
    is_incomplete: bool,
}

/// A question that has no answer yet.
#[derive(Debug)]
struct OpenQuestion {
    nonce: u16,
    asked: Vec<PendingRange>,
    /// Whether it must be sent again. It keeps its nonce, so that an answer which is only late still counts.
    is_overdue: bool,
}

/// A range and the part of its list received so far.
#[derive(Debug)]
struct PendingRange {
    ask: Ask,
    tags: Vec<u32>,
}

impl PendingRanges {
    pub(crate) fn new(nonce: u16) -> Self {
        Self { nonce, waiting: Vec::new(), open: Vec::new(), most: SPARSE, is_incomplete: false }
    }

    pub(crate) fn ask(&mut self, range: KeyRange) {
        self.push(PendingRange { ask: Ask { range, skip: 0 }, tags: Vec::new() });
    }

    /// Asks for long lists, which are best if many items differ.
    pub(crate) fn set_dense(&mut self) {
        self.most = DENSE;
    }

    #[cfg(feature = "fast")]
    pub(crate) fn is_dense(&self) -> bool {
        self.most == DENSE
    }

    #[cfg(feature = "fast")]
    pub(crate) fn clear(&mut self) {
        self.waiting.clear();
        self.open.clear();
    }

    /// Asks about as many ranges as fit into one answer, or about a single one in a probe.
    pub(crate) fn next_question(&mut self, salt: u8, room: usize, is_probe: bool) -> Option<Question> {
        let mut left = room.saturating_sub(5);
        while let Some(at) = self.open.iter().position(|open| open.is_overdue) {
            if self.open[at].asked.iter().map(PendingRange::bytes).sum::<usize>() <= left {
                self.open[at].is_overdue = false;
                return Some(self.open[at].to_question(salt, self.most));
            }
            self.open.remove(at).asked.into_iter().rev().for_each(|asked| self.push(asked));
        }

        if self.open.len() == if is_probe { 1 } else { OPEN } || self.waiting.is_empty() {
            return None;
        }
        // A range takes at most 266 bytes.
        let most = if is_probe { 1 } else { (room / ANSWER).max(1) };
        let mut asked = Vec::new();
        while let Some(bytes) =
            self.waiting.last().map(PendingRange::bytes).filter(|bytes| asked.len() < most && *bytes <= left)
        {
            left -= bytes;
            asked.extend(self.waiting.pop());
        }
        if asked.is_empty() {
            return None;
        }
        self.nonce = self.nonce.wrapping_add(1);
        self.open.push(OpenQuestion { nonce: self.nonce, asked, is_overdue: false });
        self.open.last().map(|open| open.to_question(salt, self.most))
    }

    /// Returns the number of different parts in the ranges that were split. None if `nonce` is unknown.
    pub(crate) fn handle_parts<K: AsRef<[u8]>>(
        &mut self,
        index: &Index<K>,
        salt: u8,
        nonce: u16,
        mut parts: Parts<'_>,
        found: &mut VecDeque<Found>,
    ) -> Result<Option<usize>, DecodeError> {
        let Some(at) = self.open.iter().position(|open| open.nonce == nonce) else { return Ok(None) };
        let mut asked = self.open.swap_remove(at).asked.into_iter();
        let (mut result, mut different) = (Ok(()), 0);
        while let Some(next) = asked.as_slice().first().filter(|_| !parts.is_empty()) {
            match parts.next(&next.ask.range) {
                Ok(part) => different += asked.next().map_or(0, |next| self.take(index, salt, next, part, found)),
                Err(error) => {
                    result = Err(error);
                    break;
                }
            }
        }
        if result.is_ok() && !parts.is_empty() {
            result = Err(DecodeError::TrailingBytes);
        }
        // Request the ranges that did not fit in the response again.
        asked.rev().for_each(|left| self.push(left));
        result.map(|()| Some(different))
    }

    /// Returns the number of different parts if the range was split.
    pub(crate) fn handle_part<K: AsRef<[u8]>>(
        &mut self,
        index: &Index<K>,
        salt: u8,
        range: KeyRange,
        part: Part,
        found: &mut VecDeque<Found>,
    ) -> usize {
        self.take(index, salt, PendingRange { ask: Ask { range, skip: 0 }, tags: Vec::new() }, part, found)
    }

    pub(crate) fn retry(&mut self) {
        for open in &mut self.open {
            open.is_overdue = true;
        }
    }

    pub(crate) fn is_done(&self) -> bool {
        self.waiting.is_empty() && self.open.is_empty()
    }

    pub(crate) fn is_incomplete(&self) -> bool {
        self.is_incomplete
    }

    fn push(&mut self, asked: PendingRange) {
        if self.waiting.len() < WAITING {
            self.waiting.push(asked);
        } else {
            self.is_incomplete = true;
        }
    }

    fn take<K: AsRef<[u8]>>(
        &mut self,
        index: &Index<K>,
        salt: u8,
        asked: PendingRange,
        part: Part,
        found: &mut VecDeque<Found>,
    ) -> usize {
        match part {
            Part::Split { first, rest } => {
                let KeyRange { low, high } = asked.ask.range;
                let highs: Vec<_> = rest.iter().map(|(bound, _)| Some(bound.clone())).chain([high]).collect();
                let mut below = index.before(&low);
                let mut different = 0;
                for ((low, cell), high) in [(low, first)].into_iter().chain(rest).zip(highs) {
                    let range = KeyRange { low, high };
                    if range.is_valid() {
                        let before = core::mem::replace(&mut below, index.before_end(&range));
                        different += usize::from(self.compare(index, range, cell, below.minus(before), found));
                    }
                }
                different
            }
            Part::List { tags, is_cut } => {
                self.handle_list(index, salt, asked, tags, is_cut, found);
                0
            }
        }
    }

    /// Returns whether a range's local sum, `ours`, differs from the peer's sum, `cell`.
    fn compare<K: AsRef<[u8]>>(
        &mut self,
        index: &Index<K>,
        range: KeyRange,
        cell: Cell,
        ours: Sum,
        found: &mut VecDeque<Found>,
    ) -> bool {
        let difference = cell.minus(ours.cell);
        if difference.is_zero() {
            return false;
        }
        let single = difference.single().and_then(|(hash, change)| index.found_key(hash, change));
        if let Some(single) = single {
            found.push_back(single);
        } else if ours.items == 0 {
            found.push_back(Found::All(range));
        } else if cell.is_zero() {
            found.push_back(Found::Range { range, salt: 0, tags: Vec::new() });
        } else {
            self.ask(range);
        }
        true
    }

    fn handle_list<K: AsRef<[u8]>>(
        &mut self,
        index: &Index<K>,
        salt: u8,
        mut asked: PendingRange,
        new: Vec<u32>,
        is_cut: bool,
        found: &mut VecDeque<Found>,
    ) {
        asked.tags.extend(new);
        if is_cut {
            if asked.tags.len() > LISTED {
                self.is_incomplete = true;
                return;
            }
            asked.ask.skip = asked.tags.len() as u32;
            return self.push(asked);
        }
        let PendingRange { ask: Ask { range, .. }, mut tags } = asked;
        let (rank, items) = index.ranks(&range);
        if !tags.is_empty()
            && items as usize > 256 + UNEVEN * tags.len()
            && let Some(halves) = index.halves(&range, rank, items)
        {
            return halves.into_iter().for_each(|half| self.ask(half));
        }
        tags.sort_unstable();
        found.push_back(Found::Range { range, salt, tags });
    }
}

impl OpenQuestion {
    fn to_question(&self, salt: u8, most: u8) -> Question {
        let asks = self.asked.iter().map(|asked| asked.ask.clone()).collect();
        Question::Ranges { nonce: self.nonce, salt, most, asks }
    }
}

impl PendingRange {
    fn bytes(&self) -> usize {
        self.ask.range.low.len() + self.ask.range.high.as_ref().map_or(0, Vec::len) + 12
    }
}
