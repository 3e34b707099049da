//! Finds the process groups that a command has started, for example through `timeout`, `setsid` or job control.
//!
//! A process belongs to a command if it has inherited the command's [`MARK`]. A process without any mark belongs to it
//! if its parent does, which covers `env -i`. A daemon therefore opts out by dropping the mark and detaching from its
//! parent. Systems without `/proc` have only the command's own group.

use std::fs;

use nix::sys::signal::Signal;
use nix::unistd::getpgrp;

use super::group::{Group, Listed, processes};
use super::guard::{MARK, NAME};

/// The process groups of one command.
pub(super) struct Family {
    /// The entry that marks the environment of its processes.
    mark: String,
    own: Option<Group>,
    /// The other groups that were found so far.
    others: Vec<Group>,
}

impl Family {
    /// `own` is the group that the command leads, if it is known.
    pub(super) fn new(run: &str, own: Option<Group>) -> Self {
        Self { mark: format!("{MARK}={run}"), own, others: Vec::new() }
    }

    pub(super) fn groups(&self) -> impl Iterator<Item = Group> {
        self.own.into_iter().chain(self.others.iter().copied())
    }

    /// Updates the list of groups. Call it before a signal that ends processes, because orphans have no known parent.
    pub(super) fn discover(&mut self) {
        let all: Vec<Listed> = processes().collect();
        // The id of a group that has ended may be reused.
        self.others.retain(|group| all.iter().any(|process| process.group == *group));

        let supervisor = Group(getpgrp());
        let mut unmarked = Vec::new();
        for process in all.iter().filter(|process| process.group.0.as_raw() > 1 && process.group != supervisor) {
            match mark_of(process) {
                Some(mark) if mark == self.mark.as_bytes() => self.add(process.group),
                // A nested supervisor stops its own commands.
                Some(_) => {}
                None => unmarked.push(process),
            }
        }

        loop {
            let members: Vec<&Listed> = all.iter().filter(|process| self.contains(process.group)).collect();
            let has_member_parent = |child: &Listed| members.iter().any(|member| member.pid == child.parent);
            match unmarked.iter().find(|process| !self.contains(process.group) && has_member_parent(process)) {
                Some(child) => self.others.push(child.group),
                None => return,
            }
        }
    }

    fn contains(&self, group: Group) -> bool {
        self.groups().any(|known| known == group)
    }

    fn add(&mut self, group: Group) {
        if !self.contains(group) {
            self.others.push(group);
        }
    }

    /// Signals the known groups other than the command's own. The guard of a nested supervisor is spared, because it
    /// has to outlive that supervisor and kill its commands.
    pub(super) fn signal_others(&self, signal: Signal) {
        self.others.iter().filter(|group| !is_guard(**group)).for_each(|group| group.signal(signal));
    }

    pub(super) fn kill(&mut self) {
        self.discover();
        self.own.inspect(|group| group.signal(Signal::SIGKILL));
        self.signal_others(Signal::SIGKILL);
    }

    /// Whether any process of the command still runs.
    pub(super) fn is_alive(&mut self) -> bool {
        self.groups().any(Group::is_alive) || {
            self.discover();
            self.groups().any(Group::is_alive)
        }
    }

    /// Warns about the groups that have outlived SIGKILL.
    pub(super) fn report_survivors(&self) {
        self.groups().filter(|group| group.is_alive()).for_each(Group::report_survivors);
    }
}

/// Returns the entry for [`MARK`] in the environment with which a process has started.
fn mark_of(process: &Listed) -> Option<Vec<u8>> {
    let environment = fs::read(format!("/proc/{}/environ", process.pid)).ok()?;
    let is_mark = |entry: &&[u8]| entry.strip_prefix(MARK.as_bytes()).is_some_and(|rest| rest.starts_with(b"="));
    environment.split(|byte| *byte == 0).find(is_mark).map(Vec::from)
}

fn is_guard(group: Group) -> bool {
    let arguments = fs::read(format!("/proc/{}/cmdline", group.0)).unwrap_or_default();
    arguments.split(|byte| *byte == 0).next() == Some(NAME.as_bytes())
}
