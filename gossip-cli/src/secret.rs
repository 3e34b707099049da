//! Files with secret keys.

use std::fs::{File, OpenOptions};
use std::io::{Read as _, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::Path;

use zeroize::Zeroizing;

use crate::exit::Failure;
use crate::input::too_large;

/// Maximum length of such a file in bytes.
const LONGEST: u64 = 16 << 10;

/// The kind of a secret file.
#[derive(Clone, Copy)]
pub(crate) enum Kind {
    /// The keys of a cluster.
    Keyring,
    /// The key pair of a member.
    Identity,
    /// The token of the HTTP port.
    Token,
}

impl Kind {
    fn name(self) -> &'static str {
        match self {
            Self::Keyring => "keyring",
            Self::Identity => "identity",
            Self::Token => "token",
        }
    }

    pub(crate) fn command(self) -> &'static str {
        match self {
            Self::Keyring => "`gossip keygen FILE` creates a keyring",
            Self::Identity => "`gossip keygen --identity FILE` creates the key pair of a member",
            Self::Token => "`(umask 077; head -c 24 /dev/urandom | base64 > FILE)` creates a token",
        }
    }

    fn kept(self) -> &'static str {
        match self {
            Self::Keyring => "a keyring is not replaced, since the cluster may need it; choose a new file name",
            Self::Identity => "an identity is not replaced, since its member may need it; choose a new file name",
            Self::Token => "a token is not replaced, since clients may need it; choose a new file name",
        }
    }
}

/// Reads a file. One that every user of the machine may read is refused.
pub(crate) fn read(path: &Path, kind: Kind) -> Result<Zeroizing<String>, Failure> {
    let (shown, name) = (path.display(), kind.name());
    let unreadable = |error| {
        let shown = if is_file_name(path) { &shown.to_string() } else { "(not shown: it may be the secret itself)" };
        Failure::input(format!("cannot read the {name} file {shown}: {error}"))
    };
    let file = File::open(path).map_err(|error| unreadable(error).hint(kind.command()))?;
    if file.metadata().map_err(unreadable)?.mode() & 0o007 != 0 {
        return Err(Failure::input(format!("every user of this machine may read the {name} {shown}"))
            .hint(format!("`chmod o= {shown}` prevents that; if somebody may have read it, make a new key")));
    }
    // One allocation: a shorter one would stay behind in memory.
    let mut bytes = Zeroizing::new(Vec::with_capacity(2 * LONGEST as usize));
    file.take(LONGEST + 1).read_to_end(&mut bytes).map_err(unreadable)?;
    if bytes.len() as u64 > LONGEST {
        return Err(too_large(&format!("the {name} {shown}"), "a key file", LONGEST).hint(kind.command()));
    }
    let text = str::from_utf8(&bytes).map_err(|_| Failure::input(format!("the {name} {shown} is not UTF-8 text")))?;
    Ok(Zeroizing::new(text.trim_start_matches('\u{feff}').to_owned()))
}

/// Tells a file name from a secret that was given in its place, such as a password or a key in Base64.
fn is_file_name(path: &Path) -> bool {
    let has_extension = path.extension().is_some_and(|extension| (1..=8).contains(&extension.len()));
    has_extension || path.ancestors().any(|place| place != Path::new("/") && place.exists())
}

/// Creates a file with a new key, and returns its line. An existing file is never replaced.
pub(crate) fn create(path: &Path, kind: Kind, line: fn(&[u8; 32]) -> String) -> Result<Zeroizing<String>, Failure> {
    let (shown, name) = (path.display(), kind.name());
    let failed = |error: &dyn std::fmt::Display| Failure::failed(format!("cannot create the {name} {shown}: {error}"));
    let mut key = Zeroizing::new([0; 32]);
    getrandom::fill(&mut *key).map_err(|error| failed(&error))?;
    let line = Zeroizing::new(line(&key));
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
    let mut file = file.map_err(|error| failed(&error).hint(kind.kept()))?;
    let written = file.write_all(line.as_bytes()).and_then(|()| file.write_all(b"\n")).and_then(|()| file.sync_all());
    written.and_then(|()| gossip_store::atomic::sync_name(path)).map_err(|error| failed(&error))?;
    Ok(line)
}
