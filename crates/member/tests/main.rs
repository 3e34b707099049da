//! The integration tests of this crate. They share one program, which builds faster than one for each file.

mod support;

mod contacts;
mod delivery;
mod disk;
mod growth;
mod health;
mod inbox;
mod queries;
mod reachability;
mod seats;
