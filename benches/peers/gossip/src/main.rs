//! A member of `gossip-mesh` with its default settings. It encrypts if the variable `ENCRYPT` is set.

use gossip_mesh::Mesh;
use gossip_mesh::keys::Change;
use gossip_mesh::members::MemberChange;
use gossip_mesh::messages::SendOptions;
use gossip_mesh::secrets::Keyring;
use peer_control::{Bytes, Command, Control, Result};

const STOPPED: &str = "the member has stopped";

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result {
    let mut control = Control::wait_for_start().await?;
    let name = control.bind.port().to_string();
    let mut builder = Mesh::builder(&name).bind(control.bind).join(&control.contacts);
    if std::env::var_os("ENCRYPT").is_some() {
        builder = builder.keyring(Keyring::from_keys([Some(&[7; 32])])?);
    }
    let mesh = builder.start().await?;
    let topic = mesh.topic("t");
    let keys = mesh.keys("k/");
    let mut messages = topic.subscribe();
    let mut key_changes = keys.watch();
    let mut member_changes = mesh.members().watch();
    control.started();

    loop {
        tokio::select! {
            biased;
            message = messages.next() => control.reporter.message(&message.ok_or(STOPPED)??.payload),
            change = key_changes.next() => {
                if let Change::Set(key, _) = change.ok_or(STOPPED)?? {
                    control.reporter.key(key.parse()?);
                }
            }
            change = member_changes.next() => match change.ok_or(STOPPED)? {
                MemberChange::Up(member) => control.reporter.up(member.addr.port()),
                MemberChange::Down(member) | MemberChange::Left(member) => control.reporter.down(member.addr.port()),
                MemberChange::Updated(_) => {}
            },
            command = control.next() => match command? {
                Command::Publish(payloads) => {
                    topic.publish_many(SendOptions::new(), payloads).await?;
                }
                Command::Set(value) => {
                    keys.set(&name, Bytes::from(value)).await?;
                }
            },
        }
    }
}
