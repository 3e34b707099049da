//! The memory that inputs and results count for.

/// An input or result above this length in bytes is large. It is the limit of the versions up to 0.1.1.
pub const LARGE: usize = 60_000;
/// Large data counts this many times, because it is copied on its way to the disk and to clients.
pub(crate) const WEIGHT: usize = 3;

/// The memory that an input or result counts for.
pub(crate) fn accounted_bytes(len: usize) -> usize {
    if len > LARGE { len.saturating_mul(WEIGHT) } else { len }
}
