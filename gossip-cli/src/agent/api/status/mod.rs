//! Routes that describe the agent: health, metrics, keyring, A2A agent card and status page.

pub(super) mod card;
pub(super) mod health;
pub(super) mod info;
pub(super) mod keyring;
pub(super) mod metrics;
pub(super) mod openapi;
pub(super) mod page;
