//! The integration tests of this crate. They share one program, which builds faster than one for each file.

mod common;

mod cost;
mod hostile;
mod index;
mod model;
