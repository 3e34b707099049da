//! The section that monitors key-value replication: how many writes a member has seen, and which members are lagging.

use super::Writer;
use super::codec::{DecodeError, Item, List, NoSpace, Reader};

/// The sender's replication progress. Encoding: `seen` (varint), then any number of [`Lagging`] reports.
#[derive(Clone, Copy, Debug)]
pub struct Progress<'a> {
    /// Number of writes that the sender has seen.
    pub seen: u64,
    /// The lag reports that the sender is gossiping.
    pub reports: List<'a, Lagging>,
}

impl<'a> Progress<'a> {
    /// Reads the body of a section.
    pub fn read(body: &'a [u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::plain(body);
        Ok(Self { seen: reader.varint()?, reports: List::read(&mut reader)? })
    }
}

/// A member's report that it is missing writes. Encoding: short name (4 bytes), then the other fields as varints.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lagging {
    /// The short name of the lagging member: a 4-byte hash of its id and generation. See [`super::ClusterKey::short`].
    pub member: u32,
    /// The time of the report in Unix seconds. Newer reports supersede older ones.
    pub at: u64,
    /// Number of missing writes, or 0 if the member has caught up.
    pub writes: u64,
    /// How long the oldest missing write has been missing, in milliseconds.
    pub millis: u64,
}

impl Item<'_> for Lagging {
    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let member = reader.u32()?;
        Ok(Self { member, at: reader.varint()?, writes: reader.varint()?, millis: reader.varint()? })
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        writer.u32(self.member)?;
        writer.varint(self.at)?;
        writer.varint(self.writes)?;
        writer.varint(self.millis)
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    #[test]
    fn truncated_progress_is_rejected() {
        let body = [5, 0, 0, 0, 9, 0x80, 0x01, 3, 7];
        let progress = Progress::read(&body).unwrap();
        let report = Lagging { member: 9, at: 128, writes: 3, millis: 7 };
        assert_eq!((progress.seen, progress.reports.iter().collect::<Vec<_>>()), (5, [report].to_vec()));
        for len in (0..body.len()).filter(|len| *len != 1) {
            assert!(Progress::read(&body[..len]).is_err(), "{len}");
        }
    }
}
