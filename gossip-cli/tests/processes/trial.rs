//! A harness that runs a script through each feature that uses the process supervisor.

use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};

use gossip_conformance::child::child_command;
use nix::sys::signal::{Signal, kill};
use nix::sys::termios::{LocalFlags, tcgetattr};
use nix::unistd::Pid;
use serde_json::{Value, json};

pub(super) use crate::support::until;
use crate::support::{Agent, Ended, Site, client, gossip};

pub(super) const GOSSIP: &str = env!("CARGO_BIN_EXE_gossip");

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum User {
    Lock,
    Elect,
    Work,
    Handler,
    Query,
}

pub(super) const ALL: &[User] = &[User::Lock, User::Elect, User::Work, User::Handler, User::Query];
/// The users that exist for their command, unlike the agent.
pub(super) const WRAPPERS: &[User] = &[User::Lock, User::Elect, User::Work];

/// Runs a test for these users at the same time.
pub(super) fn for_each(users: &[User], test: impl Fn(User) + Sync) {
    std::thread::scope(|scope| {
        for user in users {
            std::thread::Builder::new().name(format!("{user:?}")).spawn_scoped(scope, || test(*user)).unwrap();
        }
    });
}

/// The state of a process as `ps` shows it, unless it has ended.
pub(super) fn state(pid: Pid) -> Option<char> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    stat.rsplit(") ").next()?.chars().next().filter(|state| !"ZX".contains(*state))
}

pub(super) fn children(pid: Pid) -> Vec<Pid> {
    let is_child = |child: &i32| {
        let status = fs::read_to_string(format!("/proc/{child}/status")).unwrap_or_default();
        status.contains(&format!("\nPPid:\t{pid}\n"))
    };
    pids().filter(is_child).map(Pid::from_raw).collect()
}

fn pids() -> impl Iterator<Item = i32> {
    fs::read_dir("/proc").unwrap().filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok())
}

/// The processes that work in the site's folder.
pub(super) fn working_in(site: &Site) -> Vec<Pid> {
    let folder = site.folder.path().canonicalize().unwrap();
    pids()
        .filter(|pid| fs::read_link(format!("/proc/{pid}/cwd")).is_ok_and(|cwd| cwd == folder))
        .map(Pid::from_raw)
        .collect()
}

/// A folder in which `sh run` starts the supervisor, and the supervisor runs the script `job`.
pub(super) struct Trial {
    pub(super) user: User,
    pub(super) site: Site,
    /// The agent, unless it is the supervisor.
    pub(super) agent: Option<Agent>,
    started: Vec<Child>,
}

impl Trial {
    /// The grace time is one second.
    pub(super) fn new(user: User, job: &str) -> Self {
        Self::with_handler_timeout(user, job, "10m")
    }

    pub(super) fn with_handler_timeout(user: User, job: &str, timeout: &str) -> Self {
        let site = Site::new();
        site.file("job", job);
        let limits = format!("on_event_seconds = '{timeout}'\non_event_grace_seconds = 1\n");
        site.configure(&format!("[agent]\n{limits}"));
        let agent = WRAPPERS.contains(&user).then(|| site.start("a", &[]));
        let as_agent = |more: &[&str]| format!("'{}'", site.agent_args("a", more).join("' '"));
        let arguments = match user {
            User::Lock => "--socket a.sock lock l --grace 1s -- sh job".into(),
            User::Elect => "--socket a.sock elect l --grace 1s -- sh job".into(),
            User::Work => "--socket a.sock work --can x --grace 1s -- sh job".into(),
            User::Handler => as_agent(&["--on-event", "message=exec sh job"]),
            User::Query => as_agent(&["--on-query", "x=exec sh job"]),
        };
        site.file("run", format!("echo $$ > supervisor; ulimit -c 0; exec '{GOSSIP}' {arguments}"));
        let trial = Self { user, site, agent, started: Vec::new() };
        if matches!(user, User::Lock | User::Elect) {
            trial.call("PUT", "/v1/committee", &json!({ "members": ["a"] }));
        }
        trial
    }

    /// A shell in the trial's folder, with the default action for all signals and without a terminal.
    pub(super) fn shell(&self, line: &str) -> Command {
        let mut command = child_command("setsid");
        command.args(["env", "--default-signal", "sh", "-c", line]).current_dir(self.site.folder.path());
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        command
    }

    pub(super) fn spawn(&mut self, mut command: Command) {
        self.started.push(command.spawn().unwrap());
    }

    /// Starts the supervisor by a line for the shell, and makes it run the job.
    pub(super) fn start(&mut self, line: &str) {
        self.spawn(self.shell(line));
        self.trigger();
    }

    /// Starts an interactive shell on a pseudo-terminal, types a line that starts the supervisor, and makes it run the job.
    pub(super) fn start_at_terminal(&mut self, line: &str) -> Terminal {
        let pty = nix::pty::openpty(None, None).unwrap();
        for end in [&pty.master, &pty.slave] {
            rustix::io::fcntl_setfd(end, rustix::io::FdFlags::CLOEXEC).unwrap();
        }
        let mut shell = child_command("setsid");
        shell.args(["--ctty", "env", "--default-signal", "sh", "-i"]).current_dir(self.site.folder.path());
        shell.stdin(pty.slave.try_clone().unwrap()).stdout(pty.slave.try_clone().unwrap()).stderr(pty.slave);
        self.spawn(shell);
        let terminal = Terminal { keys: pty.master.into(), screen: Arc::default() };
        let (mut output, screen) = (terminal.keys.try_clone().unwrap(), Arc::clone(&terminal.screen));
        std::thread::spawn(move || {
            let mut buffer = [0; 4096];
            while let Ok(count @ 1..) = output.read(&mut buffer) {
                screen.lock().unwrap().push_str(&String::from_utf8_lossy(&buffer[..count]));
            }
        });
        terminal.press(&format!("{line}\n"));
        self.trigger();
        terminal
    }

    pub(super) fn trigger(&mut self) {
        if self.agent.is_none() {
            until("the agent's start", || client::Client::new(&self.site.path("a.sock")).is_ok());
        }
        match self.user {
            User::Lock | User::Elect => {}
            User::Work => self.call("POST", "/v1/tasks", &json!({ "can": "x", "data": "x", "retries": 0 })),
            User::Handler => self.call("POST", "/v1/publish", &json!({ "topic": "t", "payload": "x" })),
            User::Query => self.spawn(self.shell(&format!("exec '{GOSSIP}' --socket a.sock query x --timeout 10m"))),
        }
    }

    fn call(&self, method: &str, target: &str, body: &Value) {
        client::call(&self.site.path("a.sock"), method, target, &body.to_string());
    }

    pub(super) fn get(&self, target: &str) -> Value {
        client::call(&self.site.path("a.sock"), "GET", target, "")
    }

    pub(super) fn ask(&self, args: &[&str]) -> Ended {
        gossip(&[&["--socket", &self.site.arg("a.sock"), "--json"], args].concat())
    }

    /// Waits until the supervisor has given up the lock, or has counted the run with this outcome.
    #[track_caller]
    pub(super) fn wait_for_end(&self, outcome: &str) {
        until(outcome, || match self.user {
            User::Lock | User::Elect => self.get("/v1/committee/locks")["locks"][0].is_null(),
            User::Work => {
                let state = if outcome == "succeeded" { "done" } else { "failed" };
                self.get("/v1/tasks")["tasks"][0]["state"] == state
            }
            User::Handler => self.get("/v1/info")["on_event"][outcome] == 1,
            User::Query => self.get("/v1/info")["on_query"][outcome] == 1,
        });
    }

    /// Waits until a file has a whole line, and returns its text.
    #[track_caller]
    pub(super) fn read(&self, file: &str) -> String {
        let read = || fs::read_to_string(self.site.path(file)).unwrap_or_default();
        until(file, || read().ends_with('\n'));
        read().trim_end().into()
    }

    /// Waits for a file with a process id.
    #[track_caller]
    pub(super) fn pid(&self, file: &str) -> Pid {
        Pid::from_raw(self.read(file).parse().unwrap())
    }

    pub(super) fn signal(&self, signal: Signal) {
        kill(self.pid("supervisor"), signal).unwrap();
    }

    /// Waits for the first process that was started, and returns its exit code.
    pub(super) fn exit_code(&mut self) -> Option<i32> {
        until("the supervisor's end", || self.started[0].try_wait().unwrap().is_some());
        self.started[0].wait().unwrap().code()
    }
}

impl Drop for Trial {
    fn drop(&mut self) {
        working_in(&self.site).into_iter().for_each(|pid| _ = kill(pid, Signal::SIGKILL));
        self.started.iter_mut().for_each(|child| _ = child.kill().and_then(|()| child.wait()));
    }
}

/// The user's side of a pseudo-terminal.
pub(super) struct Terminal {
    keys: File,
    screen: Arc<Mutex<String>>,
}

impl Terminal {
    pub(super) fn press(&self, keys: &str) {
        (&self.keys).write_all(keys.as_bytes()).unwrap();
    }

    pub(super) fn shows(&self, text: &str) -> bool {
        self.screen.lock().unwrap().contains(text)
    }

    pub(super) fn echoes(&self) -> bool {
        tcgetattr(&self.keys).unwrap().local_flags.contains(LocalFlags::ECHO)
    }

    pub(super) fn foreground(&self) -> Pid {
        nix::unistd::tcgetpgrp(&self.keys).unwrap()
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("the terminal shows:\n{}", self.screen.lock().unwrap());
        }
    }
}
