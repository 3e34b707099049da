//! The integration tests of this crate. They share one program, which builds faster than one for each file.

mod conformance;
mod interop;
mod loopback;
mod mesh;
mod same_application;
mod swarms;
