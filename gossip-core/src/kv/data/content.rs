//! The types that represent the content of a key.

use alloc::sync::Arc;
use core::cmp::Ordering;
use core::fmt;
use core::ops::Deref;

use bytes::Bytes;
use gossip_crdt::{Codec, DecodeError, Dot, Reader, Register};

use crate::identity::Identity;

/// A value of one of the supported CRDT types, such as a register, counter or set.
pub type Typed = gossip_crdt::Typed<Identity, Blob>;

/// The content of a key: at most one value of each CRDT type. A key usually holds a single type, but can hold several
/// if concurrent writes used different types or an [update](crate::kv::KvMut::update) added another.
pub type Content = gossip_crdt::Content<Identity, Blob>;

/// An immutable, reference-counted byte string that is cheap to clone.
#[derive(Clone)]
pub struct Blob(Storage);

/// Values of at least this length are shared instead of copied. Sharing a shorter one could keep a much larger buffer
/// alive.
pub(in crate::kv) const MIN_ZERO_COPY_LEN: usize = 1024;

#[derive(Clone)]
enum Storage {
    Copied(Arc<[u8]>),
    /// A buffer supplied by the application. The `Arc` keeps `Blob` the size of a slice reference.
    Shared(Arc<Bytes>),
}

const _: () = assert!(size_of::<Blob>() == size_of::<Arc<[u8]>>());

impl From<&[u8]> for Blob {
    fn from(bytes: &[u8]) -> Self {
        Self(Storage::Copied(bytes.into()))
    }
}

/// Takes ownership of a buffer of 1 KiB or more without copying it. A shorter buffer is copied.
impl From<Bytes> for Blob {
    fn from(bytes: Bytes) -> Self {
        if bytes.len() < MIN_ZERO_COPY_LEN { Self::from(&*bytes) } else { Self(Storage::Shared(Arc::new(bytes))) }
    }
}

/// Converts the blob without copying its bytes.
impl From<Blob> for Bytes {
    fn from(blob: Blob) -> Self {
        match blob.0 {
            Storage::Copied(bytes) => Self::from_owner(bytes),
            Storage::Shared(bytes) => Arc::unwrap_or_clone(bytes),
        }
    }
}

impl AsRef<[u8]> for Blob {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl Deref for Blob {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match &self.0 {
            Storage::Copied(bytes) => bytes,
            Storage::Shared(bytes) => bytes,
        }
    }
}

impl PartialEq for Blob {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl Eq for Blob {}

impl PartialOrd for Blob {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Blob {
    fn cmp(&self, other: &Self) -> Ordering {
        (**self).cmp(&**other)
    }
}

impl fmt::Debug for Blob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{}\"", self.escape_ascii())
    }
}

impl Codec for Blob {
    fn encode(&self, to: &mut dyn FnMut(&[u8])) {
        (self.len() as u64).encode(to);
        to(self);
    }

    fn decode(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let len = usize::try_from(u64::decode(from)?).map_err(|_| DecodeError::Truncated)?;
        from.bytes(len).map(Self::from)
    }
}

/// Selects the concurrent value that readers see: the highest version if the key has an owner, and otherwise the latest
/// timestamp.
pub(crate) fn winner(register: &Register<Identity, Blob>, own: bool) -> Option<(&Dot<Identity>, &Blob)> {
    let rank = |dot: &Dot<Identity>, stamp: u64| if own { (0, *dot) } else { (stamp, *dot) };
    let best = register.values().max_by_key(|(dot, stamp, _)| rank(dot, stamp.to_u64()));
    best.map(|(dot, _, value)| (dot, value))
}
