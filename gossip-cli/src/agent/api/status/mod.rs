//! The agent itself: its health, counters, keyring, card and page.

pub(super) mod card;
pub(super) mod health;
pub(super) mod info;
pub(super) mod keyring;
pub(super) mod metrics;
pub(super) mod openapi;
pub(super) mod page;
