//! Defers termination by a signal, so that a command can first list its unfinished tasks.

use std::time::Duration;

use signal_hook::low_level::{emulate_default_handler, signal_name};
use tokio::sync::watch;

use crate::exit::Failure;
use crate::supervisor::{Signal, Signals};
use crate::task;

/// Time after a signal for which answers of the agent are still awaited.
const GRACE: Duration = Duration::from_secs(2);

/// The signal that ends the command, and whether the grace time after it is over.
pub(super) struct Interrupt(watch::Receiver<(i32, bool)>);

impl Interrupt {
    /// Catches SIGINT, SIGTERM and SIGHUP, unless they are ignored.
    pub(super) fn catch() -> Result<Self, Failure> {
        let (to, caught) = watch::channel((0, false));
        let mut signals = Signals::unless_ignored(&[Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP])?;
        task::spawn(async move {
            let number = signals.recv().await as i32;
            for is_over in [false, true] {
                to.send_replace((number, is_over));
                tokio::time::sleep(GRACE).await;
            }
            // The command is stuck, as in a write to a full pipe.
            _ = emulate_default_handler(number);
        });
        Ok(Self(caught))
    }

    /// Waits for a signal, and the next time for the end of the grace time. Returns true for the latter.
    pub(super) async fn next(&mut self) -> (Failure, bool) {
        if self.0.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
        let (number, is_over) = *self.0.borrow();
        (Failure::failed(format!("received {}", signal_name(number).unwrap_or_default())), is_over)
    }

    /// After a signal, reports the outcome and ends the process by that signal, as shells expect.
    pub(super) fn finish(self, outcome: Result<(), Failure>, json: bool) -> Result<(), Failure> {
        if let (number @ 1.., _) = *self.0.borrow() {
            _ = outcome.as_ref().map_err(|failure| failure.report(json));
            _ = emulate_default_handler(number);
        }
        outcome
    }
}
