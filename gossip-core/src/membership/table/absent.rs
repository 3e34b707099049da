//! The protocols that a member has announced it does not run.

/// A set of protocols. Only a member without a key-value store announces it, so any other set is empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Absent(u8);

impl Absent {
    pub(crate) const NONE: Self = Self(0);
    pub(crate) const BROADCAST: Self = Self(1);
    pub(crate) const DIRECT: Self = Self(2);
    /// This bit is not sent, because the section implies it.
    pub(crate) const STORE: Self = Self(0x80);

    pub(crate) fn storeless(has_broadcast: bool, has_direct: bool) -> Self {
        let broadcast = if has_broadcast { Self::NONE } else { Self::BROADCAST };
        let direct = if has_direct { Self::NONE } else { Self::DIRECT };
        Self(Self::STORE.0 | broadcast.0 | direct.0)
    }

    /// Decodes the body of `KV_ABSENT`.
    #[cfg(feature = "kv")]
    pub(crate) fn read(body: &[u8]) -> Self {
        Self(Self::STORE.0 | body.first().copied().unwrap_or(0))
    }

    /// Returns the body of `KV_ABSENT`.
    pub(crate) fn flags(self) -> u8 {
        self.0 & !Self::STORE.0
    }

    pub(crate) fn has(self, protocol: Self) -> bool {
        self.0 & protocol.0 != 0
    }
}
