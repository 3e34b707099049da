//! The initiator side of set reconciliation. It holds all session state and chooses the cheapest way to find the
//! differences.

#[cfg(feature = "fast")]
use alloc::vec::Vec;

use gossip_collections::VecDeque;

#[cfg(feature = "fast")]
use crate::answer::cells_for;
#[cfg(feature = "fast")]
use crate::cell::CELL_BYTES;
use crate::cell::Cell;
use crate::codec::{DecodeError, Writer};
use crate::found::Found;
use crate::index::Index;
use crate::message::{Answer, Part, Question, SMALL};
use crate::pending::PendingRanges;
use crate::range::KeyRange;
#[cfg(feature = "fast")]
use crate::sketch::peel;

#[cfg(feature = "fast")]
/// How often the peer's set may change while its cells are being fetched before the session falls back to ranges.
const RESTARTS: u32 = 3;
#[cfg(feature = "fast")]
/// Differences may be clustered if at most this many of the set's sixteen parts differ.
const FEW_PARTS: usize = 12;
#[cfg(feature = "fast")]
/// Minimum number of differences per differing part to suspect clustering. To confirm it, one such part is split, and
/// fewer than `HALF_OF_PARTS` of its subranges must differ.
const MANY_IN_PART: usize = 16;
#[cfg(feature = "fast")]
const HALF_OF_PARTS: usize = 8;

/// One comparison of an [`Index`] with another one, which answers with [`Index::answer`].
///
/// ```text
/// poll_question --> (lost, twice, late) --> Index::answer --> (lost, twice, late) --> handle_answer
///                                                                                     poll_found
/// ```
/// The session starts with a summary, which shows whether the sets are equal and identifies the key if only one
/// differs. It then requests rateless IBLT cells or, if the differences are clustered or too numerous, compares key
/// ranges by splitting and listing them.
///
/// Messages may be lost, duplicated or delayed, so call [`Self::retry`] if no response arrives in time. Both indices
/// may change during a session. Such changes are found by this session or the next.
#[derive(Debug)]
pub struct Session {
    salt: u8,
    phase: Phase,
    ranges: PendingRanges,
    found: VecDeque<Found>,
    way: Option<DiffStrategy>,
}

/// The method by which a comparison finds differences.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DiffStrategy {
    /// None needed: the fingerprints are equal.
    Equal,
    /// Cells of a rateless IBLT.
    Cells,
    /// Ranges of keys, whose parts are compared, and lists of their items.
    Ranges,
}

#[derive(Debug)]
enum Phase {
    Summary {
        is_asked: bool,
    },
    #[cfg(feature = "fast")]
    /// Splits one part of the set to test whether differences are clustered. `found` buffers the results so far.
    Probe {
        cells: Cells,
        found: VecDeque<Found>,
    },
    #[cfg(feature = "fast")]
    Cells(Cells),
    Ranges,
}

#[cfg(feature = "fast")]
#[derive(Debug)]
struct Cells {
    /// The cells received from the other side.
    cells: Vec<Option<Cell>>,
    state: Option<u32>,
    restarts: u32,
    /// Number of cells wanted, from the first on.
    target: usize,
    /// Number of cells asked for, from the first on.
    asked: usize,
    /// Maximum number of cells to ask for: as many as are kept here, or as are worthwhile for a set of this size.
    limit: usize,
    is_limited_by_items: bool,
}

impl Session {
    /// Starts a comparison. The seed must be random, because it filters out responses to other sessions and prevents
    /// hash collisions from recurring in the next one.
    pub fn new(seed: u32) -> Self {
        let [salt, _, nonce @ ..] = seed.to_be_bytes();
        Self {
            salt,
            phase: Phase::Summary { is_asked: false },
            ranges: PendingRanges::new(u16::from_be_bytes(nonce)),
            found: VecDeque::new(),
            way: None,
        }
    }

    /// Writes the next request into `buf`, which must hold at least 508 bytes, and returns its length. Several requests
    /// may be in flight. Returns `None` if the session is waiting for responses or has nothing left to request.
    pub fn poll_question<K: AsRef<[u8]>>(&mut self, index: &Index<K>, buf: &mut [u8]) -> Option<usize> {
        let room = buf.len();
        let mut to = Writer::new(buf);
        let question = match &mut self.phase {
            Phase::Summary { is_asked: true } => return None,
            Phase::Summary { is_asked } => {
                *is_asked = true;
                let items = index.len() as u32;
                let strata = (items > SMALL).then(|| index.strata());
                Question::Summary { salt: self.salt, items, cell: index.cell(), strata }
            }
            #[cfg(feature = "fast")]
            Phase::Cells(cells) => cells.next_question(room)?,
            #[cfg(feature = "fast")]
            Phase::Probe { .. } => self.ranges.next_question(self.salt, room, true)?,
            Phase::Ranges => self.ranges.next_question(self.salt, room, false)?,
        };
        question.write(&mut to).ok().map(|()| to.len())
    }

    /// Handles a response, and returns whether it matches an outstanding request. Only such a response should reset a
    /// backoff, because retransmissions cause duplicates.
    ///
    /// # Errors
    /// If the bytes are not a valid response. The valid part before the error may have been used.
    pub fn handle_answer<K: AsRef<[u8]>>(&mut self, index: &Index<K>, answer: &[u8]) -> Result<bool, DecodeError> {
        match (Answer::decode(answer)?, &mut self.phase) {
            (Answer::Equal, Phase::Summary { .. }) => {
                self.phase = Phase::Ranges;
                self.way = Some(DiffStrategy::Equal);
            }
            #[cfg(feature = "fast")]
            (Answer::Cells { state, from: 0, cells }, Phase::Summary { .. }) => {
                self.phase = Phase::Cells(Cells::new(index, cells.len()));
                self.handle_cells(index, state, 0, &cells);
            }
            #[cfg(feature = "fast")]
            (Answer::Cells { state, from, cells }, Phase::Cells(known)) => {
                let is_duplicate = known.state == Some(state) && (from as usize) < known.received();
                self.handle_cells(index, state, from, &cells);
                return Ok(!is_duplicate);
            }
            #[cfg(not(feature = "fast"))]
            (Answer::Cells { from: 0, cells, .. }, Phase::Summary { .. }) => self.handle_sum(index, &cells),
            (Answer::Overview { estimate, part }, Phase::Summary { .. }) => self.choose(index, estimate, part),
            (Answer::Parts { nonce, parts }, Phase::Ranges) => {
                return Ok(self.ranges.handle_parts(index, self.salt, nonce, parts, &mut self.found)?.is_some());
            }
            #[cfg(feature = "fast")]
            (Answer::Parts { nonce, parts }, Phase::Probe { found, .. }) => {
                let Some(different) = self.ranges.handle_parts(index, self.salt, nonce, parts, found)? else {
                    return Ok(false);
                };
                self.end_probe(different);
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Schedules all outstanding requests for retransmission.
    pub fn retry(&mut self) {
        match &mut self.phase {
            Phase::Summary { is_asked } => *is_asked = false,
            #[cfg(feature = "fast")]
            Phase::Cells(cells) => cells.asked = cells.received(),
            #[cfg(feature = "fast")]
            Phase::Probe { .. } => self.ranges.retry(),
            Phase::Ranges => self.ranges.retry(),
        }
    }

    /// Returns the next difference.
    pub fn poll_found(&mut self) -> Option<Found> {
        self.found.pop_front()
    }

    /// The method in use, if already chosen. Ranges replace cells if these turn out to be too few.
    pub fn way(&self) -> Option<DiffStrategy> {
        self.way
    }

    /// Whether the comparison has ended.
    pub fn is_done(&self) -> bool {
        matches!(self.phase, Phase::Ranges) && self.ranges.is_done()
    }

    /// Whether some differences were skipped because too many turned up at once. Another comparison finds them.
    pub fn is_incomplete(&self) -> bool {
        self.ranges.is_incomplete()
    }

    /// Chooses between cells and ranges by how many parts of the set differ.
    #[cfg(feature = "fast")]
    fn choose<K: AsRef<[u8]>>(&mut self, index: &Index<K>, estimate: u32, part: Part) {
        self.phase = Phase::Ranges;
        self.way = Some(DiffStrategy::Ranges);
        if estimate as usize >= index.len() / 10 {
            self.ranges.set_dense();
        }
        let is_split = matches!(part, Part::Split { .. });
        let mut found = VecDeque::new();
        let different = self.ranges.handle_part(index, self.salt, KeyRange::all(), part, &mut found);
        let need = cells_for(estimate) as usize;
        // The estimate may be off by a factor of two. The first cells show how many are needed, and cost little if
        // ranges replace them.
        let cells = Cells::new(index, 0);
        let cells = Cells { target: (need * 2 / 3).min(cells.limit / 3).max(1), ..cells };
        if !is_split || need > 2 * cells.limit || self.ranges.is_done() {
            self.found.append(&mut found);
        } else if different > FEW_PARTS || (estimate as usize) < different * MANY_IN_PART {
            self.ranges.clear();
            self.phase = Phase::Cells(cells);
        } else {
            self.phase = Phase::Probe { cells, found };
        }
    }

    /// Continues with ranges.
    #[cfg(not(feature = "fast"))]
    fn choose<K: AsRef<[u8]>>(&mut self, index: &Index<K>, estimate: u32, part: Part) {
        self.phase = Phase::Ranges;
        self.way = Some(DiffStrategy::Ranges);
        if estimate as usize >= index.len() / 10 {
            self.ranges.set_dense();
        }
        self.ranges.handle_part(index, self.salt, KeyRange::all(), part, &mut self.found);
    }

    /// Ends the comparison if the sum of all items identifies the only different key. Otherwise asks for ranges.
    #[cfg(not(feature = "fast"))]
    fn handle_sum<K: AsRef<[u8]>>(&mut self, index: &Index<K>, cells: &[Cell]) {
        let difference = cells.first().and_then(|cell| cell.minus(index.cell()).single());
        let found = difference.and_then(|(hash, change)| index.found_key(hash, change));
        self.phase = Phase::Ranges;
        self.way = Some(if found.is_some() { DiffStrategy::Cells } else { DiffStrategy::Ranges });
        match found {
            Some(found) => self.found.push_back(found),
            None => self.ranges.ask(KeyRange::all()),
        }
    }

    #[cfg(feature = "fast")]
    fn end_probe(&mut self, different: usize) {
        match core::mem::replace(&mut self.phase, Phase::Ranges) {
            Phase::Probe { cells, .. } if different >= HALF_OF_PARTS && !self.ranges.is_dense() => {
                self.ranges.clear();
                self.phase = Phase::Cells(cells);
            }
            Phase::Probe { found, .. } => self.found.extend(found),
            _ => {}
        }
    }

    #[cfg(feature = "fast")]
    fn handle_cells<K: AsRef<[u8]>>(&mut self, index: &Index<K>, state: u32, from: u32, new: &[Cell]) {
        let Phase::Cells(cells) = &mut self.phase else { return };
        cells.take(state, from as usize, new);
        self.way = Some(DiffStrategy::Cells);
        if cells.restarts > RESTARTS || new.is_empty() {
            return self.turn_to_ranges();
        }
        if cells.received() < cells.target {
            return;
        }
        match cells.decode(index) {
            Some(found) => {
                self.found.extend(found);
                self.phase = Phase::Ranges;
            }
            None => {
                let target = cells.next_target(index);
                if cells.target == cells.limit || target > cells.limit + cells.limit / 8 {
                    return self.turn_to_ranges();
                }
                cells.target = target.min(cells.limit);
            }
        }
    }

    #[cfg(feature = "fast")]
    fn turn_to_ranges(&mut self) {
        if matches!(&self.phase, Phase::Cells(cells) if cells.is_limited_by_items) {
            self.ranges.set_dense();
        }
        self.phase = Phase::Ranges;
        self.way = Some(DiffStrategy::Ranges);
        self.ranges.ask(KeyRange::all());
    }
}

#[cfg(feature = "fast")]
impl Cells {
    /// Limits cells to three quarters of the size of a list of all items. Beyond that, ranges cost less.
    fn new<K: AsRef<[u8]>>(index: &Index<K>, target: usize) -> Self {
        let (kept, worthwhile) = (index.sketch().len(), (index.len() / 4).max(8));
        let limit = kept.min(worthwhile);
        let is_limited_by_items = worthwhile < kept;
        let target = target.clamp(1, limit);
        Self { cells: Vec::new(), state: None, restarts: 0, target, asked: 0, limit, is_limited_by_items }
    }

    fn next_question(&mut self, room: usize) -> Option<Question> {
        let missing = |at: &usize| self.cells.get(*at).copied().flatten().is_none();
        let from = (self.asked..self.target).find(missing)?;
        // An answer may be as long as a question.
        let count = (room.saturating_sub(12) / CELL_BYTES).clamp(1, self.target - from);
        self.asked = from + count;
        Some(Question::Cells { from: from as u32, count: count as u32 })
    }

    fn take(&mut self, state: u32, from: usize, new: &[Cell]) {
        if self.state.is_some_and(|known| known != state) {
            self.cells.clear();
            self.restarts += 1;
            self.asked = 0;
        }
        self.state = Some(state);
        let new = &new[..new.len().min(self.limit.saturating_sub(from))];
        let end = from + new.len();
        if !new.is_empty() && self.cells.len() < end {
            self.cells.resize(end, None);
        }
        for (at, cell) in (from..end).zip(new) {
            self.cells[at] = Some(*cell);
        }
        self.asked = self.asked.max(if from <= self.asked { end } else { 0 });
    }

    /// Number of cells received without a gap, from the first on.
    fn received(&self) -> usize {
        self.cells.iter().take_while(|cell| cell.is_some()).count()
    }

    fn differences<K: AsRef<[u8]>>(&self, index: &Index<K>) -> Vec<Option<Cell>> {
        let ours = index.sketch().cells(0);
        self.cells.iter().zip(ours).map(|(theirs, ours)| theirs.map(|theirs| theirs.minus(ours))).collect()
    }

    fn decode<K: AsRef<[u8]>>(&self, index: &Index<K>) -> Option<Vec<Found>> {
        let is_real = |hash, change| index.found_key(hash, change).is_some();
        let found = peel(&mut self.differences(index), is_real)?;
        Some(found.into_iter().filter_map(|(hash, change)| index.found_key(hash, change)).collect())
    }

    /// Estimates the number of cells needed from those received. Zero cells in their second half contain no different
    /// key. Cell i contains one of d different keys with probability 1 - exp(-2 d / (i + 2)).
    fn next_target<K: AsRef<[u8]>>(&self, index: &Index<K>) -> usize {
        let cells = self.differences(index);
        let (len, half) = (cells.len() as u64, cells.len() / 2);
        let zero = cells[half..].iter().flatten().filter(|cell| cell.is_zero()).count() as u64;
        let least = self.target + (self.target / 8).max(2);
        let estimate = match log2_256((len - half as u64) * 256, zero.max(1)) {
            _ if zero == 0 => 2 * len,
            // d = log * ln 2 / 256 * i / 2, where i is three quarters of `len` on average.
            log => log * 177 * len * 3 / (256 * 256 * 8),
        };
        least.max(cells_for(estimate as u32) as usize)
    }
}

#[cfg(feature = "fast")]
/// 256 * log2(a / (256 * b)), too low by at most a tenth of 256.
fn log2_256(a: u64, b: u64) -> u64 {
    let ratio = (a / b).max(256);
    let whole = u64::from(ratio.ilog2());
    (whole - 8) * 256 + ((ratio << 8) >> whole) - 256
}
