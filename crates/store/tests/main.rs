//! The integration tests of this crate, as one program.

#![cfg(unix)]

mod damage;
