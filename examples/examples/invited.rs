//! A member on the tokio adapter that joins with an invite. It answers each key `ping/X` with a key `pong/X`.
//!
//! ```text
//! gossip invite --admin admin.key > echo.invite
//! cargo run -p gossip-examples --example invited -- echo 127.0.0.1:7001 echo.invite
//! gossip set ping/1 hello
//! gossip get pong/1
//! ```
//!
//! The node applies `gossip rotate` and `gossip expel` automatically. It persists nothing, so the invite must still be
//! valid at each start.

use std::error::Error;
use std::time::Duration;

use gossip_adapter_tokio_udp::access::Invite;
use gossip_adapter_tokio_udp::{Config, KeyUpdate, Options, Scope, bind};
use tokio::time::timeout;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [name, address, invite_file] = &args[..] else {
        return Err("usage: invited NAME ADDRESS INVITE_FILE".into());
    };

    // An invite is a secret, so it comes in a file. It also has the contacts and the cluster's label.
    let invite = Invite::parse(&std::fs::read_to_string(invite_file)?)?;
    let mut options = Options::named(name, Config::lan());
    options.set_invite(invite);
    let node = bind(address.parse()?, options).await?;
    let cluster = node.handle();

    // `ready` keeps waiting if the invite is refused.
    let Ok(ready) = timeout(Duration::from_secs(30), cluster.ready()).await else {
        let status = cluster.inspect(|node, _| node.access_status());
        return Err(format!("not admitted within 30 s: {status:?}").into());
    };
    ready?;
    println!("{name} has joined");

    let mut pings = cluster.watch_keys(Scope::Shared, b"ping/");
    while let Some(updates) = pings.recv().await {
        for update in updates {
            if let KeyUpdate::Set(ping) = update
                && let Some(rest) = ping.key.strip_prefix(b"ping/")
            {
                cluster.set(Scope::Shared, [b"pong/", rest].concat(), &ping.value)?;
            }
        }
    }
    Ok(())
}
