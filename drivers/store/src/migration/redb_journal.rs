//! Reads the redb journals of versions 0.1.0 and 0.1.1, using an in-memory copy that is fully verified.

use std::panic::{self, AssertUnwindSafe};
use std::sync::{Mutex, PoisonError};

use redb::{Builder, Database, ReadableTable as _, TableDefinition};

use super::memory::Memory;
use crate::journal::{Batch, VALID_FIRST_NUMBERS};

/// The batches by number, without gaps. A value is the generation, 8 bytes, and then the writes.
pub(crate) const BATCHES: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("batches");
/// Size of redb's page cache, in bytes.
const CACHE: usize = 1 << 20;

/// A redb error, boxed because it is large.
#[derive(Debug)]
struct Refused(Box<redb::Error>);

impl<E: Into<redb::Error>> From<E> for Refused {
    fn from(error: E) -> Self {
        Self(Box::new(error.into()))
    }
}

/// Returns the number of the first batch, and all batches. Fails if a batch may be damaged.
pub(crate) fn read(bytes: Vec<u8>) -> Result<(u64, Vec<Batch>), String> {
    if bytes.is_empty() {
        return Err("it is empty".into());
    }
    quietly(|| {
        let mut builder = Builder::new();
        let mut db =
            builder.set_cache_size(CACHE).create_with_file_format_v3(true).create_with_backend(Memory::new(bytes))?;
        // redb 2 may also repair a healthy file after a crash. It verifies the checksums of the data that it keeps, and
        // `journal.mark` reveals whether any batches were lost.
        db.check_integrity()?;
        batches(&db)
    })
}

fn batches(db: &Database) -> Result<(u64, Vec<Batch>), Refused> {
    let transaction = db.begin_read()?;
    let table = transaction.open_table(BATCHES)?;
    let (mut first, mut batches) = (None, Vec::new());
    for entry in table.iter()? {
        let (number, value) = entry?;
        let number = number.value();
        let follows = VALID_FIRST_NUMBERS.contains(&number)
            && number.checked_sub(*first.get_or_insert(number)) == Some(batches.len() as u64);
        let Some((generation, writes)) = value.value().split_first_chunk::<8>().filter(|_| follows) else {
            let reason = format!("batch {number} is incomplete or out of order");
            return Err(redb::Error::Corrupted(reason).into());
        };
        batches.push(Batch { generation: u64::from_be_bytes(*generation), writes: writes.to_vec() });
    }
    Ok((first.unwrap_or(1), batches))
}

/// Runs `f`, and returns a panic as an error without printing it. redb trusts the headers of its file, so damaged ones
/// can make it panic.
fn quietly<T>(f: impl FnOnce() -> Result<T, Refused>) -> Result<T, String> {
    // The panic hook belongs to the whole process.
    static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());
    let guard = ONE_AT_A_TIME.lock().unwrap_or_else(PoisonError::into_inner);
    let hook = panic::take_hook();
    panic::set_hook(Box::new(|_| ()));
    let result = panic::catch_unwind(AssertUnwindSafe(f));
    panic::set_hook(hook);
    drop(guard);
    match result {
        Ok(result) => result.map_err(|Refused(error)| error.to_string()),
        Err(_) => Err("its headers contradict each other".into()),
    }
}
