//! The responder side of set reconciliation. It is stateless and answers each request from the index alone.

use alloc::vec::Vec;

#[cfg(feature = "fast")]
use crate::cell::CELL_BYTES;
use crate::cell::Cell;
use crate::codec::{DecodeError, NoSpace, Writer};
use crate::index::Index;
use crate::message::{Ask, Part, Question, SMALL};
use crate::range::{KeyRange, separator};
use crate::strata::Strata;
use crate::sum::Sum;

/// Maximum number of parts into which a range is split.
const PARTS: u32 = 16;
/// Ranges are split into parts of at least about half this many items.
const LEAST: u32 = 32;
/// Maximum size of a set that is listed whole if at least an eighth of it seems to differ.
const LIST_ALL: u32 = 1024;
#[cfg(feature = "fast")]
/// Minimum number of differences at which the session first checks whether they are clustered.
const MANY: u32 = 32;

#[cfg(feature = "fast")]
/// Number of cells needed for n differences: about 1.35 n + sqrt(n) (figure 4 of the rateless IBLT paper).
pub(crate) fn cells_for(differences: u32) -> u32 {
    let more = u64::from(differences) * 27 / 20 + u64::from(differences.isqrt()) + 1;
    u32::try_from(more).unwrap_or(u32::MAX)
}

impl<K: AsRef<[u8]>> Index<K> {
    /// Writes the response to a request from a [`Session`](crate::Session) into `buf`. Returns its length, or zero if
    /// the buffer is too short. About 300 bytes is always enough.
    ///
    /// # Errors
    /// If the bytes are not a valid request.
    pub fn answer(&self, question: &[u8], buf: &mut [u8]) -> Result<usize, DecodeError> {
        let mut to = Writer::new(buf);
        let written = match Question::decode(question)? {
            Question::Summary { salt, items, cell, strata } => {
                if cell == self.cell() && items as usize == self.len() {
                    to.u8(0)
                } else if self.is_one_key(cell.minus(self.cell())) {
                    self.answer_cells(&mut to, 0, 1)
                } else {
                    self.answer_summary(&mut to, salt, items, strata)
                }
            }
            Question::Cells { from, count } => self.answer_cells(&mut to, from, count),
            Question::Ranges { nonce, salt, most, asks } => self.answer_ranges(&mut to, (nonce, salt, most), &asks),
        };
        Ok(if written.is_ok() { to.len() } else { 0 })
    }

    fn is_one_key(&self, difference: Cell) -> bool {
        difference.single().is_some_and(|(hash, change)| self.found_key(hash, change).is_some())
    }

    fn answer_summary(&self, to: &mut Writer<'_>, salt: u8, items: u32, strata: Option<Strata>) -> Result<(), NoSpace> {
        let own = self.len() as u32;
        #[cfg(feature = "fast")]
        let estimate = strata.map_or(items.saturating_add(own), |strata| self.strata().estimate(&strata) as u32);
        #[cfg(not(feature = "fast"))]
        let estimate = strata.map_or(items.saturating_add(own), |_| items.max(own));
        // In cells, a different key takes four times as many bytes as any key in a list, and the true number of
        // differences may be twice the estimate.
        let list = own <= SMALL || own <= LIST_ALL && own / 8 <= estimate;
        #[cfg(feature = "fast")]
        if !list && estimate < MANY {
            return self.answer_cells(to, 0, cells_for(estimate));
        }
        to.u8(2)?;
        to.varint(u64::from(estimate))?;
        let all = Ask { range: KeyRange::all(), skip: 0 };
        if list { self.list(to, salt, &all, own, 0) } else { self.write_part(to, salt, LEAST, &all, true) }
    }

    #[cfg(feature = "fast")]
    fn answer_cells(&self, to: &mut Writer<'_>, from: u32, count: u32) -> Result<(), NoSpace> {
        let cells = self.sketch().cells(from as usize);
        to.u8(1)?;
        to.bytes(&self.state().to_be_bytes())?;
        to.varint(u64::from(from))?;
        let fitting = (count as usize).min(to.room() / CELL_BYTES);
        cells.take(fitting).try_for_each(|cell| to.bytes(&cell.to_bytes()))
    }

    /// Only the first cell is available, the sum of all items. An empty answer makes the session turn to ranges.
    #[cfg(not(feature = "fast"))]
    fn answer_cells(&self, to: &mut Writer<'_>, from: u32, count: u32) -> Result<(), NoSpace> {
        to.u8(1)?;
        to.bytes(&self.state().to_be_bytes())?;
        to.varint(u64::from(from))?;
        if from == 0 && count == 1 { to.bytes(&self.cell().to_bytes()) } else { Ok(()) }
    }

    fn answer_ranges(&self, to: &mut Writer<'_>, how: (u16, u8, u8), asks: &[Ask]) -> Result<(), NoSpace> {
        let (nonce, salt, most) = how;
        to.u8(3)?;
        to.bytes(&nonce.to_be_bytes())?;
        for (at, ask) in asks.iter().enumerate() {
            // The session requests ranges again if they did not fit.
            if self.write_part(to, salt, u32::from(most), ask, at == 0).is_err() {
                break;
            }
        }
        Ok(())
    }

    /// Lists a range of at most `most` items, and splits a longer one into parts that are not much shorter than that.
    /// Only the first list of a message may be cut.
    fn write_part(&self, to: &mut Writer<'_>, salt: u8, most: u32, ask: &Ask, is_first: bool) -> Result<(), NoSpace> {
        let (rank, items) = self.ranks(&ask.range);
        let is_list = ask.skip > 0 || items <= most;
        let mut parts = if is_list { 0 } else { PARTS.min(items.div_ceil(most.max(LEAST) / 2)) };
        // Reduce the number of parts if there is little room. Keys that no bound can separate are listed.
        while parts > 1 {
            let split = self.split(&ask.range, rank, items, parts);
            if matches!(&split, Part::Split { rest, .. } if rest.is_empty()) {
                break;
            }
            match split.write(&ask.range.low, to) {
                Ok(()) => return Ok(()),
                Err(NoSpace) if !is_first => return Err(NoSpace),
                Err(NoSpace) => parts /= 2,
            }
        }
        let room = (to.room().saturating_sub(5) / 4) as u32;
        let left = items.saturating_sub(ask.skip);
        if left > room && !is_first {
            return Err(NoSpace);
        }
        self.list(to, salt, ask, items, rank)
    }

    /// Bounds that split a range into parts of nearly equal size.
    fn bounds(&self, range: &KeyRange, rank: u32, items: u32, parts: u32) -> Vec<Vec<u8>> {
        let mut bounds: Vec<Vec<u8>> = Vec::new();
        for part in 1..parts {
            let at = rank + (u64::from(items) * u64::from(part) / u64::from(parts)) as u32;
            let mut around = self.at_rank(at.saturating_sub(1)).map(|slot| self.item(slot).key.as_ref());
            let (Some(before), Some(next)) = (around.next(), around.next()) else { continue };
            let above = bounds.last().unwrap_or(&range.low);
            bounds.extend(separator(before, next).filter(|bound| *bound > above.as_slice()).map(Vec::from));
        }
        bounds
    }

    fn split(&self, range: &KeyRange, rank: u32, items: u32, parts: u32) -> Part {
        let bounds = self.bounds(range, rank, items, parts);
        let mut below = self.before(&range.low).cell;
        let mut up_to = |sum: Sum| sum.cell.minus(core::mem::replace(&mut below, sum.cell));
        let mut cells: Vec<Cell> = bounds.iter().map(|bound| up_to(self.before(bound))).collect();
        cells.push(up_to(self.before_end(range)));
        Part::Split { first: cells[0], rest: bounds.into_iter().zip(cells.into_iter().skip(1)).collect() }
    }

    fn list(&self, to: &mut Writer<'_>, salt: u8, ask: &Ask, items: u32, rank: u32) -> Result<(), NoSpace> {
        let left = items.saturating_sub(ask.skip);
        let fitting = left.min((to.room().saturating_sub(5) / 4) as u32);
        let slots = self.at_rank(rank.saturating_add(ask.skip)).take(fitting as usize);
        let tags = slots.map(|slot| self.tag(slot, salt)).collect();
        Part::List { tags, is_cut: fitting < left }.write(&ask.range.low, to)
    }

    /// Splits a range into two halves with equal numbers of the items here.
    pub(crate) fn halves(&self, range: &KeyRange, rank: u32, items: u32) -> Option<[KeyRange; 2]> {
        let bounds = self.bounds(range, rank, items, 2);
        let middle = bounds.into_iter().next()?;
        let low = KeyRange { low: range.low.clone(), high: Some(middle.clone()) };
        Some([low, KeyRange { low: middle, high: range.high.clone() }])
    }

    /// Identifies the current state of the set.
    pub(crate) fn state(&self) -> u32 {
        let cell = self.cell().to_bytes();
        u32::from_be_bytes([cell[2], cell[3], cell[4], cell[5]])
    }
}
