//! The links to other members: greetings, messages in flight, and long messages.

pub(crate) mod greeting;
pub(crate) mod lanes;
pub(crate) mod long;
pub(crate) mod outbox;
pub(crate) mod send;
