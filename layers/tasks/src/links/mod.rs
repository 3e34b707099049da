//! The task protocol's transport: handshakes, outgoing queues, message sizing and fragmentation.

pub(crate) mod handshake;
pub(crate) mod lanes;
pub(crate) mod outbox;
pub(crate) mod send;
pub(crate) mod transfer;
