//! The guard: a second process that kills the running commands if this one dies, even by SIGKILL.
//!
//! The guard reads lines from a pipe: `RUN 0` before a command starts, `RUN GROUP` once it has, and `RUN` after its end.
//! The pipe ends when this process does. `PR_SET_PDEATHSIG` would reach only a command's own process, not its group.

use std::collections::BTreeMap;
use std::io::{self, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, ExitCode, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use nix::sys::signal::SigSet;
use nix::unistd::{Pid, getpgrp};

use super::family::Family;
use super::group::{AFTER_KILL, Group, POLL};
use super::terminal;
use crate::output;

/// The guard's name in `ps`. This program becomes a guard when it is started under that name.
pub(super) const NAME: &str = "gossip-guard";
/// Environment variable that names a run. It identifies the command's processes in other groups.
pub(super) const MARK: &str = "GOSSIP_RUN";

static GUARD: Mutex<Guard> = Mutex::new(Guard { process: None, connection: None, runs: BTreeMap::new() });

struct Guard {
    process: Option<Child>,
    connection: Option<OwnedFd>,
    /// The process group of each run, or 0 while it starts.
    runs: BTreeMap<String, i32>,
}

fn guard() -> MutexGuard<'static, Guard> {
    GUARD.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Guard {
    /// Sends a line to the guard. Starts a guard if none runs.
    fn tell(&mut self, line: &str) {
        let pipe = self.process.as_mut().and_then(|process| process.stdin.as_mut());
        if pipe.is_none_or(|pipe| pipe.write_all(line.as_bytes()).is_err())
            && !self.runs.is_empty()
            && let Err(error) = self.start()
        {
            output::warn(&format!("cannot start {NAME}, so commands would survive a SIGKILL of gossip: {error}"));
        }
    }

    fn start(&mut self) -> io::Result<()> {
        self.dismiss();
        // This link stays valid when an upgrade replaces the program's file.
        let link = Path::new("/proc/self/exe");
        let connection = self.connection.as_ref().map(OwnedFd::try_clone).transpose()?;
        let process = Command::new(if link.exists() { link.into() } else { std::env::current_exe()? })
            .arg0(NAME)
            .arg(getpgrp().to_string())
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(connection.map_or_else(Stdio::null, Stdio::from))
            .stderr(Stdio::null())
            .spawn()?;
        let lines: String = self.runs.iter().map(|(run, group)| format!("{run} {group}\n")).collect();
        self.process.insert(process).stdin.as_mut().map_or(Ok(()), |pipe| pipe.write_all(lines.as_bytes()))
    }

    fn dismiss(&mut self) {
        if let Some(mut process) = self.process.take() {
            _ = process.kill().and_then(|()| process.wait());
        }
    }
}

/// Lets the guard keep a connection to the agent open, in place of the previous one. If this process is killed, the
/// agent then gives up the lock or the slots only after the commands have ended. Call it while no command runs.
pub(crate) fn hold(connection: Option<OwnedFd>) {
    let mut guard = guard();
    guard.dismiss();
    guard.connection = connection;
}

/// Waits until no command runs.
pub(crate) async fn all_ended() {
    while !guard().runs.is_empty() {
        tokio::time::sleep(POLL).await;
    }
}

/// A run that the guard knows of, until this is dropped.
pub(super) struct Guarded(pub(super) String);

impl Guarded {
    /// Announces a command. It has to get this run's name in the variable [`MARK`].
    pub(super) fn announce() -> io::Result<Self> {
        let run = Self(format!("{:016x}", getrandom::u64().map_err(|error| io::Error::other(error.to_string()))?));
        run.set(Group(Pid::from_raw(0)));
        Ok(run)
    }

    pub(super) fn set(&self, group: Group) {
        let mut guard = guard();
        guard.runs.insert(self.0.clone(), group.0.as_raw());
        guard.tell(&format!("{} {}\n", self.0, group.0));
    }
}

impl Drop for Guarded {
    fn drop(&mut self) {
        let mut guard = guard();
        guard.runs.remove(&self.0);
        guard.tell(&format!("{}\n", self.0));
    }
}

/// Runs this process as a guard, if it was started as one.
pub(super) fn take_role() -> Option<ExitCode> {
    let mut arguments = std::env::args_os();
    arguments.next().filter(|name| name == NAME)?;
    let supervisor = Group(Pid::from_raw(arguments.next()?.to_str()?.parse().ok()?));
    // Signals for all processes of a service, or for all of this program, must not end the guard first.
    _ = SigSet::all().thread_block();
    let mut runs = BTreeMap::<String, i32>::new();
    for line in io::stdin().lines().map_while(Result::ok) {
        match line.split_once(' ') {
            Some((run, group)) => runs.insert(run.into(), group.parse().unwrap_or_default()),
            None => runs.remove(&line),
        };
    }
    let own_group = |group: i32| (group > 1).then(|| Group(Pid::from_raw(group)));
    let mut families: Vec<Family> = runs.iter().map(|(run, group)| Family::new(run, own_group(*group))).collect();
    families.iter_mut().for_each(Family::discover);
    terminal::hand_back(&families.iter().flat_map(Family::groups).collect::<Vec<_>>(), supervisor);
    families.iter_mut().for_each(Family::kill);
    if runs.values().any(|group| *group == 0) {
        // A program's environment appears in `/proc` a moment after its start.
        std::thread::sleep(10 * POLL);
    }

    let killed = Instant::now();
    while families.iter_mut().any(Family::is_alive) && killed.elapsed() < AFTER_KILL {
        families.iter_mut().for_each(Family::kill);
        std::thread::sleep(POLL);
    }
    families.iter().for_each(Family::report_survivors);
    Some(ExitCode::SUCCESS)
}
