//! Creates files with secret keys.

use std::fs::OpenOptions;
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use gossip_store::atomic;
use zeroize::Zeroizing;

use crate::exit::Failure;

/// The kind of a secret file.
#[derive(Clone, Copy)]
pub(crate) enum Kind {
    /// The keys of a cluster.
    Keyring,
    /// The key pair of a member.
    Identity,
}

impl Kind {
    fn name(self) -> &'static str {
        match self {
            Self::Keyring => "keyring",
            Self::Identity => "identity",
        }
    }

    fn kept(self) -> &'static str {
        match self {
            Self::Keyring => {
                "an existing keyring is not replaced, because the cluster may still need it; choose a new file name"
            }
            Self::Identity => {
                "an existing identity is not replaced, because its member may still need it; choose a new file name"
            }
        }
    }
}

/// Creates a file with a new key, and returns its line. An existing file is never replaced.
pub(crate) fn create(path: &Path, kind: Kind, line: fn(&[u8; 32]) -> String) -> Result<Zeroizing<String>, Failure> {
    let (shown, name) = (path.display(), kind.name());
    let failed = |error: &dyn std::fmt::Display| Failure::failed(format!("cannot create the {name} {shown}: {error}"));
    let mut key = Zeroizing::new([0; 32]);
    getrandom::fill(&mut *key).map_err(|error| failed(&error))?;
    let line = Zeroizing::new(line(&key));
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
    let mut file = file.map_err(|error| match error.kind() {
        ErrorKind::AlreadyExists => failed(&error).hint(kind.kept()),
        _ => failed(&error).file_hint(&error, "choose a file in an existing directory that you can write to"),
    })?;
    let written = file.write_all(line.as_bytes()).and_then(|()| file.write_all(b"\n")).and_then(|()| file.sync_all());
    written.and_then(|()| atomic::sync_name(path)).map_err(|error| failed(&error))?;
    Ok(line)
}

/// Creates a file with a new key, and its directory, unless the file exists. If several processes try concurrently, one
/// of them wins, and none sees a partial file.
pub(crate) fn create_if_absent(path: &Path, line: fn(&[u8; 32]) -> String) -> io::Result<()> {
    if path.exists() {
        return Ok(());
    }
    let mut key = Zeroizing::new([0; 32]);
    getrandom::fill(&mut *key).map_err(|error| io::Error::other(error.to_string()))?;

    let path = std::path::absolute(path)?;
    let folder = path.parent().unwrap_or(&path);
    atomic::create_folder(folder)?;
    let mut file = tempfile::NamedTempFile::new_in(folder)?;
    writeln!(file, "{}", *Zeroizing::new(line(&key)))?;
    file.as_file().sync_all()?;

    match file.persist_noclobber(&path) {
        Err(lost) if lost.error.kind() != ErrorKind::AlreadyExists => Err(lost.error),
        _ => atomic::sync_name(&path),
    }
}
