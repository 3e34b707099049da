//! Signals that this process receives.

use std::future::poll_fn;
use std::process::Command;
use std::task::Poll;

use nix::sys::signal::Signal;
use tokio::signal::unix::{self, SignalKind};

use crate::exit::Failure;

/// Listens for some signals, which then no longer end this process.
pub(crate) struct Signals(Vec<(Signal, unix::Signal)>);

impl Signals {
    /// Listens for the signals that are meant for a command. Ignored ones stay ignored, as `nohup` needs.
    pub(crate) fn for_commands() -> Result<Self, Failure> {
        use Signal::{SIGALRM, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGWINCH};
        Self::unless_ignored(&[SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGALRM, SIGWINCH])
    }

    /// Listens for those of the signals that are not ignored.
    pub(crate) fn unless_ignored(signals: &[Signal]) -> Result<Self, Failure> {
        Self::new(&signals.iter().copied().filter(|signal| !is_ignored(*signal)).collect::<Vec<_>>())
    }

    /// Listens for the signals, even for ignored ones.
    pub(crate) fn new(signals: &[Signal]) -> Result<Self, Failure> {
        let listen = |signal: &Signal| match unix::signal(SignalKind::from_raw(*signal as i32)) {
            Ok(source) => Ok((*signal, source)),
            Err(error) => Err(Failure::failed(format!("cannot listen for {signal}: {error}"))),
        };
        signals.iter().map(listen).collect::<Result<_, _>>().map(Self)
    }

    /// Waits for the next signal. Cancel safe.
    pub(crate) async fn recv(&mut self) -> Signal {
        poll_fn(|context| {
            let mut sources = self.0.iter_mut();
            let ready = sources.find_map(|(signal, source)| source.poll_recv(context).is_ready().then_some(*signal));
            ready.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}

/// Whether this process ignores a signal. `sigaction` would tell, but needs `unsafe`.
fn is_ignored(signal: Signal) -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| u128::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok());
    match mask {
        Some(mask) => (mask >> (signal as i32 - 1)) & 1 == 1,
        // Without `/proc` a shell tries it out, for the signals that `nohup` and `&` ignore.
        None if matches!(signal, Signal::SIGHUP | Signal::SIGINT) => {
            let script = format!("kill -{} $$", signal as i32);
            Command::new("/bin/sh").args(["-c", &script]).output().is_ok_and(|shell| shell.status.success())
        }
        None => false,
    }
}
