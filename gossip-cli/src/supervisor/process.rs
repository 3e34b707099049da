//! Starts a command in a process group of its own, passes signals on, and stops all groups that it has started.

use std::ffi::OsString;
use std::io;
use std::os::unix::process::ExitStatusExt as _;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use gossip_mesh::Invite;
use nix::sys::signal::Signal;
use nix::unistd::Pid;
use tokio::process::{Child, ChildStderr, ChildStdin, ChildStdout};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until};

use super::family::Family;
use super::group::{AFTER_KILL, Group, POLL};
use super::guard::{Guarded, MARK};
use super::terminal::Terminal;
use crate::task;

/// Default time from SIGTERM to SIGKILL.
pub(crate) const GRACE: Duration = Duration::from_secs(2);

/// A command to run.
pub(crate) struct Command {
    /// The program and its arguments.
    pub(crate) words: Vec<OsString>,
    /// Additions to the environment.
    pub(crate) variables: Vec<(&'static str, OsString)>,
    /// Time from SIGTERM to SIGKILL.
    pub(crate) grace: Duration,
}

/// A running command. It is stopped when this and all clones of `control` are dropped.
pub(crate) struct Process {
    pub(crate) control: Control,
    ended: JoinHandle<io::Result<ExitStatus>>,
}

/// Sends signals to a command's process group. Does nothing after the command's end.
#[derive(Clone)]
pub(crate) struct Control {
    orders: mpsc::UnboundedSender<Order>,
    grace: Duration,
}

enum Order {
    Pass(Signal),
    Stop(Duration),
}

pub(super) type Pipes = (Option<ChildStdin>, Option<ChildStdout>, Option<ChildStderr>);

impl Command {
    /// Starts the command with the standard streams of this process.
    pub(crate) fn attach(&self) -> io::Result<Process> {
        Ok(self.start(None)?.0)
    }

    /// Starts the command with these standard streams, or else with those of this process.
    pub(super) fn start(&self, streams: Option<[Stdio; 3]>) -> io::Result<(Process, Pipes)> {
        let (program, arguments) = self.words.split_first().ok_or_else(|| io::Error::other("the command is empty"))?;
        // If SIGCHLD was ignored at the start, the kernel would discard exit codes.
        drop(signal(SignalKind::child())?);
        let (terminal, guarded, is_attached) = (Terminal::get(), Guarded::announce()?, streams.is_none());
        let mut command = tokio::process::Command::new(program);
        command.args(arguments).envs(self.variables.iter().cloned()).env(MARK, &guarded.0).process_group(0);
        withhold_invite(command.as_std_mut());
        if let Some([stdin, stdout, stderr]) = streams {
            command.stdin(stdin).stdout(stdout).stderr(stderr);
        }
        let mut spawn = || {
            let child = command.spawn()?;
            let pid = child.id().and_then(|pid| i32::try_from(pid).ok());
            let group = Group(Pid::from_raw(pid.ok_or_else(|| io::Error::other("the process has no id"))?));
            guarded.set(group);
            Ok((child, group))
        };
        let (mut child, group) = match terminal {
            Some(terminal) => terminal.start_job(is_attached, spawn)?,
            None => spawn()?,
        };
        let pipes = (child.stdin.take(), child.stdout.take(), child.stderr.take());
        let (orders, received) = mpsc::unbounded_channel();
        let grace = self.grace;
        let mut run = Run {
            group,
            family: Family::new(&guarded.0, Some(group)),
            grace,
            is_ending: false,
            has_sigterm: false,
            is_stopping: false,
            kill_at: None,
        };
        let ended = task::spawn(async move {
            let status = run.supervise(child, received).await;
            let is_interrupted = status.as_ref().is_ok_and(|status| status.signal() == Some(Signal::SIGINT as i32));
            terminal.inspect(|terminal| terminal.remove(group, is_interrupted && !run.is_ending));
            drop(guarded);
            status
        });
        Ok((Process { control: Control { orders, grace }, ended }, pipes))
    }
}

/// Keeps the cluster's key from a command, unless the user asks for it. A command may print its environment into a
/// result or a log.
fn withhold_invite(command: &mut std::process::Command) {
    let has_invite = std::env::var_os(Invite::VARIABLE).is_some_and(|invite| !invite.is_empty());
    let is_wanted = std::env::var_os("GOSSIP_PASS_INVITE").is_some_and(|value| value == "1" || value == "true");
    if has_invite && !is_wanted {
        command.env_remove(Invite::VARIABLE).env(Invite::WITHHELD_VARIABLE, "1");
    }
}

impl Process {
    /// Waits for the command's own process. If the command was stopped, also waits for all its groups. Cancel safe.
    pub(crate) async fn wait(&mut self) -> io::Result<ExitStatus> {
        (&mut self.ended).await?
    }
}

impl Control {
    /// Passes a signal on. The command may take any time to react.
    pub(crate) fn pass(&self, signal: Signal) {
        _ = self.orders.send(Order::Pass(signal));
    }

    /// Sends SIGTERM, and SIGKILL after the grace time.
    pub(crate) fn stop(&self) {
        self.stop_within(self.grace);
    }

    /// As [`Self::stop`], with SIGKILL after `limit` at the latest.
    pub(crate) fn stop_within(&self, limit: Duration) {
        _ = self.orders.send(Order::Stop(limit.min(self.grace)));
    }
}

struct Run {
    group: Group,
    family: Family,
    grace: Duration,
    /// Whether the command was told to end.
    is_ending: bool,
    /// Whether SIGTERM was passed on to its own group.
    has_sigterm: bool,
    /// Whether a forced stop has begun.
    is_stopping: bool,
    kill_at: Option<Instant>,
}

impl Run {
    async fn supervise(
        &mut self,
        mut child: Child,
        mut orders: mpsc::UnboundedReceiver<Order>,
    ) -> io::Result<ExitStatus> {
        let (mut status, mut killed, mut is_wanted) = (None, None::<Instant>, true);
        loop {
            tokio::select! {
                ended = child.wait(), if status.is_none() => {
                    let ended = ended?;
                    // Background processes of a command that has finished may go on. Shells report Ctrl-C as 130.
                    if !self.is_ending && ended.code().is_some_and(|code| code != 130) {
                        return Ok(ended);
                    }
                    status = Some(ended);
                    self.stop(self.grace);
                }
                order = orders.recv(), if is_wanted => {
                    is_wanted = order.is_some();
                    match order.unwrap_or(Order::Stop(self.grace)) {
                        Order::Pass(signal) => self.pass(signal),
                        Order::Stop(grace) => {
                            self.is_ending = true;
                            self.stop(grace);
                        }
                    }
                }
                () = sleep_until(self.kill_at.unwrap_or_else(Instant::now)), if self.kill_at.is_some() && killed.is_none() => {
                    self.family.kill();
                    killed = Some(Instant::now());
                }
                () = sleep(POLL), if status.is_some() => {}
            }
            let Some(status) = status else { continue };
            if !self.family.is_alive() {
                // A process that was started while the group was being listed may have been missed.
                self.family.kill();
                return Ok(status);
            }
            let Some(killed) = killed else { continue };
            if killed.elapsed() > AFTER_KILL {
                self.family.report_survivors();
                return Ok(status);
            }
            // A process may have started another group just before it was killed.
            self.family.kill();
        }
    }

    fn pass(&mut self, signal: Signal) {
        let is_ending = matches!(signal, Signal::SIGHUP | Signal::SIGINT | Signal::SIGQUIT | Signal::SIGTERM);
        if is_ending {
            self.family.discover();
        }
        self.group.signal(signal);
        if is_ending {
            // A stopped process handles a signal only once it is continued.
            self.group.signal(Signal::SIGCONT);
            self.is_ending = true;
            self.has_sigterm |= signal == Signal::SIGTERM;
        }
    }

    fn stop(&mut self, grace: Duration) {
        if !std::mem::replace(&mut self.is_stopping, true) {
            self.family.discover();
            // The command's own group comes first, so that a script does not continue after its child has ended.
            if !self.has_sigterm {
                self.group.signal(Signal::SIGTERM);
                self.group.signal(Signal::SIGCONT);
            }
            self.family.signal_others(Signal::SIGTERM);
            self.family.signal_others(Signal::SIGCONT);
        }
        self.kill_at = self.kill_at.into_iter().chain(Instant::now().checked_add(grace)).min();
    }
}

/// Ends this process as the command has ended.
pub(crate) fn exit(status: ExitStatus) -> ! {
    // After Ctrl-C, bash ends a script or a loop only if the signal has killed its child.
    if status.signal() == Some(Signal::SIGINT as i32) && Terminal::get().is_some_and(Terminal::is_ours) {
        _ = signal_hook::low_level::emulate_default_handler(Signal::SIGINT as i32);
    }
    std::process::exit(exit_code(status).into())
}

/// The exit code as a shell reports it: 128 plus the signal's number if a signal ended the process.
pub(super) fn exit_code(status: ExitStatus) -> u8 {
    u8::try_from(status.code().or(status.signal().map(|signal| 128 + signal)).unwrap_or(1)).unwrap_or(1)
}
