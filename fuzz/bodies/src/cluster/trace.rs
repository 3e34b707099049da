//! Prints the steps and events of an input if `FUZZ_TRACE` is set. With the value `packets`, it also prints the
//! tags of each plaintext packet.

use std::sync::LazyLock;

pub(super) static IS_ENABLED: LazyLock<bool> = LazyLock::new(|| std::env::var_os("FUZZ_TRACE").is_some());
pub(super) static SHOWS_PACKETS: LazyLock<bool> =
    LazyLock::new(|| std::env::var_os("FUZZ_TRACE").is_some_and(|value| value == "packets"));

macro_rules! trace {
    ($now:expr, $($message:tt)+) => {
        if *$crate::cluster::trace::IS_ENABLED {
            eprintln!("{:10.3} {:.300}", $now.since($crate::network::START).as_secs_f64(), format!($($message)+));
        }
    };
}
pub(super) use trace;
