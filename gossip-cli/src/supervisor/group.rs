//! Signals and monitors process groups. Each supervised command leads its own group.

use std::time::Duration;

use nix::errno::Errno;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;

/// Interval at which a group that is being stopped is checked. No system call waits for a group.
pub(super) const POLL: Duration = Duration::from_millis(10);
/// Maximum time to wait for a group after SIGKILL. A process that hangs in the kernel may never end.
pub(super) const AFTER_KILL: Duration = Duration::from_secs(5);

/// A process group, named by the id of its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Group(pub(super) Pid);

impl Group {
    pub(super) fn signal(self, signal: Signal) {
        // The group may have ended meanwhile.
        _ = killpg(self.0, signal);
    }

    /// Whether a process of the group still runs. Zombies do not count: process 1 may never reap them.
    pub(super) fn is_alive(self) -> bool {
        match killpg(self.0, None) {
            Ok(()) => {}
            // The group has only processes of other users. macOS gives this answer for zombies, too.
            Err(Errno::EPERM) if cfg!(target_os = "linux") => {}
            Err(_) => return false,
        }
        let mut members = processes().filter(|process| process.group == self).peekable();
        members.peek().is_none() || members.any(|process| process.state != 'Z')
    }

    /// Warns that the group has outlived SIGKILL.
    pub(super) fn report_survivors(self) {
        let leader = self.0;
        crate::output::warn(&format!(
            "the process group {leader} still runs because it belongs to another user or is hung; \
             run `pgrep -ag {leader}` to see its processes"
        ));
    }

    /// Whether a process of the group is stopped while the leader runs. No system call reports that.
    pub(super) fn is_partly_stopped(self) -> bool {
        let stopped: Vec<i32> = processes().filter(|it| it.group == self && it.state == 'T').map(|it| it.pid).collect();
        !stopped.is_empty() && !stopped.contains(&self.0.as_raw())
    }
}

/// An entry of `/proc`.
pub(super) struct Listed {
    pub(super) pid: i32,
    pub(super) parent: i32,
    pub(super) group: Group,
    /// The state as `ps` shows it.
    state: char,
}

/// All processes. The list is empty on systems without `/proc`.
pub(super) fn processes() -> impl Iterator<Item = Listed> {
    std::fs::read_dir("/proc").into_iter().flatten().filter_map(|entry| {
        let pid = entry.ok()?.file_name().to_str()?.parse().ok()?;
        let stat = std::fs::read(format!("/proc/{pid}/stat")).ok()?;
        // The fields follow the program's name, which may contain anything.
        let mut fields = str::from_utf8(stat.rsplit(|byte| *byte == b')').next()?).ok()?.split_whitespace();
        let state = fields.next()?.chars().next()?;
        let mut number = || fields.next()?.parse::<i32>().ok();
        Some(Listed { pid, parent: number()?, group: Group(Pid::from_raw(number()?)), state })
    })
}
