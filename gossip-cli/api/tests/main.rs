//! The tests of gossip-api. Unit tests would compile the whole library a second time.

mod change;
mod codec;
mod digits;
mod lifetime;
mod routes;
