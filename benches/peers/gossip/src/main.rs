//! Benchmark peer for the tokio adapter, with `Config::lan`. The environment variable `ENCRYPT` enables encryption.

use std::net::SocketAddr;

use gossip_adapter_tokio_udp::{Class, Config, Event, Keyring, MemberChange, Options, Scope, bind};
use peer_control::{Command, Control, Reporter, Result};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result {
    let mut control = Control::wait_for_start().await?;
    let name = control.bind.port().to_string();
    let mut options = Options::named(&name, Config::lan());
    if std::env::var_os("ENCRYPT").is_some() {
        options.keyring = Some(Keyring::from_keys([Some(&[7; 32])])?);
    }
    let node = bind(control.bind, options).await?;
    let handle = node.handle();
    let mut events = handle.events();
    handle.set_contacts(&control.contacts);
    control.started();

    loop {
        tokio::select! {
            biased;
            event = events.recv() => report(&control.reporter, event.ok_or("the member has stopped")?)?,
            command = control.next() => match command? {
                Command::Publish(payloads) => {
                    for payload in payloads {
                        handle.publish_waiting(Class::Normal, b"t", payload).await?;
                    }
                }
                Command::Set(value) => _ = handle.set(Scope::Shared, name.as_bytes(), value.as_bytes())?,
            },
        }
    }
}

fn report(reporter: &Reporter, event: Event<SocketAddr>) -> Result {
    match event {
        Event::Broadcast(message) => reporter.message(message.payload()),
        Event::Kv(change) => reporter.key(str::from_utf8(&change.key)?.parse()?),
        Event::Members(members) => {
            for member in members {
                match member.change {
                    MemberChange::Up => reporter.up(member.addr.port()),
                    MemberChange::Down | MemberChange::Left => reporter.down(member.addr.port()),
                    _ => {}
                }
            }
        }
        _ => {}
    }
    Ok(())
}
