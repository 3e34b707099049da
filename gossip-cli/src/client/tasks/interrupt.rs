//! Delays the end by a signal, so that a command can name its open tasks.

use std::time::Duration;

use signal_hook::low_level::{emulate_default_handler, signal_name};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

use crate::exit::Failure;
use crate::task;

/// Time after a signal for which answers of the agent are still awaited.
const GRACE: Duration = Duration::from_secs(2);

/// The signal that ends the command, and whether the grace time after it is over.
pub(super) struct Interrupt(watch::Receiver<(i32, bool)>);

impl Interrupt {
    /// Catches SIGINT, SIGTERM and SIGHUP, unless they are ignored.
    pub(super) fn catch() -> Result<Self, Failure> {
        let (to, caught) = watch::channel((0, false));
        let kinds = [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()];
        for kind in kinds.into_iter().filter(|kind| !is_ignored(kind.as_raw_value())) {
            let mut signals =
                signal(kind).map_err(|error| Failure::failed(format!("cannot catch signals: {error}")))?;
            let (to, number) = (to.clone(), kind.as_raw_value());
            task::spawn(async move {
                signals.recv().await;
                for is_over in [false, true] {
                    to.send_replace((number, is_over));
                    tokio::time::sleep(GRACE).await;
                }
                // The command is stuck, as in a write to a full pipe.
                _ = emulate_default_handler(number);
            });
        }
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

/// `nohup` and background jobs of scripts ignore signals. Without `/proc`, SIGHUP and SIGINT are left as they are.
fn is_ignored(number: i32) -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok());
    mask.unwrap_or(0b11) >> (number - 1) & 1 == 1
}
