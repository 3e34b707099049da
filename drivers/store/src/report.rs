//! Reads and writes `report.json`, a JSON object that summarises the agent's last 24 hours. Since version 0.1.3, its
//! first field is a checksum.

use std::path::Path;

use crate::error::Error;
use crate::{atomic, checksum};

const FILE: &str = "report.json";
/// The beginning of a file with a checksum.
const MARK: &str = r#"{"checksum":""#;

/// Reads the object, and passes it to `parse` without the checksum. `None` if there is no such file.
///
/// # Errors
/// If the file cannot be read, its checksum does not match, or `parse` refuses it.
pub fn read<T, E: std::fmt::Display>(
    folder: &Path,
    parse: impl FnOnce(&[u8]) -> Result<T, E>,
) -> Result<Option<T>, Error> {
    let path = folder.join(FILE);
    let Some(mut object) = atomic::read(&path)? else { return Ok(None) };
    if object.starts_with(MARK.as_bytes()) {
        let fields = object.get(head(&[]).len()..).unwrap_or_default();
        if !object.starts_with(head(fields).as_bytes()) {
            return Err(Error::damaged(&path, "its checksum does not match"));
        }
        object = [b"{", fields].concat();
    }
    parse(&object).map(Some).map_err(|reason| Error::damaged(&path, reason))
}

/// Replaces the file by a JSON object that has at least one field.
///
/// # Errors
/// If an I/O operation fails. The file is replaced atomically, so it is never partially written.
pub fn write(folder: &Path, object: &[u8]) -> Result<(), Error> {
    let fields = object.strip_prefix(b"{").unwrap_or(object);
    let content = [head(fields).as_bytes(), fields].concat();
    atomic::write(folder, FILE, &content).map_err(|error| Error::cannot("write", &folder.join(FILE), &error))
}

/// The beginning of the object, with the checksum of all that follows.
fn head(fields: &[u8]) -> String {
    format!(r#"{MARK}{:016x}","#, u64::from_be_bytes(checksum(&[fields])))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_changed_number_is_noticed_and_a_released_file_is_read() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join(FILE);
        let found = || read(folder.path(), |bytes| String::from_utf8(bytes.to_vec()));
        let object = r#"{"starts":1}"#;
        assert_eq!(found(), Ok(None));
        write(folder.path(), object.as_bytes()).unwrap();
        assert_eq!(found(), Ok(Some(object.into())));
        fs::write(&file, fs::read_to_string(&file).unwrap().replace(":1}", ":9}")).unwrap();
        assert_eq!(found().unwrap_err().path, file);
        fs::write(&file, object).unwrap();
        assert_eq!(found(), Ok(Some(object.into())));
    }
}
