//! Reads secrets from text files, and describes keys without revealing them.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use gossip_core::{KeyId, Keyring};
use gossip_handle::internal::io_hint;
use zeroize::Zeroizing;

use crate::error::{Error, Result};

/// Maximum length of a file with a secret, in bytes.
const LONGEST: usize = 16 << 10;

/// The ids of a keyring's keys, the preferred one first, and `unsealed` for that line. They are no secret.
pub fn key_names(keyring: &Keyring) -> String {
    let name = |id: Option<KeyId>| id.map_or_else(|| "unsealed".into(), |id| id.to_string());
    keyring.ids().map(name).collect::<Vec<String>>().join(", ")
}

/// Reads a secret of up to 16 KiB, which is wiped when it is dropped. Errors call it `name`, and `hint` says how to get
/// one.
///
/// # Errors
/// As [`read_keyring`](super::read_keyring).
pub fn read_secret(path: &Path, name: &str, hint: &str) -> Result<Zeroizing<String>> {
    let shown = path.display();
    let unreadable = |error| {
        let shown = if is_file_name(path) { &shown.to_string() } else { "(not shown: it may be the secret itself)" };
        Error::invalid(format!("cannot read the {name} file {shown}: {error}"))
    };
    let file = File::open(path).map_err(|error| {
        let is_denied = error.kind() == std::io::ErrorKind::PermissionDenied;
        let hint =
            if is_denied { Some("check the owner and mode of the file") } else { io_hint::for_path(&error, hint) };
        Error { hint: hint.map(String::from), ..unreadable(error) }
    })?;
    #[cfg(unix)]
    if std::os::unix::fs::MetadataExt::mode(&file.metadata().map_err(unreadable)?) & 0o007 != 0 {
        return Err(Error::invalid(format!("every user of this machine can read the {name} {shown}")).hint(format!(
            "`chmod o= {shown}` prevents that; if someone may already have read it, generate a new key"
        )));
    }
    // One allocation: a shorter one would stay behind in memory.
    let mut bytes = Zeroizing::new(Vec::with_capacity(2 * LONGEST));
    file.take(LONGEST as u64 + 1).read_to_end(&mut bytes).map_err(unreadable)?;
    if bytes.len() > LONGEST {
        let message = format!("the {name} {shown} is too large: a key file cannot be longer than {LONGEST} bytes");
        return Err(Error::invalid(message).hint(hint));
    }
    decode(&bytes).map_err(|error| error.prefixed(&format!("the {name} {shown} is not text: ")))
}

/// Decodes a secret in UTF-8 or UTF-16, without its byte-order mark.
pub(crate) fn decode(bytes: &[u8]) -> Result<Zeroizing<String>> {
    let mut text = Zeroizing::new(String::new());
    crate::text::decode_into(bytes, &mut text)
        .map_err(|error| Error::invalid(error.to_string()).hint("save it as UTF-8"))?;
    Ok(text)
}

/// Tells a file name from a secret that was given in its place, such as a password or a key in Base64.
fn is_file_name(path: &Path) -> bool {
    let has_extension = path.extension().is_some_and(|extension| (1..=8).contains(&extension.len()));
    has_extension || path.ancestors().any(|place| place != Path::new("/") && place.exists())
}
