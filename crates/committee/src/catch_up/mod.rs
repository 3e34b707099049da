//! Catching up: a member that is late gets decisions or the whole state from one that is not.

pub(crate) mod feed;
pub(crate) mod helper;
pub(crate) mod learner;
mod offers;
pub(crate) mod source;
mod transfer;
