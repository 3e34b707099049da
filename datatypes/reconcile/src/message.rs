//! The wire format of reconciliation requests (*questions*) and responses (*answers*). Each message is self-contained,
//! fits the buffer that it is written to, and is decoded without any state.
//!
//! ```text
//! question  summary   0 salt items cell [strata, if more than 48 items]
//!           cells     1 from count
//!           ranges    2 nonce(2) salt most (range skip)...      ranges of at most `most` items are to be listed
//! answer    equal     0
//!           cells     1 state(4) from cell...
//!           overview  2 estimate part
//!           parts     3 nonce(2) part...
//! part      varint count << 2 | kind, then
//!           split 0   cell of the first part, then (bound cell) for each further part of the range
//!           list  1   tag (4) of each item of the range after the first `skip`, in the order of the keys
//!           cut   2   an incomplete list
//! ```
//! An IBLT cell takes 12 bytes. A range is two bounds, each prefix-compressed against the previous bound.

use alloc::vec::Vec;

use crate::cell::Cell;
use crate::codec::{DecodeError, NoSpace, Reader, Writer};
use crate::range::KeyRange;
use crate::strata::{STRATA, Strata};

/// Maximum size of a set whose summary has no strata, since it is small enough to be listed.
pub(crate) const SMALL: u32 = 48;

/// A question about a range. If the answer is a list, it begins after `skip` items.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Ask {
    pub(crate) range: KeyRange,
    pub(crate) skip: u32,
}

impl Ask {
    pub(crate) fn write(&self, before: &[u8], to: &mut Writer<'_>) -> Result<(), NoSpace> {
        to.whole(|to| {
            to.range(before, &self.range)?;
            to.varint(u64::from(self.skip))
        })
    }
}

#[derive(Debug)]
pub(crate) enum Question {
    Summary { salt: u8, items: u32, cell: Cell, strata: Option<Strata> },
    Cells { from: u32, count: u32 },
    Ranges { nonce: u16, salt: u8, most: u8, asks: Vec<Ask> },
}

impl Question {
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut from = Reader::new(bytes);
        let question = match from.u8()? {
            0 => {
                let (salt, items, cell) = (from.u8()?, from.count()?, from.cell()?);
                let strata = if items > SMALL { Some(Strata(from.array::<STRATA>()?)) } else { None };
                Self::Summary { salt, items, cell, strata }
            }
            1 => Self::Cells { from: from.count()?, count: from.count()? },
            2 => {
                let (nonce, salt, most) = (u16::from_be_bytes(from.array()?), from.u8()?, from.u8()?);
                let mut asks: Vec<Ask> = Vec::new();
                while !from.is_empty() {
                    let before = asks.last().and_then(|ask| ask.range.high.as_deref()).unwrap_or_default();
                    asks.push(Ask { range: from.range(before)?, skip: from.count()? });
                }
                Self::Ranges { nonce, salt, most, asks }
            }
            _ => return Err(DecodeError::UnknownKind),
        };
        from.end().map(|()| question)
    }

    pub(crate) fn write(&self, to: &mut Writer<'_>) -> Result<(), NoSpace> {
        match self {
            Self::Summary { salt, items, cell, strata } => {
                to.bytes(&[0, *salt])?;
                to.varint(u64::from(*items))?;
                to.bytes(&cell.to_bytes())?;
                strata.map_or(Ok(()), |strata| to.bytes(&strata.0))
            }
            Self::Cells { from, count } => {
                to.u8(1)?;
                to.varint(u64::from(*from))?;
                to.varint(u64::from(*count))
            }
            Self::Ranges { nonce, salt, most, asks } => {
                to.u8(2)?;
                to.bytes(&nonce.to_be_bytes())?;
                to.bytes(&[*salt, *most])?;
                let mut before: &[u8] = &[];
                asks.iter().try_for_each(|ask| {
                    ask.write(before, to)?;
                    before = ask.range.high.as_deref().unwrap_or_default();
                    Ok(())
                })
            }
        }
    }
}

#[derive(Debug)]
pub(crate) enum Answer<'a> {
    Equal,
    /// `state` identifies the set that the cells belong to. Cells of different states cannot be combined.
    Cells {
        #[cfg_attr(not(feature = "fast"), expect(dead_code, reason = "at most one cell is taken"))]
        state: u32,
        from: u32,
        cells: Vec<Cell>,
    },
    /// A description of the whole set, and the estimated number of different keys.
    Overview {
        estimate: u32,
        part: Part,
    },
    Parts {
        nonce: u16,
        parts: Parts<'a>,
    },
}

impl<'a> Answer<'a> {
    pub(crate) fn decode(bytes: &'a [u8]) -> Result<Self, DecodeError> {
        let mut from = Reader::new(bytes);
        let answer = match from.u8()? {
            0 => Self::Equal,
            1 => {
                let (state, first) = (u32::from_be_bytes(from.array()?), from.count()?);
                let mut cells = Vec::new();
                while !from.is_empty() {
                    cells.push(from.cell()?);
                }
                Self::Cells { state, from: first, cells }
            }
            2 => Self::Overview { estimate: from.count()?, part: Part::read(&[], &mut from)? },
            3 => return Ok(Self::Parts { nonce: u16::from_be_bytes(from.array()?), parts: Parts(from) }),
            _ => return Err(DecodeError::UnknownKind),
        };
        from.end().map(|()| answer)
    }
}

/// Descriptions of several ranges in a row. Reading one needs its range, since bounds refer to the lower end.
#[derive(Debug)]
pub(crate) struct Parts<'a>(Reader<'a>);

impl Parts<'_> {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn next(&mut self, range: &KeyRange) -> Result<Part, DecodeError> {
        Part::read(&range.low, &mut self.0)
    }
}

/// The description of a range.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Part {
    /// The cell of the first part, then the lower bound and cell of each further part.
    Split {
        first: Cell,
        rest: Vec<(Vec<u8>, Cell)>,
    },
    List {
        tags: Vec<u32>,
        is_cut: bool,
    },
}

impl Part {
    fn read(low: &[u8], from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let head = from.count()?;
        let count = head >> 2;
        match head & 3 {
            0 if count > 0 => {
                let first = from.cell()?;
                let mut rest: Vec<(Vec<u8>, Cell)> = Vec::new();
                for _ in 1..count {
                    let before = rest.last().map_or(low, |(bound, _)| bound);
                    let bound = from.bound(before)?.filter(|bound| bound.as_slice() > before);
                    rest.push((bound.ok_or(DecodeError::OutOfRange)?, from.cell()?));
                }
                Ok(Self::Split { first, rest })
            }
            kind @ (1 | 2) => Ok(Self::List { tags: from.tags(count)?, is_cut: kind == 2 }),
            _ => Err(DecodeError::OutOfRange),
        }
    }

    pub(crate) fn write(&self, low: &[u8], to: &mut Writer<'_>) -> Result<(), NoSpace> {
        to.whole(|to| match self {
            Self::Split { first, rest } => {
                to.usize((rest.len() + 1) << 2)?;
                to.bytes(&first.to_bytes())?;
                let mut before = low;
                rest.iter().try_for_each(|(bound, cell)| {
                    to.bound(before, Some(bound))?;
                    before = bound;
                    to.bytes(&cell.to_bytes())
                })
            }
            Self::List { tags, is_cut } => {
                to.usize(tags.len() << 2 | if *is_cut { 2 } else { 1 })?;
                to.tags(tags)
            }
        })
    }
}
