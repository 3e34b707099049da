//! A service that publishes and reads messages itself: `gossip-bench-member NAME CLUSTER BIND CONTROL [CONTACT]`.
//!
//! `benches/compare` connects to the control address, and writes one command on each line:
//!
//! | command | response |
//! |---|---|
//! | `members` | the number of live members |
//! | `publish COUNT LENGTH` | an empty line, once the messages are published |
//! | `subscribe COUNT` | an empty line now, and another after each so many messages |

use gossip_mesh::messages::SendOptions;
use gossip_mesh::{BoxError, Bytes, Mesh};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};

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

async fn obey(mesh: &Mesh, mut connection: TcpStream) -> Result<(), BoxError> {
    connection.set_nodelay(true)?;
    let (reader, mut writer) = connection.split();
    let mut commands = BufReader::new(reader).lines();
    while let Some(command) = commands.next_line().await? {
        match command.split(' ').collect::<Vec<_>>()[..] {
            ["members"] => writer.write_all(format!("{}\n", mesh.members().list().len()).as_bytes()).await?,
            ["publish", count, length] => {
                let length: usize = length.parse()?;
                let payloads = (0..count.parse::<usize>()?).map(|_| Bytes::from(vec![b'x'; length]));
                mesh.topic(TOPIC).publish_many(SendOptions::new(), payloads).await?;
                writer.write_all(b"\n").await?;
            }
            ["subscribe", count] => {
                let count: usize = count.parse()?;
                let mut messages = mesh.topic(TOPIC).subscribe();
                loop {
                    writer.write_all(b"\n").await?;
                    let mut received = 0;
                    while received < count {
                        match messages.next().await.ok_or("the member has stopped")? {
                            Ok(_) => received += 1,
                            Err(gap) => eprintln!("{gap}"),
                        }
                    }
                }
            }
            _ => return Err(format!("there is no command {command:?}").into()),
        }
    }
    Ok(())
}
