//! Memory accounting for task inputs and results.

/// The size in bytes above which an input or result counts as large.
pub const LARGE: usize = 60_000;
/// Large data counts this many times, because it is copied on its way to the disk and to clients.
pub(crate) const LARGE_DATA_FACTOR: usize = 3;

/// Returns the memory that an input or result of `len` bytes is charged.
pub(crate) fn accounted_bytes(len: usize) -> usize {
    if len > LARGE { len.saturating_mul(LARGE_DATA_FACTOR) } else { len }
}
