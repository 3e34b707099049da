//! `gossip demo`. With `--keep`, an agent joins the cluster, serves the status page and submits tasks.

use std::convert::Infallible;
use std::path::PathBuf;
use std::time::Duration;

use clap::Parser as _;
use gossip_api::current::SubmitTask;
use gossip_demo::{DemoArgs, SKILL};

use crate::args::{Cli, Command};
use crate::client::Client;
use crate::exit::Failure;
use crate::{agent, output, socket};

pub(crate) async fn run(args: DemoArgs, socket: Option<PathBuf>, json: bool) -> Result<(), Failure> {
    let Some(kept) = gossip_demo::run(args, json).await? else { return Ok(()) };
    let (contact, cluster) = (kept.contact, &kept.cluster);
    let line = format!(
        "gossip agent --name demo --bind 127.0.0.1:0 --http 127.0.0.1:0 --join {contact} --cluster {cluster} \
         --insecure --in-memory --log warn"
    );
    let Ok(Cli { command: Command::Agent(mut args), .. }) = Cli::try_parse_from(line.split(' ')) else {
        return Err(Failure::failed("cannot start the demo agent"));
    };
    // The environment may have the secrets of a real cluster.
    (args.keyring, args.ignores_invite) = (None, true);
    let option = socket.as_ref().map(|path| format!(" --socket {}", path.display())).unwrap_or_default();
    output::note(&format!(
        "the cluster will keep running until you press Ctrl-C: open the address below, or \
         run `gossip top{option}` in another terminal"
    ));
    let client = Client::new(socket::path(socket.clone()));
    tokio::select! {
        biased;
        ended = agent::run(*args, socket, json) => ended,
        failed = kept.work() => failed.map(drop),
        never = submit(client) => match never {},
    }
}

async fn submit(client: Client) -> Infallible {
    let task = filled!(SubmitTask { can: SKILL.into(), data: Some("hello".into()) });
    loop {
        tokio::time::sleep(Duration::from_millis(400)).await;
        // The agent's status and log tell why it refuses a task.
        _ = client.call(&task).await;
    }
}
