//! The task protocol's transport: handshakes, outgoing queues, message sizing and fragmentation.

pub(crate) mod greeting;
pub(crate) mod lanes;
pub(crate) mod long;
pub(crate) mod outbox;
pub(crate) mod send;
