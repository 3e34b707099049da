//! The format of a journal file: a header, followed by one record for each batch of writes.
//!
//! ```text
//! header    "gossipJ2" | number of the first batch 8 | checksum 8
//! record    length of the writes 8 | generation 8 | 1 if it begins an append, else 0 | writes | checksum 8
//! ```
//! Sizes are in bytes, and integers are big-endian. A record does not store its batch number, but its checksum covers
//! that number. So a record is valid only at its own position in the sequence.

use std::fs::File;
use std::io::{self, BufReader, Read as _, Seek as _, SeekFrom};

use super::Batch;
use crate::checksum;

const MAGIC: &[u8; 8] = b"gossipJ2";
/// The numbers that the first batch of a file may have. The upper limit keeps later numbers from overflowing.
pub(crate) const VALID_FIRST_NUMBERS: std::ops::Range<u64> = 1..1 << 62;
/// Length of the file's header in bytes.
pub(super) const HEADER_LEN: u64 = 24;
/// Bytes of a record besides its writes: length, generation, flag and checksum.
const RECORD_OVERHEAD: u64 = 25;
const READ_BUFFER_LEN: usize = 1 << 16;

/// Whether a record is the first of those that one append writes and syncs together.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PlaceInAppend {
    First,
    Later,
}

/// Returns the header of a file whose first batch has this number.
pub(super) fn encode_header(first_number: u64) -> Vec<u8> {
    let number_bytes = first_number.to_be_bytes();
    [*MAGIC, number_bytes, checksum(&[MAGIC, &number_bytes])].concat()
}

/// Appends the record of the batch with this number to `out`.
pub(super) fn encode(out: &mut Vec<u8>, number: u64, batch: &Batch, place: PlaceInAppend) {
    let record_start = out.len();
    out.reserve(batch.writes.len() + RECORD_OVERHEAD as usize);
    out.extend_from_slice(&(batch.writes.len() as u64).to_be_bytes());
    out.extend_from_slice(&batch.generation.to_be_bytes());
    out.push(u8::from(place == PlaceInAppend::First));
    out.extend_from_slice(&batch.writes);

    let record_checksum = checksum(&[&number.to_be_bytes(), &out[record_start..]]);
    out.extend_from_slice(&record_checksum);
}

/// A record as it was read from the file. It may be corrupt.
pub(super) struct Record {
    pub(super) batch: Batch,
    /// Whether the record is the first one of an append. All records before it were then synced.
    pub(super) begins_append: bool,
    /// Whether the record's checksum matches.
    pub(super) is_valid: bool,
}

/// The position of a record in a journal file.
#[derive(Clone, Copy, Debug)]
pub(super) struct Position {
    /// Bytes from the start of the file.
    pub(super) offset: u64,
    /// The number of the record's batch.
    pub(super) number: u64,
}

/// Reads the records of a journal file in order.
#[derive(Debug)]
pub(super) struct Reader {
    file: BufReader<File>,
    /// The position of the next record to read.
    pub(super) position: Position,
    /// The byte offset at which reading stops.
    end_offset: u64,
}

impl Reader {
    /// Creates a reader that begins with the record at `start`, and reads no further than `end_offset`.
    pub(super) fn new(mut file: File, start: Position, end_offset: u64) -> io::Result<Self> {
        file.seek(SeekFrom::Start(start.offset))?;
        Ok(Self { file: BufReader::with_capacity(READ_BUFFER_LEN, file), position: start, end_offset })
    }

    /// Reads the file's header, and returns a reader at the first record. Returns `None` if the header is damaged.
    pub(super) fn from_header(file: File) -> io::Result<Option<Self>> {
        let file_len = file.metadata()?.len();
        if file_len < HEADER_LEN {
            return Ok(None);
        }

        let mut reader = Self::new(file, Position { offset: 0, number: 0 }, file_len)?;
        let magic: [u8; 8] = reader.read_array()?;
        let number_bytes = reader.read_array()?;
        let stored_checksum = reader.read_array()?;

        let first_number = u64::from_be_bytes(number_bytes);
        let is_intact = [magic, number_bytes, stored_checksum].as_flattened() == encode_header(first_number);
        if !is_intact || !VALID_FIRST_NUMBERS.contains(&first_number) {
            return Ok(None);
        }
        reader.position = Position { offset: HEADER_LEN, number: first_number };
        Ok(Some(reader))
    }

    /// Returns the next record, valid or not. Returns `None` if no complete record is left.
    pub(super) fn read_record(&mut self) -> io::Result<Option<Record>> {
        let Some(max_writes_len) = self.end_offset.checked_sub(self.position.offset + RECORD_OVERHEAD) else {
            return Ok(None);
        };
        let len_bytes = self.read_array()?;
        let generation_bytes = self.read_array()?;
        let [append_flag] = self.read_array()?;

        let writes_len = u64::from_be_bytes(len_bytes);
        if writes_len > max_writes_len {
            return Ok(None);
        }
        let mut writes = vec![0; usize::try_from(writes_len).map_err(io::Error::other)?];
        self.file.read_exact(&mut writes)?;

        let stored_checksum = self.read_array()?;
        let number_bytes = self.position.number.to_be_bytes();
        let is_valid =
            stored_checksum == checksum(&[&number_bytes, &len_bytes, &generation_bytes, &[append_flag], &writes]);

        self.position.offset += RECORD_OVERHEAD + writes_len;
        self.position.number += 1;
        let batch = Batch { generation: u64::from_be_bytes(generation_bytes), writes };
        Ok(Some(Record { batch, begins_append: append_flag == 1, is_valid }))
    }

    /// Returns the next batch of a file that has been verified before. Fails if its record is now missing or corrupt.
    pub(super) fn read_batch(&mut self) -> io::Result<Batch> {
        let number = self.position.number;
        match self.read_record()? {
            Some(record) if record.is_valid => Ok(record.batch),
            _ => Err(io::Error::other(format!("batch {number} has changed on the disk"))),
        }
    }

    fn read_array<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        let mut bytes = [0; N];
        self.file.read_exact(&mut bytes)?;
        Ok(bytes)
    }
}
