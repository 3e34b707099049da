//! The bytes of a journal.
//!
//! ```text
//! head      "gossipJ2" | number of the first batch 8 | checksum 8
//! record    length of the writes 8 | generation 8 | 1 if it begins an append, else 0 | writes | checksum 8
//! ```
//! The checksum of a record also covers its number, so a record is valid only in its place.

use std::fs::File;
use std::io::{self, BufReader, Read as _, Seek as _, SeekFrom};

use super::Batch;
use crate::checksum;

const MAGIC: &[u8; 8] = b"gossipJ2";
/// The numbers with which a journal may begin. They leave room for any number of appends.
pub(super) const NUMBERS: std::ops::Range<u64> = 1..1 << 62;
pub(super) const HEAD: u64 = 24;
/// Bytes of a record beside its writes.
const FRAME: u64 = 25;

pub(super) fn head(first: u64) -> Vec<u8> {
    let first = first.to_be_bytes();
    [*MAGIC, first, checksum(&[MAGIC, &first])].concat()
}

pub(super) fn put(out: &mut Vec<u8>, number: u64, batch: &Batch, begins_append: bool) {
    let start = out.len();
    out.reserve(batch.writes.len() + FRAME as usize);
    out.extend_from_slice(&(batch.writes.len() as u64).to_be_bytes());
    out.extend_from_slice(&batch.generation.to_be_bytes());
    out.push(begins_append.into());
    out.extend_from_slice(&batch.writes);
    let sum = checksum(&[&number.to_be_bytes(), &out[start..]]);
    out.extend_from_slice(&sum);
}

pub(super) struct Record {
    pub(super) batch: Batch,
    pub(super) begins_append: bool,
    /// Whether its checksum matches.
    pub(super) is_valid: bool,
}

/// Reads records in their order.
#[derive(Debug)]
pub(super) struct Reader {
    file: BufReader<File>,
    /// Offset and number of the next record.
    pub(super) at: u64,
    pub(super) number: u64,
    end: u64,
}

impl Reader {
    /// Begins at a record, and reads no further than `end`.
    pub(super) fn new(mut file: File, (at, number): (u64, u64), end: u64) -> io::Result<Self> {
        file.seek(SeekFrom::Start(at))?;
        Ok(Self { file: BufReader::with_capacity(1 << 16, file), at, number, end })
    }

    /// Begins at the first record. Returns `None` if the head is damaged.
    pub(super) fn from_head(file: File) -> io::Result<Option<Self>> {
        let end = file.metadata()?.len();
        if end < HEAD {
            return Ok(None);
        }
        let mut reader = Self::new(file, (0, 0), end)?;
        let found: [[u8; 8]; 3] = [reader.array()?, reader.array()?, reader.array()?];
        (reader.at, reader.number) = (HEAD, u64::from_be_bytes(found[1]));
        Ok((NUMBERS.contains(&reader.number) && found.as_flattened() == head(reader.number)).then_some(reader))
    }

    /// Returns the next record, or `None` if the file ends before the record does.
    pub(super) fn read(&mut self) -> io::Result<Option<Record>> {
        let Some(room) = self.end.checked_sub(self.at + FRAME) else { return Ok(None) };
        let (len, generation, [flag]) = (self.array()?, self.array()?, self.array()?);
        if u64::from_be_bytes(len) > room {
            return Ok(None);
        }
        let mut writes = vec![0; usize::try_from(u64::from_be_bytes(len)).map_err(io::Error::other)?];
        self.file.read_exact(&mut writes)?;
        let is_valid = self.array()? == checksum(&[&self.number.to_be_bytes(), &len, &generation, &[flag], &writes]);
        (self.at, self.number) = (self.at + FRAME + writes.len() as u64, self.number + 1);
        let batch = Batch { generation: u64::from_be_bytes(generation), writes };
        Ok(Some(Record { batch, begins_append: flag == 1, is_valid }))
    }

    /// Returns the next batch of a file that was whole before.
    pub(super) fn read_valid(&mut self) -> io::Result<Batch> {
        let (number, record) = (self.number, self.read()?.filter(|record| record.is_valid));
        record
            .map(|record| record.batch)
            .ok_or_else(|| io::Error::other(format!("batch {number} has changed on the disk")))
    }

    fn array<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        let mut bytes = [0; N];
        self.file.read_exact(&mut bytes).map(|()| bytes)
    }
}
