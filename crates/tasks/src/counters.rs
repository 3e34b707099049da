//! Counters of events.

/// Counters since the start of the member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Counters {
    /// Tasks that were submitted here.
    pub submitted: u64,
    /// Tasks that started here.
    pub started: u64,
    /// Tasks from here that were done.
    pub done: u64,
    /// Tasks from here that failed each time.
    pub failed: u64,
    /// Tasks from here that disappeared with their last worker.
    pub lost: u64,
    /// Tasks from here that were cancelled.
    pub cancelled: u64,
    /// Tasks from here that waited for too long.
    pub expired: u64,
    /// Tasks that waited again because their worker failed or disappeared.
    pub again: u64,
    /// Tasks that started at another worker while one of theirs was hot.
    pub moved: u64,
    /// Results that came after another one.
    pub second_results: u64,
    /// Copies that this member refused because it was full.
    pub refused: u64,
    /// Messages that this member did not understand, and reports that reached no owner.
    pub dropped: u64,
}
