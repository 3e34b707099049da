//! A service that passes messages between its clients: `gossip-bench-member NAME CLUSTER BIND CONTROL [CONTACT]`.
//!
//! `benches/compare` connects to the control address, and writes one command on each line:
//!
//! | command | response |
//! |---|---|
//! | `members` | the number of live members |
//! | `publish COUNT`, and for each message a line `LENGTH` and the payload | an empty line, once they are published |
//! | `subscribe` | an empty line, and for each message a line `TOPIC LENGTH` and the payload |
//!
//! All payloads cross the clients' connections, as they do with a message server.

use std::io::Write as _;

use gossip_mesh::messages::SendOptions;
use gossip_mesh::{BoxError, Bytes, Mesh};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};

const MAX_WRITE_BYTES: usize = 64 << 10;
const TOPIC: &str = "t";

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), BoxError> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [name, cluster, bind, control, contacts @ ..] = &args[..] else {
        return Err("usage: NAME CLUSTER BIND CONTROL [CONTACT]".into());
    };
    let mesh = Mesh::builder(name).cluster(cluster).bind(bind).join(contacts).start().await?;
    let listener = TcpListener::bind(control).await?;
    loop {
        let (connection, _) = listener.accept().await?;
        let mesh = mesh.clone();
        tokio::spawn(async move { obey(&mesh, connection).await.inspect_err(|error| eprintln!("{error}")) });
    }
}

async fn obey(mesh: &Mesh, connection: TcpStream) -> Result<(), BoxError> {
    connection.set_nodelay(true)?;
    let mut client = BufReader::new(connection);
    while let Some(command) = (&mut client).lines().next_line().await? {
        match command.split(' ').collect::<Vec<_>>()[..] {
            ["members"] => client.write_all(format!("{}\n", mesh.members().list().len()).as_bytes()).await?,
            ["publish", count] => publish(mesh, &mut client, count.parse()?).await?,
            ["subscribe"] => forward_messages(mesh, client.get_mut()).await?,
            _ => return Err(format!("there is no command {command:?}").into()),
        }
    }
    Ok(())
}

async fn publish(mesh: &Mesh, client: &mut BufReader<TcpStream>, count: usize) -> Result<(), BoxError> {
    let mut payloads = Vec::new();
    for _ in 0..count {
        let length = client.lines().next_line().await?.ok_or("a payload is missing")?;
        let mut payload = vec![0; length.parse()?];
        client.read_exact(&mut payload).await?;
        payloads.push(Bytes::from(payload));
    }
    mesh.topic(TOPIC).publish_many(SendOptions::new(), payloads).await?;
    Ok(client.write_all(b"\n").await?)
}

/// Writes as soon as no further message is ready. It never waits for a batch to fill.
async fn forward_messages(mesh: &Mesh, client: &mut TcpStream) -> Result<(), BoxError> {
    let mut messages = mesh.topic(TOPIC).subscribe();
    let mut unsent = b"\n".to_vec();
    loop {
        tokio::select! {
            biased;
            message = messages.next(), if unsent.len() < MAX_WRITE_BYTES => {
                let payload = message.ok_or("the member has stopped")??.payload;
                writeln!(unsent, "{TOPIC} {}", payload.len())?;
                unsent.extend_from_slice(&payload);
            }
            written = client.write(&unsent), if !unsent.is_empty() => {
                unsent.drain(..written?);
            }
        }
    }
}
