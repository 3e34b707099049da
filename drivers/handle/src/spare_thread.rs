//! Detects the process's thread limit before a library reaches it.

use std::thread;

/// Returns whether the process can start another thread. Call it before a function that panics if it cannot, such as
/// tokio's `spawn_blocking`. It takes about 0.1 ms.
pub fn has_spare_thread() -> bool {
    // A thread still counts against the limit for a moment after it is joined, so two are started: the inner one is
    // released while the outer one ends.
    run_on_thread(|| run_on_thread(|| true))
}

fn run_on_thread(call: fn() -> bool) -> bool {
    thread::Builder::new().spawn(call).is_ok_and(|thread| thread.join().unwrap_or(false))
}
