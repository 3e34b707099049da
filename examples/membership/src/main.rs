//! Joins a cluster and prints its live members whenever they change. Usage: `ADDRESS [SEED_NODE]`.

use std::time::UNIX_EPOCH;

use gossip_core::{Clock, Config, Event, Identity, Instant, Lane, Node, NodeId, Transmit};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut args = std::env::args().skip(1);
    let socket = tokio::net::UdpSocket::bind(args.next().ok_or("usage: ADDRESS [SEED_NODE]")?).await?;
    let addr = socket.local_addr()?;

    // Another dependency may enable the core's default features, so disable the other protocols here too.
    let mut config = Config::lan();
    config.broadcast.enabled = false;
    config.direct.enabled = false;
    config.kv.enabled = false;

    // The generation must increase with every start, and the random seed must be unpredictable.
    let me = Identity::new(NodeId::from_name(&addr.to_string()), UNIX_EPOCH.elapsed()?.as_millis() as u64);
    let mut seed = [0; 32];
    getrandom::fill(&mut seed).map_err(|error| error.to_string())?;
    let clock = Clock::new();
    let mut node = Node::new(me, addr, config, seed, clock.now())?;
    if let Some(seed_node) = args.next() {
        node.join(clock.now(), seed_node.parse()?)?;
    }

    let mut buf = [0; 1500]; // At least the largest `transport.datagram_mtu` in the cluster.
    loop {
        while let Some(event) = node.poll_event() {
            match event {
                Event::Join { contact, result: Err(error) } => return Err(format!("{contact}: {error}").into()),
                Event::Members(_) => {
                    let live = node.members().iter().filter(|member| member.status.is_live());
                    println!("{:?}", live.map(|member| member.addr).collect::<Vec<_>>());
                }
                _ => {}
            }
        }
        while let Some(Transmit { to, len }) = node.poll_transmit(clock.now(), Lane::Datagram, &mut buf) {
            _ = socket.send_to(&buf[..len], to).await; // The protocol tolerates lost packets.
        }
        let timeout = node.poll_timeout().unwrap_or(Instant::FAR_FUTURE) - clock.now();
        if let Ok(Ok((len, from))) = tokio::time::timeout(timeout, socket.recv_from(&mut buf)).await {
            _ = node.handle_packet(clock.now(), Lane::Datagram, &from, &mut buf[..len]);
        }
        node.handle_timeout(clock.now());
    }
}
