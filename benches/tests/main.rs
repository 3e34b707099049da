//! The integration tests of this crate. They share one program, which builds faster than one for each file.

mod allocations;
mod memory;
mod size;
