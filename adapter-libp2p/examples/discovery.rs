//! Service discovery: announces the endpoint of this process, and prints the live endpoints whenever they change.
//!
//! ```text
//! discovery web-1 http://127.0.0.1:8081 /ip4/127.0.0.1/tcp/7001 /ip4/127.0.0.1/tcp/7001 /ip4/127.0.0.1/tcp/7002
//! discovery web-2 http://127.0.0.1:8082 /ip4/127.0.0.1/tcp/7002 /ip4/127.0.0.1/tcp/7001 /ip4/127.0.0.1/tcp/7002
//! ```
//!
//! The processes may start in any order. Enter `quit` to leave the cluster.

mod tcp;

use std::collections::BTreeSet;
use std::error::Error;
use std::{io, thread};

use futures_lite::future::block_on;
use gossip_core::Config;
use tcp::{Options, bind};
use tokio::main;

#[main]
async fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [name, endpoint, addr, contacts @ ..] = &args[..] else {
        return Err("usage: discovery NAME ENDPOINT BIND [CONTACT…]".into());
    };
    let node = bind(addr.parse()?, Options::named(name, Config::lan())).await?;
    let cluster = node.handle();
    cluster.set_metadata(endpoint.as_bytes())?;
    cluster.set_contacts(contacts);

    let handle = cluster.clone();
    thread::spawn(move || {
        if io::stdin().lines().map_while(Result::ok).any(|line| line == "quit") {
            block_on(handle.leave());
        }
    });

    if cluster.joined().await.is_err() {
        for trouble in cluster.contact_troubles() {
            eprintln!("still waiting for {trouble}");
        }
    }
    // From here on, the list is complete.
    cluster.ready().await?;

    // The watch ends when this member has left.
    let mut watch = cluster.watch_members();
    while watch.recv().await.is_some() {
        let mut endpoints = BTreeSet::new();
        for member in watch.members().filter(|member| !member.is_suspect && !member.metadata.is_empty()) {
            let name = member.name.as_deref().unwrap_or("?");
            endpoints.insert(format!("{name}={}", member.metadata.escape_ascii()));
        }
        println!("endpoints: {}", Vec::from_iter(endpoints).join(" "));
    }
    Ok(())
}
