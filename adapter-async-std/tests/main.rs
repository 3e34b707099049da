//! The integration tests of this crate. They share one program, which builds faster than one for each file.

mod conformance;
mod same_application;
#[cfg(target_os = "linux")]
mod wake_ups;
