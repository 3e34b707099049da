//! The integration tests of this crate. They share one program, which builds faster than one for each file.

mod conformance;
mod connections;
mod in_memory;
mod loopback;
mod own_address;
