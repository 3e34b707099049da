//! Runs the real binary: agents as processes, and commands against them.
//!
//! Tests wait for conditions, not for fixed times.

pub(crate) mod client;
mod http;
pub(crate) mod relay;
pub(crate) mod schema;

use std::ffi::{OsStr, OsString};
use std::fmt::Debug;
use std::fs::File;
use std::io::{BufRead as _, BufReader, PipeReader, PipeWriter, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::time::{Duration, Instant};

use gossip_conformance::child::child_command;
use serde_json::{Value, json};
use tempfile::TempDir;

use client::Client;

/// Time limit for each wait, which only serves to catch a hang. A child that a test expects to be killed must sleep for
/// longer than this.
pub(crate) const PATIENCE: Duration = Duration::from_secs(120);

/// Timeouts that an agent does not miss even if it is starved of CPU time.
const GENEROUS_TIMEOUTS: &str = r#"
[membership]
join_timeout = "60s"
leave_timeout = "30s"
suspicion.patience = "60s"

[direct]
timeout = "30s"
"#;

/// Repeats `attempt` until it succeeds. After [`PATIENCE`] it returns the last error.
///
/// The pause grows, and is longer after a slow attempt, so that polling does not starve the agents.
pub(crate) fn poll_until<T, E>(mut attempt: impl FnMut() -> Result<T, E>) -> Result<T, E> {
    const LONGEST_PAUSE: Duration = Duration::from_millis(250);

    let deadline = Instant::now() + PATIENCE;
    let mut pause = Duration::from_millis(5);
    loop {
        let began = Instant::now();
        let outcome = attempt();
        if outcome.is_ok() || Instant::now() >= deadline {
            return outcome;
        }
        std::thread::sleep(pause + LONGEST_PAUSE.min(4 * began.elapsed()));
        pause = LONGEST_PAUSE.min(pause * 3 / 2);
    }
}

/// Waits until a condition holds, by [`poll_until`].
#[track_caller]
pub(crate) fn until(what: &str, mut is_true: impl FnMut() -> bool) {
    let outcome = poll_until(|| is_true().then_some(()).ok_or(()));
    assert!(outcome.is_ok(), "{what} did not come true");
}

/// Tests a timeout that has to expire, but only after some other work is done. `attempt` gets the timeout as an argument
/// for `gossip`, and returns an error if it was too short for this machine. It is then repeated with twice the time.
#[track_caller]
pub(crate) fn with_growing_timeout<T, E: Debug>(first_ms: u64, mut attempt: impl FnMut(&str) -> Result<T, E>) -> T {
    // Several commands reject a longer timeout.
    const LONGEST_MS: u64 = 60_000;
    let mut timeout_ms = first_ms;
    loop {
        match attempt(&format!("{timeout_ms}ms")) {
            Ok(value) => return value,
            Err(error) => assert!(2 * timeout_ms <= LONGEST_MS, "with a timeout of {timeout_ms} ms: {error:?}"),
        }
        timeout_ms *= 2;
    }
}

/// Returns a number from an environment variable, which selects the long form of a test.
pub(crate) fn number(variable: &str, otherwise: u64) -> u64 {
    std::env::var(variable).ok().map_or(otherwise, |text| text.parse().expect("a number"))
}

/// Creates a named pipe. rustix has no call for that on macOS.
pub(crate) fn make_fifo(path: &Path) {
    assert!(child_command("mkfifo").arg(path).status().expect("mkfifo is installed").success());
}

/// Exit code and output of a command.
#[derive(Debug)]
pub(crate) struct Ended {
    pub(crate) code: i32,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
    /// Standard output as bytes, which need not be text.
    pub(crate) bytes: Vec<u8>,
}

impl Ended {
    /// Parses standard output as JSON.
    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.stdout).unwrap_or_else(|error| panic!("{error} in {self:?}"))
    }

    /// Checks that the command succeeded.
    #[track_caller]
    pub(crate) fn ok(self) -> Self {
        assert_eq!(self.code, 0, "{self:?}");
        self
    }

    /// Checks for this exit code, for these words on standard error, and for an empty standard output.
    #[track_caller]
    pub(crate) fn refused(&self, code: i32, words: &[&str]) {
        assert_eq!((self.code, self.stdout.as_str()), (code, ""), "{self:?}");
        for word in words {
            assert!(self.stderr.contains(word), "{word:?} is not in {}", self.stderr);
        }
        assert!(!self.stderr.contains("panicked"), "{}", self.stderr);
    }
}

/// Runs `gossip` with these arguments until it ends.
pub(crate) fn gossip(args: &[&str]) -> Ended {
    gossip_with_input(args, "")
}

/// Runs `gossip` with `input` on its standard input.
pub(crate) fn gossip_with_input(args: &[&str], input: impl AsRef<[u8]>) -> Ended {
    run_to_end(command(args), input)
}

pub(crate) fn run_to_end(mut command: Command, input: impl AsRef<[u8]>) -> Ended {
    let mut child =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the binary starts");
    // The command may have ended without reading its input.
    let _ = child.stdin.take().expect("piped").write_all(input.as_ref());
    let output = child.wait_with_output().expect("the binary ends");
    Ended {
        code: output.status.code().unwrap_or(-1),
        stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
        stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        bytes: output.stdout,
    }
}

/// Closes the read end of a pipe, and waits until writes fail.
///
/// Dropping the reader is not enough. If another test is starting a process, that process holds a copy of every
/// descriptor until its `exec`.
pub(crate) fn break_pipe(reader: PipeReader, mut writer: &PipeWriter) {
    drop(reader);
    until("a broken pipe", || writer.write_all(b"\n").is_err());
}

/// Runs `gossip` with a standard output whose reader is gone.
pub(crate) fn gossip_without_reader(args: &[&str]) -> Ended {
    let (reader, writer) = std::io::pipe().expect("pipes can be made");
    break_pipe(reader, &writer);
    let output = command(args).stdout(writer).stderr(Stdio::piped()).output().expect("the binary runs");
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    Ended { code: output.status.code().unwrap_or(-1), stdout: String::new(), stderr, bytes: Vec::new() }
}

/// `GOSSIP_TEST_BIN` may name a release build, for tests that measure.
fn binary() -> OsString {
    std::env::var_os("GOSSIP_TEST_BIN").unwrap_or_else(|| env!("CARGO_BIN_EXE_gossip").into())
}

pub(crate) fn command(args: &[&str]) -> Command {
    command_of(&binary(), args)
}

fn command_of(binary: &OsStr, args: &[&str]) -> Command {
    let mut command = child_command(binary);
    command.args(args).env_remove("GOSSIP_SOCKET").env_remove("GOSSIP_LOG");
    command
}

/// Folder for sockets, configuration and logs of the agents of one test.
pub(crate) struct Site {
    pub(crate) folder: TempDir,
    /// Label of the cluster. It keeps out the agents of other tests, which may get the port of a killed member.
    label: Option<String>,
}

impl Site {
    /// Returns a site whose agents never mistake a slow member for a failed one.
    pub(crate) fn new() -> Self {
        let site = Self::with_failure_detection();
        site.configure("");
        site
    }

    /// Returns a site with the short timeouts of the preset `local`, for tests that wait for a failure to be detected.
    pub(crate) fn with_failure_detection() -> Self {
        let site = Self::unlabelled();
        Self { label: site.folder.path().file_name().map(|name| name.display().to_string()), ..site }
    }

    /// Returns a site whose agents start without `--cluster`, and detect failures.
    pub(crate) fn unlabelled() -> Self {
        gossip_conformance::machine::allow_open_files();
        let folder = tempfile::tempdir().expect("a temporary folder");
        std::fs::write(folder.path().join("gossip.toml"), "preset = \"local\"\n").expect("the folder is writable");
        Self { folder, label: None }
    }

    /// Writes the configuration file: the preset `local`, these settings, and [`GENEROUS_TIMEOUTS`].
    pub(crate) fn configure(&self, settings: &str) -> String {
        self.file("gossip.toml", format!("preset = \"local\"\n{settings}{GENEROUS_TIMEOUTS}"))
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Returns the path as a command-line argument.
    pub(crate) fn arg(&self, name: &str) -> String {
        self.path(name).display().to_string()
    }

    /// Writes a file and returns its path as an argument.
    pub(crate) fn file(&self, name: &str, content: impl AsRef<[u8]>) -> String {
        std::fs::write(self.path(name), content).expect("the folder is writable");
        self.arg(name)
    }

    /// Returns arguments for an agent with its own socket, a free loopback port and timings for one machine.
    pub(crate) fn agent_args(&self, name: &str, more: &[&str]) -> Vec<String> {
        let (socket, config) = (self.arg(&format!("{name}.sock")), self.arg("gossip.toml"));
        let fixed = ["--json", "agent", "--socket", &socket, "--config", &config, "--name", name];
        let mut args: Vec<String> = fixed.iter().chain(more).map(ToString::to_string).collect();
        if !more.contains(&"--bind") {
            args.extend(["--bind".into(), "127.0.0.1:0".into()]);
        }
        if let Some(label) = self.label.as_ref().filter(|_| !more.contains(&"--cluster")) {
            args.extend(["--cluster".into(), label.clone()]);
        }
        args
    }

    /// Starts an agent and waits until it is ready.
    pub(crate) fn start(&self, name: &str, more: &[&str]) -> Agent {
        Agent::start(self, name, more)
    }

    /// Starts an agent from another binary. Its client commands use that binary too.
    pub(crate) fn start_release(&self, binary: &str, name: &str, more: &[&str]) -> Agent {
        let mut command = command_of(binary.as_ref(), &[]);
        command.args(self.agent_args(name, more));
        let mut agent = Agent::launch(self, name, command);
        agent.client = binary.into();
        agent
    }

    /// Starts an agent without `--name`, so that it generates one. `socket` is the name of its socket.
    pub(crate) fn start_unnamed(&self, socket: &str) -> Agent {
        let mut args = self.agent_args(socket, &[]);
        let name = args.iter().position(|arg| arg == "--name").expect("agents are named");
        args.drain(name..name + 2);
        Agent::spawn(self, socket, &args)
    }

    /// Runs an agent that must fail before it is ready.
    pub(crate) fn agent_that_fails(&self, name: &str, more: &[&str]) -> Ended {
        let args = self.agent_args(name, more);
        gossip(&args.iter().map(String::as_str).collect::<Vec<_>>())
    }
}

/// Running agent, which is killed when dropped.
pub(crate) struct Agent {
    pub(crate) name: String,
    pub(crate) ready: Value,
    socket: String,
    /// The binary for client commands.
    client: OsString,
    log: PathBuf,
    child: Child,
}

impl Agent {
    fn start(site: &Site, name: &str, more: &[&str]) -> Self {
        Self::spawn(site, name, &site.agent_args(name, more))
    }

    fn spawn(site: &Site, name: &str, args: &[String]) -> Self {
        Self::launch(site, name, command(&args.iter().map(String::as_str).collect::<Vec<_>>()))
    }

    /// Starts an agent through another program, which must replace itself with the agent.
    pub(crate) fn spawn_by(site: &Site, name: &str, program: &[&str], args: &[String]) -> Self {
        let mut command = child_command(program[0]);
        command.args(&program[1..]).arg(env!("CARGO_BIN_EXE_gossip")).args(args);
        Self::launch(site, name, command)
    }

    /// Starts an agent with this command, and waits until it is ready.
    pub(crate) fn launch(site: &Site, name: &str, mut command: Command) -> Self {
        let log = site.path(&format!("{name}.log"));
        let mut child = command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(File::create(&log).expect("the folder is writable"))
            .spawn()
            .expect("the binary starts");
        let mut line = String::new();
        BufReader::new(child.stdout.take().expect("piped")).read_line(&mut line).expect("standard output is text");
        let ready = serde_json::from_str(&line).unwrap_or_else(|error| {
            panic!("{name} is not ready: {error} in {line:?}; {}", std::fs::read_to_string(&log).unwrap_or_default())
        });
        Self { name: name.into(), ready, socket: site.arg(&format!("{name}.sock")), client: binary(), log, child }
    }

    pub(crate) fn addr(&self) -> &str {
        self.ready["addr"].as_str().expect("the ready line names the address")
    }

    pub(crate) fn generation(&self) -> u64 {
        self.ready["generation"].as_u64().expect("the ready line names the generation")
    }

    pub(crate) fn log(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }

    /// Runs a client command against this agent.
    pub(crate) fn run(&self, args: &[&str]) -> Ended {
        self.run_with_input(args, "")
    }

    pub(crate) fn run_with_input(&self, args: &[&str], input: impl AsRef<[u8]>) -> Ended {
        run_to_end(self.command(args), input)
    }

    fn command(&self, args: &[&str]) -> Command {
        command_of(&self.client, &[&["--socket", &self.socket], args].concat())
    }

    /// Runs a client command, which must succeed, and returns its answer as JSON.
    #[track_caller]
    pub(crate) fn ask(&self, args: &[&str]) -> Value {
        self.run(&[&["--json"], args].concat()).ok().json()
    }

    /// Sends a request to the agent's socket, which must succeed. This is much cheaper than starting a command.
    #[track_caller]
    pub(crate) fn call(&self, method: &str, target: &str, body: &Value) -> Value {
        client::call(self.socket.as_ref(), method, target, &body.to_string())
    }

    /// Like [`Self::call`], for a GET request.
    #[track_caller]
    pub(crate) fn get(&self, target: &str) -> Value {
        client::call(self.socket.as_ref(), "GET", target, "")
    }

    /// Returns what `gossip info --json` prints.
    #[track_caller]
    pub(crate) fn info(&self) -> Value {
        self.get("/v1/info")
    }

    /// Writes a shared key through the socket.
    #[track_caller]
    pub(crate) fn set(&self, key: &str, value: &str) {
        self.call("PUT", "/v1/key", &json!({ "key": key, "value": value }));
    }

    /// Returns the body of a GET request's response, unless the agent rejects the request.
    pub(crate) fn try_get(&self, target: &str) -> Option<Value> {
        let response = Client::new(self.socket.as_ref()).and_then(|mut client| client.send("GET", target, ""));
        let (status, body) = response.expect("the agent responds");
        (status == 200).then_some(body)
    }

    /// Returns the row of a member in this agent's table, whatever its status.
    pub(crate) fn sees(&self, name: &str) -> Option<Value> {
        let target = format!("/v1/members?all=true&name={name}");
        let response = Client::new(self.socket.as_ref()).and_then(|mut client| client.send("GET", &target, ""));
        let (status, answer) = response.expect("the agent responds");
        // An agent that is still joining reports that it does not know, instead of an empty list.
        assert!(status == 200 || answer["kind"] == "incomplete", "{answer}");
        answer["members"].as_array().and_then(|members| members.first().cloned())
    }

    /// Returns the status of a member in this agent's table.
    pub(crate) fn status_of(&self, name: &str) -> Option<String> {
        self.sees(name).and_then(|member| member["status"].as_str().map(ToString::to_string))
    }

    /// Starts a client command that prints JSON lines.
    pub(crate) fn stream(&self, args: &[&str]) -> Lines {
        Lines::new(self.command(&[&["--json"], args].concat()))
    }

    /// Starts a client command that prints lines of text.
    pub(crate) fn stream_of_text(&self, args: &[&str]) -> TextLines {
        TextLines::new(self.command(args))
    }

    /// Waits until `question` returns an answer, by [`poll_until`].
    #[track_caller]
    pub(crate) fn poll<T>(&self, what: &str, mut question: impl FnMut(&Self) -> Option<T>) -> T {
        match poll_until(|| question(self).ok_or(())) {
            Ok(answer) => answer,
            Err(()) => panic!("{}: {what} did not come true; log:\n{}", self.name, self.log()),
        }
    }

    /// Waits until this agent sees all of these members alive.
    #[track_caller]
    pub(crate) fn wait_for_alive(&self, names: &[&str]) {
        for name in names {
            self.poll(&format!("{name} alive"), |agent| agent.status_of(name).filter(|status| status == "alive"));
        }
    }

    pub(crate) fn pid(&self) -> rustix::process::Pid {
        rustix::process::Pid::from_child(&self.child)
    }

    /// Sends a signal to the agent's process.
    pub(crate) fn signal(&self, signal: rustix::process::Signal) {
        send_signal(&self.child, signal);
    }

    /// Waits until the process ends by itself, and returns its exit code.
    pub(crate) fn ended(&mut self) -> i32 {
        self.child.wait().expect("the process ends").code().unwrap_or(-1)
    }

    /// Kills the process, which then ends as suddenly as in a power failure.
    pub(crate) fn kill(mut self) {
        self.child.kill().expect("it runs");
        self.child.wait().expect("it ends");
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("log of {}:\n{}", self.name, self.log());
        }
        // The process may have ended by itself.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// JSON lines that a command prints.
pub(crate) struct Lines(TextLines);

/// Lines that a command prints. A thread reads them, so that waiting for a line can have a time limit.
pub(crate) struct TextLines {
    child: Child,
    lines: Receiver<String>,
}

impl TextLines {
    fn new(mut command: Command) -> Self {
        let mut child =
            command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().expect("it starts");
        let stdout = BufReader::new(child.stdout.take().expect("piped"));
        let (to, lines) = mpsc::channel();
        std::thread::spawn(move || {
            for line in stdout.lines().map_while(Result::ok) {
                if to.send(line).is_err() {
                    return;
                }
            }
        });
        Self { child, lines }
    }

    fn next_before(&self, deadline: Instant) -> Option<String> {
        self.lines.recv_timeout(deadline.saturating_duration_since(Instant::now())).ok()
    }

    /// Returns the next line.
    #[track_caller]
    pub(crate) fn next_line(&self) -> String {
        self.next_before(Instant::now() + PATIENCE).expect("a line")
    }

    /// Waits until the command ends by itself, and returns its exit code.
    pub(crate) fn ended(mut self) -> i32 {
        self.child.wait().expect("the command ends").code().unwrap_or(-1)
    }
}

impl Lines {
    fn new(command: Command) -> Self {
        Self(TextLines::new(command))
    }

    /// Sends a signal to the command.
    pub(crate) fn signal(&self, signal: rustix::process::Signal) {
        send_signal(&self.0.child, signal);
    }

    /// Waits until the command ends by itself, and returns its exit code.
    pub(crate) fn ended(self) -> i32 {
        self.0.ended()
    }

    /// Returns the next line, or `None` if the deadline comes first.
    pub(crate) fn next_before(&self, deadline: Instant) -> Option<Value> {
        let line = self.0.next_before(deadline)?;
        Some(serde_json::from_str(&line).unwrap_or_else(|error| panic!("{error} in {line:?}")))
    }

    /// Returns the next line that matches.
    #[track_caller]
    pub(crate) fn next(&self, what: &str, matches: impl Fn(&Value) -> bool) -> Value {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let line = self.next_before(deadline).unwrap_or_else(|| panic!("{what} did not come"));
            if matches(&line) {
                return line;
            }
        }
    }
}

impl Drop for TextLines {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns the catalogue to share: the built-in sample, or the file that `GOSSIP_CATALOGUE` names.
pub(crate) fn catalogue() -> PathBuf {
    match std::env::var_os("GOSSIP_CATALOGUE") {
        Some(file) => file.into(),
        None => Path::new(env!("CARGO_MANIFEST_DIR")).join("../gossip-cli/common/data/catalogue.json"),
    }
}

/// Returns the export that an import of this file must lead to. An array is keyed by `name`.
pub(crate) fn expected_export(file: &Path) -> Value {
    let text = std::fs::read_to_string(file).expect("the catalogue can be read");
    match serde_json::from_str(&text).expect("the catalogue is JSON") {
        Value::Array(elements) => {
            let named = |element: Value| (element["name"].as_str().expect("a name").to_string(), element);
            Value::Object(elements.into_iter().map(named).collect())
        }
        other => other,
    }
}

/// Sends a signal. After SIGSTOP it waits until all threads have stopped, which takes a while on a busy machine.
fn send_signal(child: &Child, signal: rustix::process::Signal) {
    use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};

    let pid = Pid::from_child(child);
    kill_process(pid, signal).expect("it runs");
    if signal == Signal::STOP {
        let options = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        rustix::io::retry_on_intr(|| waitid(WaitId::Pid(pid), options)).expect("it is a child");
    }
}
