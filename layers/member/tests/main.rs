//! The integration tests of this crate. They share one binary, which builds faster than one per file.

mod support;

mod advertise;
mod advice;
mod connection_tests;
mod contacts;
mod delivery;
mod disk;
mod growth;
mod health;
mod inbox;
mod metadata;
mod minimal_members;
mod pauses;
mod queries;
mod reachability;
mod routes;
mod seats;
