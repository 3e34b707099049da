//! The integration tests of this crate. They share one program, which builds faster than one for each file.

mod beside_crdts;
mod changes;
mod laws;
mod meaning;
mod retirement;
