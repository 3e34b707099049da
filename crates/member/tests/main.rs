//! The integration tests of this crate. They share one binary, which builds faster than one per file.

mod support;

mod advice;
mod contacts;
mod delivery;
mod disk;
mod growth;
mod health;
mod inbox;
mod minimal_members;
mod queries;
mod reachability;
mod seats;
