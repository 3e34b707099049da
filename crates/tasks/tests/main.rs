//! The integration tests of this crate. They share one program, which builds faster than one for each file.

mod cluster;

mod adoption;
mod budgets;
mod claims;
mod delays;
mod draining;
mod fetching;
mod health;
mod holders;
mod large;
mod old_copies;
mod order;
mod permits;
mod processes;
mod reserving;
mod restarts;
mod retries;
mod simulated;
mod stand_ins;
mod table;
