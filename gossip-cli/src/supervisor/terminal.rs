//! Job control: lends the terminal to commands, and passes Ctrl-Z on.
//!
//! Only the foreground process group may read from a terminal, and each command has a group of its own. The kernel
//! stops a command that tries. The command then gets the terminal, and keeps it until it ends. Until then this process
//! shares the terminal with its pipeline or its script.

use std::fs::File;
use std::io::{IsTerminal as _, stdout};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use nix::sys::signal::{SigSet, SigmaskHow, Signal, kill, raise};
use nix::sys::termios::{SetArg, Termios, tcgetattr, tcsetattr};
use nix::unistd::{Pid, getpgrp, getpid, getsid, tcgetpgrp, tcsetpgrp};
use rustix::process::{WaitId, WaitIdOptions, waitid};
use tokio::sync::Notify;

use super::group::Group;
use super::signals::Signals;
use crate::task;

/// Interval at which a job in the background checks whether it has come to the foreground. No signal says so.
const CHECK: Duration = Duration::from_millis(100);
/// Interval at which a command is searched for a process that waits for the terminal.
const SEARCH: Duration = Duration::from_secs(1);

/// The controlling terminal of this process.
pub(super) struct Terminal {
    state: Mutex<State>,
    changed: Notify,
}

struct State {
    tty: File,
    jobs: Vec<Job>,
    /// The group that has the terminal, and the terminal's modes before that.
    lent: Option<(Group, Option<Termios>)>,
}

struct Job {
    group: Group,
    /// Whether the command has the standard streams of this process.
    is_attached: bool,
    wants_terminal: bool,
}

impl Terminal {
    /// Returns the terminal, if there is one. The first call starts job control.
    pub(super) fn get() -> Option<&'static Self> {
        static TERMINAL: OnceLock<Option<Terminal>> = OnceLock::new();
        let mut signals = None;
        let terminal = TERMINAL.get_or_init(|| {
            let tty = File::open("/dev/tty").ok()?;
            signals = Signals::unless_ignored(&[Signal::SIGTSTP, Signal::SIGCONT, Signal::SIGCHLD]).ok();
            Some(Self { state: Mutex::new(State { tty, jobs: Vec::new(), lent: None }), changed: Notify::new() })
        });
        let terminal = terminal.as_ref()?;
        if let Some(signals) = signals {
            task::spawn(terminal.control(signals));
        }
        Some(terminal)
    }

    /// Whether this process is in the foreground.
    pub(super) fn is_ours(&self) -> bool {
        self.state().is_foreground(getpgrp())
    }

    /// Starts a command under job control. Ctrl-Z waits meanwhile: it would stop this process, but miss the command.
    pub(super) fn start_job<T>(
        &self,
        is_attached: bool,
        spawn: impl FnOnce() -> std::io::Result<(T, Group)>,
    ) -> std::io::Result<(T, Group)> {
        let mut state = self.state();
        let (child, group) = spawn()?;
        state.jobs.push(Job { group, is_attached, wants_terminal: is_attached && is_alone() });
        self.changed.notify_one();
        Ok((child, group))
    }

    /// Takes the terminal back from a command that has ended.
    pub(super) fn remove(&self, group: Group, is_interrupted: bool) {
        let mut state = self.state();
        state.jobs.retain(|job| job.group != group);
        if state.is_lent_to(group) {
            state.take_back();
            if is_interrupted {
                // Ctrl-C has reached only the command, but was also meant for this process and its script.
                signal_own_group(Signal::SIGINT);
            }
        }
    }

    async fn control(&self, mut signals: Signals) {
        loop {
            let is_wanted = self.state().jobs.iter().any(|job| job.wants_terminal);
            let may_want = self.state().jobs.iter().any(|job| job.is_attached);
            let signal = tokio::select! {
                signal = signals.recv() => Some(signal),
                () = self.changed.notified() => None,
                () = tokio::time::sleep(CHECK), if is_wanted => None,
                () = tokio::time::sleep(SEARCH), if may_want => {
                    self.state().notice_prompts();
                    None
                }
            };
            let mut state = self.state();
            if signal == Some(Signal::SIGTSTP) && has_job_control() {
                state.jobs.iter().for_each(|job| job.group.signal(Signal::SIGTSTP));
                state.take_back();
                _ = raise(Signal::SIGSTOP);
            }
            state.notice_stops();
            if signal == Some(Signal::SIGCONT) {
                state.jobs.iter_mut().for_each(|job| job.wants_terminal |= job.is_attached && is_alone());
            }
            // Password prompts catch the kernel's signal and then stop themselves. SIGCONT must come after that.
            if signal != Some(Signal::SIGCHLD) {
                state.lend();
            }
            if signal == Some(Signal::SIGCONT) {
                state.jobs.iter().for_each(|job| job.group.signal(Signal::SIGCONT));
            }
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn is_lent_to(&self, group: Group) -> bool {
        self.lent.as_ref().is_some_and(|(borrower, _)| *borrower == group)
    }

    fn is_foreground(&self, group: Pid) -> bool {
        tcgetpgrp(&self.tty) == Ok(group)
    }

    fn notice_stops(&mut self) {
        for index in 0..self.jobs.len() {
            let Job { group, is_attached, .. } = self.jobs[index];
            match stopped_by(group) {
                // It was stopped just before it got the terminal.
                Some(Signal::SIGTTIN | Signal::SIGTTOU) if self.is_foreground(group.0) => group.signal(Signal::SIGCONT),
                Some(signal @ (Signal::SIGTTIN | Signal::SIGTTOU)) => {
                    self.jobs[index].wants_terminal = true;
                    // The shell then shows that the job waits for the terminal. Agents and workers have other work.
                    if is_attached && !self.is_foreground(getpgrp()) {
                        signal_own_group(signal);
                    }
                }
                Some(_) if self.is_lent_to(group) && has_job_control() => {
                    self.take_back();
                    signal_own_group(Signal::SIGTSTP);
                }
                Some(Signal::SIGTSTP) if self.is_lent_to(group) => group.signal(Signal::SIGCONT),
                _ => {}
            }
        }
    }

    /// Finds prompts below a wrapper that the kernel's signal does not stop, such as `timeout`.
    fn notice_prompts(&mut self) {
        if self.is_foreground(getpgrp()) {
            self.jobs.iter_mut().for_each(|job| job.wants_terminal |= job.group.is_partly_stopped());
        }
    }

    /// Lends the terminal to the first command that wants it, if this process has it.
    fn lend(&mut self) {
        if !self.is_foreground(getpgrp()) {
            return;
        }
        self.lent = None;
        if let Some(job) = self.jobs.iter_mut().find(|job| job.wants_terminal) {
            job.wants_terminal = false;
            self.lent = Some((job.group, tcgetattr(&self.tty).ok()));
            // The command may have ended meanwhile.
            _ = from_background(|| tcsetpgrp(&self.tty, job.group.0));
            job.group.signal(Signal::SIGCONT);
        }
    }

    /// Takes the terminal back and restores its modes, unless the shell has taken it meanwhile.
    fn take_back(&mut self) {
        let Some((group, modes)) = self.lent.take() else { return };
        if tcgetpgrp(&self.tty).is_ok_and(|owner| owner == group.0 || (owner.as_raw() > 1 && !Group(owner).is_alive()))
        {
            // The terminal may have hung up.
            from_background(|| {
                _ = modes.map(|modes| tcsetattr(&self.tty, SetArg::TCSANOW, &modes));
                _ = tcsetpgrp(&self.tty, getpgrp());
            });
        }
    }
}

/// Gives the terminal to `home`, if one of the groups has it.
pub(super) fn hand_back(groups: &[Group], home: Group) {
    if let Ok(tty) = File::open("/dev/tty")
        && tcgetpgrp(&tty).is_ok_and(|owner| groups.contains(&Group(owner)))
    {
        _ = from_background(|| tcsetpgrp(&tty, home.0));
    }
}

/// Whether this process is outside any pipeline or script. Its command then gets the terminal without asking.
fn is_alone() -> bool {
    getpgrp() == getpid() && stdout().is_terminal()
}

/// Whether a shell can continue this process after a stop. The first process group of a session has no shell above it.
fn has_job_control() -> bool {
    getsid(None) != Ok(getpgrp())
}

fn signal_own_group(signal: Signal) {
    _ = kill(Pid::from_raw(0), signal);
}

/// The signal that has stopped the leader of a group since the last call.
fn stopped_by(group: Group) -> Option<Signal> {
    let leader = WaitId::Pid(rustix::process::Pid::from_raw(group.0.as_raw())?);
    let status = waitid(leader, WaitIdOptions::STOPPED | WaitIdOptions::NOHANG).ok()??;
    Signal::try_from(status.stopping_signal()?).ok()
}

/// Changes the terminal with SIGTTOU blocked, which would stop a process in the background.
fn from_background<T>(change: impl FnOnce() -> T) -> T {
    let before = SigSet::from(Signal::SIGTTOU).thread_swap_mask(SigmaskHow::SIG_BLOCK);
    let result = change();
    _ = before.and_then(|before| before.thread_set_mask());
    result
}
