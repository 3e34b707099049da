//! Sections for gossip averaging, in which pairs of members exchange estimates of a cluster-wide aggregate.

use alloc::vec::Vec;

use super::Writer;
use super::codec::{DecodeError, Item, NoSpace, Reader};
pub use crate::aggregate::average::{Extremes, Sums};
use crate::aggregate::average::{MAX_BUCKETS, MAX_HASHES, MAX_TOP};
use crate::aggregate::{MAX_NAME, MAX_NUMBER};

/// Maximum absolute value of an averaged count, whether it is the total count or that of one histogram bucket. Averaged
/// counts are normally fractions from 0 to 1, but can leave that range while a response is in flight.
const MAX_SHARE: f64 = 4.0;
/// Maximum number of times that histogram buckets are merged. At this limit, all positive values share one bucket.
const MAX_MERGES: u8 = 15;

/// One side of a pairwise averaging exchange for an aggregate.
///
/// A request carries the sender's estimate. A response carries the cumulative amount that the sender has transferred to
/// the receiver while averaging their estimates.
#[derive(Clone, Debug, PartialEq)]
pub struct Average<'a> {
    /// The averaging period that this exchange belongs to.
    pub period: u64,
    /// Name of the aggregate.
    pub name: &'a str,
    /// The number of transfers (averaging steps) between the two members. In a request, this is the number of the
    /// receiver's transfers that the sender has applied. In a response, it is the number of transfers that `sums`
    /// includes.
    pub version: u32,
    /// The highest and lowest values seen so far.
    pub extremes: Extremes,
    /// In a request, the sender's estimate. In a response, the cumulative amount transferred to the receiver.
    pub sums: Sums,
}

impl<'a> Average<'a> {
    /// Reads the body of a section.
    pub fn read(body: &'a [u8]) -> Result<Self, DecodeError> {
        let reader = &mut Reader::plain(body);
        let (period, name) = (reader.varint()?, reader.blob(MAX_NAME)?);
        let name = core::str::from_utf8(name).map_err(|_| DecodeError::OutOfRange)?;
        let version = u32::try_from(reader.varint()?).map_err(|_| DecodeError::OutOfRange)?;
        let (extremes, sums) = (Extremes::read(reader)?, Sums::read(reader)?);
        if reader.is_empty() {
            Ok(Self { period, name, version, extremes, sums })
        } else {
            Err(DecodeError::OutOfRange)
        }
    }

    /// Writes the body of a section.
    pub fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        writer.varint(self.period)?;
        writer.blob(self.name.as_bytes())?;
        writer.varint(u64::from(self.version))?;
        writer.item(&self.extremes)?;
        writer.item(&self.sums)
    }
}

/// Reads a float, and rejects it unless it is between `-max` and `max`.
fn number(reader: &mut Reader<'_>, max: f64) -> Result<f64, DecodeError> {
    let number = f64::from_bits(reader.u64()?);
    if (-max..=max).contains(&number) { Ok(number) } else { Err(DecodeError::OutOfRange) }
}

fn count(reader: &mut Reader<'_>, max: usize) -> Result<usize, DecodeError> {
    Some(usize::from(reader.u8()?)).filter(|count| *count <= max).ok_or(DecodeError::OutOfRange)
}

/// Encoding, in order:
///
/// - whether any member has a value that it has not yet written to the key-value store (1 byte);
/// - the Unix time in milliseconds at which the oldest value was contributed (varint);
/// - the length of the list of highest values (1 byte), then each value (8 bytes) with its member's id;
/// - the lowest value (8 bytes), which is omitted if there are no values;
/// - the number of value hashes (1 byte), then the hashes in ascending order (4 bytes each).
impl Item<'_> for Extremes {
    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let (is_new, since) = (reader.flag()?, reader.varint()?);
        let mut extremes = Self { is_new, since, ..Self::default() };
        for _ in 0..count(reader, MAX_TOP)? {
            extremes.top.push((number(reader, MAX_NUMBER)?, reader.raw_id()?));
        }
        if !extremes.top.is_empty() {
            extremes.lowest = number(reader, MAX_NUMBER)?;
        }
        for _ in 0..count(reader, MAX_HASHES)? {
            extremes.hashes.push(reader.u32()?);
        }
        let is_sorted = extremes.hashes.is_sorted_by(|a, b| a < b);
        if is_sorted { Ok(extremes) } else { Err(DecodeError::NonCanonical) }
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        writer.u8(u8::from(self.is_new))?;
        writer.varint(self.since)?;
        writer.u8(self.top.len() as u8)?;
        for (number, member) in &self.top {
            writer.u64(number.to_bits())?;
            writer.bytes(member.as_bytes())?;
        }
        if !self.top.is_empty() {
            writer.u64(self.lowest.to_bits())?;
        }
        writer.u8(self.hashes.len() as u8)?;
        self.hashes.iter().try_for_each(|hash| writer.u32(*hash))
    }
}

/// Encoding: count, sum and sum of squares (8 bytes each), the number of times that the histogram's buckets have been
/// merged (1 byte), the number of buckets (1 byte), and then each bucket's index (2 bytes, two's complement, ascending)
/// and count (4 bytes).
impl Item<'_> for Sums {
    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let share = number(reader, MAX_SHARE)?;
        let largest = MAX_SHARE * MAX_NUMBER;
        let totals = [share, number(reader, largest)?, number(reader, largest * MAX_NUMBER)?];
        let merges = reader.u8()?;
        let mut buckets = Vec::with_capacity(count(reader, MAX_BUCKETS)?);
        for _ in 0..buckets.capacity() {
            let (bucket, count) = (reader.u16()? as i16, f64::from(f32::from_bits(reader.u32()?)));
            let follows = buckets.last().is_none_or(|(last, _)| *last < bucket);
            if !follows || !(-MAX_SHARE..=MAX_SHARE).contains(&count) {
                return Err(DecodeError::OutOfRange);
            }
            buckets.push((bucket, count));
        }
        if merges <= MAX_MERGES { Ok(Self { totals, buckets, merges }) } else { Err(DecodeError::OutOfRange) }
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        self.totals.iter().try_for_each(|total| writer.u64(total.to_bits()))?;
        writer.bytes(&[self.merges, self.buckets.len() as u8])?;
        for (bucket, count) in &self.buckets {
            writer.bytes(&bucket.to_be_bytes())?;
            writer.u32((*count as f32).to_bits())?;
        }
        Ok(())
    }
}
