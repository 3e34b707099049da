//! The subdirectory `results`, with task results that were evicted from memory. Each file is written once, is named by
//! a number, and holds a sequence of items that can be read separately.
//!
//! ```text
//! "gossipR1" | (start of the item 8 | its length 8)… | (item | checksum 8)…
//! ```

use std::fs::{self, File};
use std::io::{self, BufWriter, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};

use crate::error::{Error, ErrorKind};
use crate::{atomic, checksum, system};

const FOLDER: &str = "results";
const MAGIC: [u8; 8] = *b"gossipR1";
const HEADER_LEN: u64 = 8;
const TABLE_ROW_LEN: u64 = 16;
const CHECKSUM_LEN: u64 = 8;

/// The files with evicted task results. The lock on the data directory protects them, too.
#[derive(Debug)]
pub struct Results {
    folder: PathBuf,
}

impl Results {
    /// Uses the subdirectory of this data directory. The first write creates it.
    pub fn new(data_dir: &Path) -> Self {
        Self { folder: data_dir.join(FOLDER) }
    }

    /// Returns the number and the first item of each file, in ascending order. The item of a corrupt file is empty.
    /// Removes the remains of an interrupted write.
    pub fn list(&self) -> Result<Vec<(u64, Vec<u8>)>, Error> {
        let unreadable = |error: io::Error| Error::cannot("read", &self.folder, &error);
        let entries = match fs::read_dir(&self.folder) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries.map_err(unreadable)?,
        };

        let mut files = Vec::new();
        for entry in entries {
            let path = entry.map_err(unreadable)?.path();
            let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
            if name.strip_suffix(".new").is_some_and(|number| number.parse::<u64>().is_ok()) {
                remove(&path)?;
            } else if let Some(number) = name.parse::<u64>().ok().filter(|number| number.to_string() == name) {
                files.push((number, self.read_first_item(number)?));
            }
        }
        files.sort_unstable();
        Ok(files)
    }

    fn read_first_item(&self, number: u64) -> Result<Vec<u8>, Error> {
        match self.read(number, 0) {
            Err(error) if error.kind == ErrorKind::Damaged => {
                tracing::warn!("{error}; the task results in it are lost");
                Ok(Vec::new())
            }
            read => read,
        }
    }

    /// Creates a file from items that are given in chunks. It is durable when this returns.
    ///
    /// `total_bytes` is the size of all files, including this one. The write fails unless that much space stays free,
    /// so that results never fill the disk that keys and tasks need.
    pub fn write(&self, number: u64, items: &[Vec<impl AsRef<[u8]>>], total_bytes: u64) -> Result<(), Error> {
        atomic::create_folder(&self.folder).map_err(|error| Error::cannot("create", &self.folder, &error))?;
        let items: Vec<Vec<&[u8]>> = items.iter().map(|chunks| chunks.iter().map(AsRef::as_ref).collect()).collect();
        let needed = items.iter().map(|chunks| length(chunks)).fold(total_bytes, u64::saturating_add);
        if system::free_bytes(&self.folder).is_some_and(|free| free < needed) {
            let message = format!("{} would use more than half of the available disk space", self.folder.display());
            return Err(Error::new(ErrorKind::Full, &self.folder, message));
        }

        atomic::write_with(&self.folder, &number.to_string(), |file| write_items(file, &items))
            .map_err(|error| Error::cannot("write", &self.path(number), &error))
    }

    /// Reads one item of a file.
    pub fn read(&self, number: u64, item: usize) -> Result<Vec<u8>, Error> {
        let path = self.path(number);
        match File::open(&path).and_then(|mut file| read_item(&mut file, item as u64)) {
            Ok(Some(bytes)) => Ok(bytes),
            Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => Err(Error::cannot("read", &path, &error)),
            _ => Err(Error::damaged(&path, "it is truncated, or its checksum does not match")),
        }
    }

    /// Deletes files. A failure does not keep the other files from being deleted.
    pub fn delete(&self, numbers: &[u64]) -> Result<(), Error> {
        let mut outcome = Ok(());
        for number in numbers {
            outcome = outcome.and(remove(&self.path(*number)));
        }
        outcome
    }

    fn path(&self, number: u64) -> PathBuf {
        self.folder.join(number.to_string())
    }
}

fn remove(path: &Path) -> Result<(), Error> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(Error::cannot("remove", path, &error)),
        _ => Ok(()),
    }
}

fn length(chunks: &[&[u8]]) -> u64 {
    chunks.iter().map(|chunk| chunk.len() as u64).sum()
}

fn write_items(file: &mut File, items: &[Vec<&[u8]>]) -> io::Result<()> {
    let mut file = BufWriter::new(file);
    file.write_all(&MAGIC)?;

    let mut start = HEADER_LEN + TABLE_ROW_LEN * items.len() as u64;
    for chunks in items {
        file.write_all(&start.to_be_bytes())?;
        file.write_all(&length(chunks).to_be_bytes())?;
        start += length(chunks) + CHECKSUM_LEN;
    }
    for chunks in items {
        chunks.iter().try_for_each(|chunk| file.write_all(chunk))?;
        file.write_all(&checksum(chunks))?;
    }
    file.flush()
}

/// Returns `None` if the file is corrupt.
fn read_item(file: &mut File, item: u64) -> io::Result<Option<Vec<u8>>> {
    if read_word(file)? != MAGIC {
        return Ok(None);
    }
    file.seek(SeekFrom::Start(HEADER_LEN + TABLE_ROW_LEN * item))?;
    let start = u64::from_be_bytes(read_word(file)?);
    let len = u64::from_be_bytes(read_word(file)?);
    if start.saturating_add(len) > file.metadata()?.len() {
        return Ok(None);
    }

    let mut bytes = vec![0; usize::try_from(len).map_err(io::Error::other)?];
    file.seek(SeekFrom::Start(start))?;
    file.read_exact(&mut bytes)?;
    Ok((read_word(file)? == checksum(&[&bytes])).then_some(bytes))
}

fn read_word(file: &mut File) -> io::Result<[u8; 8]> {
    let mut word = [0; 8];
    file.read_exact(&mut word)?;
    Ok(word)
}
