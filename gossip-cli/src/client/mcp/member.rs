//! Runs a dedicated member for an MCP session, as a child agent that exits with this process.

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt as _;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use gossip_api::current::{Drain, Request as _};
use gossip_mesh::Invite;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, ChildStdin, Command};

use super::name::Name;
use super::store::Store;
use crate::args::McpArgs;
use crate::client::http::Client;
use crate::exit::{Code, Failure};
use crate::{digits, output, socket};

/// The tag of such members. They are the voters of a proposal that names none.
pub(super) const TAG: &str = "mcp=true";
/// Maximum time in which the agent hands its work over and leaves.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// Whether the session starts its own member. `GOSSIP_INVITE` alone may be meant for the local agent, so an existing
/// agent takes precedence in that case.
pub(super) fn is_wanted(args: &McpArgs, socket: Option<&Path>) -> bool {
    let has_agent = || socket.is_some() || socket::find(None).is_ok_and(|path| UnixStream::connect(path).is_ok());
    args.invite_file.is_some() || args.name.is_some() || !args.tag.is_empty() || has_variable() && !has_agent()
}

fn has_variable() -> bool {
    std::env::var_os(Invite::VARIABLE).is_some_and(|invite| !invite.is_empty())
}

pub(super) struct OwnMember {
    process: Child,
    /// The agent leaves the cluster when this pipe closes, so also when this process is killed.
    lifeline: Option<ChildStdin>,
    socket: PathBuf,
    name: Option<Name>,
}

impl OwnMember {
    /// Starts the agent, and waits until it takes commands. It writes its log and its errors to standard error.
    pub(super) async fn start(args: &McpArgs) -> Result<Self, Failure> {
        if args.invite_file.is_none() && !has_variable() {
            return Err(Failure::input("--name and --tag apply to a dedicated member, which needs an invite")
                .hint("pass --invite-file FILE, or set GOSSIP_INVITE; `gossip invite` prints an invite"));
        }
        let socket = private_socket()?;
        let name = Name::claim(args, &socket).await?;
        let spawned = command(args, name.as_ref(), &socket).and_then(|mut command| command.spawn());
        let mut process = spawned.map_err(|error| Failure::failed(format!("cannot start the member: {error}")))?;
        let stdout = process.stdout.take();
        let mut member = Self { lifeline: process.stdin.take(), process, socket, name };

        let mut ready = String::new();
        if let Some(stdout) = stdout {
            // Without the line the agent has ended, and its exit code tells why.
            _ = BufReader::new(stdout).read_line(&mut ready).await;
        }
        if ready.is_empty() { Err(member.ended().await) } else { Ok(member) }
    }

    pub(super) fn socket(&self) -> &Path {
        &self.socket
    }

    pub(super) fn store(&self) -> Store {
        self.name.as_ref().map(|name| name.store.clone()).unwrap_or_default()
    }

    /// Waits until the agent ends by itself. The failure has its exit code. Cancel safe.
    pub(super) async fn ended(&mut self) -> Failure {
        let status = match self.process.wait().await {
            Ok(status) => status,
            Err(error) => return Failure::failed(format!("cannot wait for the member: {error}")),
        };
        let code = Code::from_number(status.code().map_or(1, i32::unsigned_abs).into());
        let hint = if code == Code::Namesake { "give each client its own --name" } else { "see its log output above" };
        Failure::of_code(code, format!("this session's member has exited ({status})"), Some(hint.into()))
    }

    /// Makes the agent leave the cluster in good order, and waits for its end.
    pub(super) async fn stop(mut self) {
        let client = Client::new(self.socket.clone());
        let stopping = async {
            // A system that shuts down has signalled the agent too, and a second signal would cut its drain short. The
            // request fails if the agent is nearly gone, or if its socket was removed. The end of the pipe reaches it then.
            _ = client.exchange(Drain.encode()).await;
            drop(self.lifeline.take());
            self.process.wait().await
        };
        if tokio::time::timeout(STOP_TIMEOUT, stopping).await.is_err() {
            output::warn(&format!("the member did not leave within {STOP_TIMEOUT:?}, so it is being killed"));
            _ = self.process.kill().await;
        }
    }
}

impl Drop for OwnMember {
    fn drop(&mut self) {
        // Only an agent that was killed leaves its socket behind.
        _ = std::fs::remove_file(&self.socket);
        self.store().prune();
    }
}

fn command(args: &McpArgs, name: Option<&Name>, socket: &Path) -> std::io::Result<Command> {
    let mut command = Command::new(std::env::current_exe()?);
    command.arg("--socket").arg(socket).args(["agent", "--end-with-parent"]);
    for (flag, file) in
        [("--invite-file", &args.invite_file), ("--identity", &args.identity), ("--members", &args.members)]
    {
        if let Some(file) = file {
            command.arg(flag).arg(file);
        }
    }
    command.args(name.map(|name| format!("--name={}", name.text)));
    command.args(args.tag.iter().map(String::as_str).chain([TAG]).map(|tag| format!("--tag={tag}")));
    if std::env::var_os("GOSSIP_LOG").is_none() {
        command.arg("--log=warn");
    }
    // Clients signal a whole process group. The agent has to serve until the session has released its locks.
    command.process_group(0).env_remove("NOTIFY_SOCKET").stdin(Stdio::piped()).stdout(Stdio::piped());
    Ok(command)
}

/// A path that no other session has.
fn private_socket() -> Result<PathBuf, Failure> {
    let mut suffix = [0; 6];
    getrandom::fill(&mut suffix).map_err(|error| Failure::failed(format!("cannot generate a socket name: {error}")))?;
    let path = socket::private_path(&format!("mcp-{}.sock", digits::write(&suffix)));
    if let Some(folder) = path.parent() {
        let made = DirBuilder::new().recursive(true).mode(0o700).create(folder);
        made.map_err(|error| Failure::failed(format!("cannot create {}: {error}", folder.display())))?;
    }
    socket::check_folder(&path).map_err(|failure| failure.hint("set XDG_RUNTIME_DIR to a private directory"))?;
    Ok(path)
}
