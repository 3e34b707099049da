//! A service in a cluster: `service NAME BIND DATA_DIR [CONTACT...]`. The first member has no contact.
//!
//! On a network address, set `GOSSIP_KEYRING` to a file that `gossip keygen FILE` has created.

use gossip_mesh::{BoxError, Mesh};
use tokio::main;

#[derive(Debug, serde::Deserialize, serde::Serialize)]
struct Service {
    starts: u32,
}

#[main]
async fn main() -> Result<(), BoxError> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [name, bind, data, contacts @ ..] = &args[..] else { return Err("usage: NAME BIND DIR [CONTACT...]".into()) };
    let mut builder = Mesh::builder(name).tag("role", "web").bind(bind).join(contacts).data_dir(data);
    if let Some(file) = std::env::var_os("GOSSIP_KEYRING") {
        builder = builder.keyring_file(file);
    }
    let node = builder.start().await?;
    node.serve("load", |_| async { Ok("0.25") })?; // Answers `gossip query load`, too.
    node.work("upper", 4, |task| async move { Ok(task.input.to_ascii_uppercase()) })?;
    if contacts.is_empty() {
        node.found_committee([name]).await?;
    }

    let services = node.map::<Service>("svc/"); // Each key has one writer. Several would need `node.agreed()`.
    services.set(name, Service { starts: services.get(name)?.map_or(1, |it| it.starts + 1) }).await?;
    let mut deploys = node.topic("deploy").subscribe();
    let lock = node.lock("deploy").await?;
    node.topic("deploy").publish(format!("token {}", lock.token())).await?;
    drop(lock);
    println!("{name} at {} got {:?}", node.local_addr(), deploys.next().await.transpose()?.map(|it| it.payload));

    for member in node.members().list() {
        println!("{} {:?} has the load {:?}", member.name, member.tags, node.request(&member.name, "load", "").await);
    }
    println!("the task gave {:?}", node.submit("upper", "hello").await?.result().await?);

    let mut changes = services.watch(); // Lists first, and survives lag.
    while let Some(change) = changes.next().await {
        println!("{change:?}");
    }
    Ok(node.stopped().await?)
}
