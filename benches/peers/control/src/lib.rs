//! Argument parsing and the connection to the benchmark runner, shared by the peers of all compared libraries.
//!
//! Each program is one member: `peer-SIDE CONTROL MEMBERS BIND [CONTACT...]`. Its port is its name. The runner connects
//! to the control address, and writes one command on each line:
//!
//! | command | effect |
//! |---|---|
//! | `start` | The member starts, and joins its contacts. This is the first line. |
//! | `publish PAYLOAD...` | It publishes these messages. Each begins with its number, in eight digits. |
//! | `set VALUE` | It sets its own key. |
//!
//! The member writes a line for each event: `started PORT`, `up PORT`, `down PORT`, `key PORT` or `message NUMBER`.

use std::fmt::Display;
use std::net::SocketAddr;

pub use bytes::Bytes;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::net::TcpListener;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::mpsc;

/// Any error ends the program.
pub type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// An order of the runner.
pub enum Command {
    /// Send these payloads to all members.
    Publish(Vec<Bytes>),
    /// Give the member's own key this value.
    Set(String),
}

/// The settings of a member, and its connection to the runner.
pub struct Control {
    /// The size of the cluster.
    pub members: u32,
    /// The member's address.
    pub bind: SocketAddr,
    /// The members to join.
    pub contacts: Vec<SocketAddr>,
    /// Takes the member's events.
    pub reporter: Reporter,
    commands: Lines<BufReader<OwnedReadHalf>>,
}

impl Control {
    /// Reads the arguments, and waits for the command `start`.
    pub async fn wait_for_start() -> Result<Self> {
        let args: Vec<String> = std::env::args().skip(1).collect();
        let [control, members, bind, contacts @ ..] = &args[..] else {
            return Err("usage: CONTROL MEMBERS BIND [CONTACT...]".into());
        };
        let members = members.parse()?;
        let bind = bind.parse()?;
        let contacts = contacts.iter().map(|contact| Ok(contact.parse()?)).collect::<Result<_>>()?;

        let (connection, _) = TcpListener::bind(control.parse::<SocketAddr>()?).await?.accept().await?;
        connection.set_nodelay(true)?;
        let (reader, writer) = connection.into_split();
        let mut commands = BufReader::new(reader).lines();
        if commands.next_line().await?.as_deref() != Some("start") {
            return Err("the first command must be start".into());
        }

        let (event_tx, event_rx) = mpsc::unbounded_channel();
        tokio::spawn(write_events(event_rx, writer));
        Ok(Self { members, bind, contacts, reporter: Reporter(event_tx), commands })
    }

    /// Reports that others can join this member.
    pub fn started(&self) {
        self.reporter.report("started", self.bind.port());
    }

    /// Waits for the next command. Cancel safe.
    pub async fn next(&mut self) -> Result<Command> {
        let line = self.commands.next_line().await?.ok_or("the runner has ended")?;
        match line.split_once(' ') {
            Some(("publish", payloads)) => {
                Ok(Command::Publish(payloads.split(' ').map(|payload| payload.to_owned().into()).collect()))
            }
            Some(("set", value)) => Ok(Command::Set(value.to_owned())),
            _ => Err(format!("there is no command {line:?}").into()),
        }
    }
}

/// Sends events to the runner.
#[derive(Clone)]
pub struct Reporter(mpsc::UnboundedSender<String>);

impl Reporter {
    /// The library lists this member as live.
    pub fn up(&self, port: u16) {
        self.report("up", port);
    }

    /// The library has declared this member down.
    pub fn down(&self, port: u16) {
        self.report("down", port);
    }

    /// The key of this member has arrived.
    pub fn key(&self, port: u16) {
        self.report("key", port);
    }

    /// A message has arrived.
    pub fn message(&self, payload: &[u8]) {
        self.report("message", message_id(payload).escape_ascii());
    }

    fn report(&self, kind: &str, subject: impl Display) {
        // This fails only without a runner, which `Control::next` reports.
        let _ = self.0.send(format!("{kind} {subject}\n"));
    }
}

/// The digits that tell a message from all others.
pub type MessageId = [u8; 8];

/// Returns the id of a payload of the runner.
pub fn message_id(payload: &[u8]) -> MessageId {
    *payload.first_chunk().expect("each payload begins with its number")
}

/// Events that are ready together take one system call.
async fn write_events(mut events: mpsc::UnboundedReceiver<String>, mut writer: OwnedWriteHalf) -> Result {
    let mut lines = Vec::new();
    while events.recv_many(&mut lines, usize::MAX).await > 0 {
        writer.write_all(lines.concat().as_bytes()).await?;
        lines.clear();
    }
    Ok(())
}
