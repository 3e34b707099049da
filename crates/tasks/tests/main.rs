//! The integration tests of this crate. They share one program, which builds faster than one for each file.

mod cluster;

mod delays;
mod draining;
mod fetching;
mod health;
mod large;
mod reserving;
mod restarts;
mod retries;
mod simulated;
mod stand_ins;
mod table;
