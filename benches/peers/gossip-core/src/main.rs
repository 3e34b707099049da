//! Benchmark peer for membership alone, with `Config::lan`: the loop of `examples/membership` around the bare core.

use std::time::UNIX_EPOCH;

use gossip_core::{Clock, Config, Event, Identity, Instant, Lane, MemberChange, Node, NodeId, Transmit};
use peer_control::{Control, Result};
use tokio::net::UdpSocket;
use tokio::time::sleep;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result {
    let mut control = Control::wait_for_start().await?;
    let socket = UdpSocket::bind(control.bind).await?;
    let mut config = Config::lan();
    config.broadcast.enabled = false;
    config.direct.enabled = false;
    config.kv.enabled = false;

    let me = Identity::new(NodeId::from_name(&control.bind.to_string()), UNIX_EPOCH.elapsed()?.as_millis() as u64);
    let mut seed = [0; 32];
    getrandom::fill(&mut seed).map_err(|error| error.to_string())?;
    let clock = Clock::new();
    let mut node = Node::new(me, control.bind, config, seed, clock.now())?;
    for &contact in &control.contacts {
        node.join(clock.now(), contact)?;
    }
    control.started();

    let mut buf = [0; 1500];
    loop {
        while let Some(event) = node.poll_event() {
            let Event::Members(members) = event else { continue };
            for member in members {
                match member.change {
                    MemberChange::Up => control.reporter.up(member.addr.port()),
                    MemberChange::Down | MemberChange::Left => control.reporter.down(member.addr.port()),
                    _ => {}
                }
            }
        }
        while let Some(Transmit { to, len }) = node.poll_transmit(clock.now(), Lane::Datagram, &mut buf) {
            socket.send_to(&buf[..len], to).await?;
        }

        let timeout = node.poll_timeout().unwrap_or(Instant::FAR_FUTURE) - clock.now();
        tokio::select! {
            biased;
            received = socket.recv_from(&mut buf) => {
                let (len, from) = received?;
                _ = node.handle_packet(clock.now(), Lane::Datagram, &from, &mut buf[..len]);
            }
            () = sleep(timeout) => node.handle_timeout(clock.now()),
            command = control.next() => {
                command?;
                return Err("this member has neither messages nor keys".into());
            }
        }
    }
}
