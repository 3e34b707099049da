//! The crate's error type.

use std::fmt::{self, Display};
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;

use gossip_core::broadcast::BroadcastError;
use gossip_core::kv::KvError;
use gossip_member::{KeyMismatch, ProfileError};

/// The result of a call to this crate.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// An error returned by a handler or worker. Its message is sent to the requesting member.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// An error with a machine-readable kind, a human-readable message and an optional hint.
///
/// The message always gives the reason. [`source`](std::error::Error::source) returns only a cause whose text is not
/// in the message, such as the system's error for a port that is in use.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Error {
    /// The category of the error.
    pub kind: ErrorKind,
    /// A description of the problem.
    pub message: String,
    /// A suggestion for resolving the problem.
    pub hint: Option<String>,
    /// A more specific cause than the kind, if available.
    pub cause: Option<Cause>,
    /// The key whose value has a different type, without the prefix of its map.
    pub key: Option<String>,
    pub(crate) source: Source,
}

/// The error of a lower layer. Comparisons leave it out.
#[derive(Clone)]
pub(crate) struct Source(Option<Arc<dyn std::error::Error + Send + Sync>>);

impl PartialEq for Source {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Source {}

// The source is never mutated, so a panic cannot leave it inconsistent.
impl UnwindSafe for Source {}
impl RefUnwindSafe for Source {}

/// The cause of an [`Error`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Cause {
    /// The TCP port of the stream lane cannot be opened.
    StreamLane,
    /// The contact is this member itself.
    OwnAddress,
    /// The operation was in flight and its outcome is unknown. It may have taken effect.
    Unconfirmed,
    /// Another member has the data directory open.
    DirectoryInUse,
    /// The data directory belongs to a member with a different name.
    OtherName,
    /// The member has no keyring.
    NoKeyring,
    /// The member's data belongs to an encrypted cluster, and the member was given no key.
    MissingKey,
    /// The keyring or invite shares no key with the one that the member's data was used with.
    UnrelatedKey,
    /// The member has no key pair.
    NoKeyPair,
    /// The key pair file cannot be read.
    KeyPairFile,
    /// The key pair's pass (certificate) was issued for a different member or cluster.
    ForeignPass,
}

/// The kind of an [`Error`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ErrorKind {
    /// An argument or setting is invalid or too long. Retrying will not help.
    Invalid,
    /// There is no such member, handler, task or committee.
    NotFound,
    /// A limit has been reached. Retrying shortly may succeed.
    Busy,
    /// The operation timed out. It may still take effect.
    Timeout,
    /// The key's version does not match the version that the write requires.
    Conflict,
    /// A value could not be decoded as the requested type.
    Decode,
    /// A subscription has missed messages. It remains usable.
    Lagged,
    /// A handler or a task has failed, or was not reached.
    Remote,
    /// The data directory is corrupt, full or in use.
    Disk,
    /// The address is already in use.
    AddressInUse,
    /// A socket cannot be opened for another reason, or a contact does not answer.
    Network,
    /// Another live member has the same name and keeps it.
    Namesake,
    /// The member has left or was stopped.
    Stopped,
    /// The member lacks the data to answer, because it has not joined yet or is catching up. Nothing was changed.
    Incomplete,
    /// Anything else.
    Other,
}

impl Error {
    /// Creates an error without a hint.
    pub fn new(kind: ErrorKind, message: impl Display) -> Self {
        Self { kind, message: message.to_string(), hint: None, cause: None, key: None, source: Source(None) }
    }

    /// Sets the underlying error that caused this one. The message should not repeat its text.
    #[must_use]
    pub fn with_source(self, source: impl Into<BoxError>) -> Self {
        Self { source: Source(Some(source.into().into())), ..self }
    }

    /// Sets the hint.
    #[must_use]
    pub fn hint(self, hint: impl Display) -> Self {
        Self { hint: Some(hint.to_string()), ..self }
    }

    pub(crate) fn caused_by(self, cause: Cause) -> Self {
        Self { cause: Some(cause), ..self }
    }

    pub(crate) fn invalid(message: impl Display) -> Self {
        Self::new(ErrorKind::Invalid, message)
    }

    /// Converts the failure of an operation on a file in the data directory.
    pub(crate) fn of_data_file(what: &str, path: &std::path::Path, error: &std::io::Error) -> Self {
        let hint = gossip_handle::internal::io_hint::for_data_dir(error).map(String::from);
        Self { hint, ..Self::new(ErrorKind::Disk, format!("cannot {what} {}: {error}", path.display())) }
    }

    pub(crate) fn stopped() -> Self {
        Self::new(ErrorKind::Stopped, "the member has left or was stopped")
    }

    /// The error of a call that was under way when the member stopped.
    pub(crate) fn interrupted() -> Self {
        Self::new(ErrorKind::Stopped, "the member stopped before the outcome was known")
            .hint("the operation may have taken effect; check on another member before you try again")
            .caused_by(Cause::Unconfirmed)
    }

    /// The error of a call that has timed out while the member was not running.
    pub(crate) fn stalled() -> Self {
        Self::new(ErrorKind::Timeout, "timed out because the member is not running")
            .hint("nothing drives its runtime or swarm; await the call there, or start the member with `own_thread`")
    }

    pub(crate) fn prefixed(mut self, prefix: &str) -> Self {
        self.message.insert_str(0, prefix);
        self
    }

    pub(crate) fn of_profile(error: ProfileError) -> Self {
        Self::invalid(error.message).hint(error.hint)
    }

    pub(crate) fn of_mismatch(mismatch: KeyMismatch) -> Self {
        let (cause, exception) = match mismatch {
            KeyMismatch::Missing => (Cause::MissingKey, "to disable encryption"),
            _ => (Cause::UnrelatedKey, "if the member has missed a whole key rotation, or should move its data"),
        };
        let hint = format!("use the keyring or invite of its own cluster; {exception}, start it once with `.force()`");
        Self::invalid(mismatch).hint(hint).caused_by(cause)
    }

    pub(crate) fn of_key(key: &str, error: KvError) -> Self {
        let kind = match error {
            KvError::Full { .. }
            | KvError::OverBudget { .. }
            | KvError::TooManyWriters { .. }
            | KvError::TooManyAwaited { .. } => ErrorKind::Busy,
            KvError::NotFound => ErrorKind::NotFound,
            KvError::Changed { .. } => ErrorKind::Conflict,
            KvError::Leaving => ErrorKind::Stopped,
            KvError::Incomplete => ErrorKind::Incomplete,
            _ => ErrorKind::Invalid,
        };
        let refusal = Self::new(kind, format!("the key {key:?}: {error}"));
        if error == KvError::HasTtl {
            return refusal.hint("call `add_for` with a new TTL, or with `WriteOptions::NEVER` to remove the TTL");
        }
        refusal
    }

    pub(crate) fn of_broadcast(message: impl Display, error: BroadcastError) -> Self {
        match error {
            BroadcastError::Busy { .. } => Self::new(ErrorKind::Busy, message).hint("try again shortly"),
            BroadcastError::Disabled => {
                Self::new(ErrorKind::Other, message).hint("set broadcast.enabled in the configuration")
            }
            BroadcastError::Leaving => Self::new(ErrorKind::Stopped, message),
            _ => Self::invalid(message),
        }
    }
}

impl Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)?;
        self.hint.iter().try_for_each(|hint| write!(f, " ({hint})"))
    }
}

/// A sentence, because `main` and `unwrap` print this form.
impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {self}", self.kind)?;
        self.source.0.iter().try_for_each(|source| write!(f, ": {source}"))
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        Some(&**self.source.0.as_ref()?)
    }
}
