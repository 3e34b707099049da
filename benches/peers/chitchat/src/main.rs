//! Benchmark peer for chitchat, with one round per second, its default failure detector and its latest wire format.

use std::collections::BTreeSet;
use std::time::Duration;

use chitchat::transport::UdpTransport;
use chitchat::{ChitchatConfig, ChitchatId, FailureDetectorConfig, ProtocolVersion, spawn_chitchat};
use peer_control::{Command, Control, Result};

const KEY: &str = "k";

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result {
    let mut control = Control::wait_for_start().await?;
    let config = ChitchatConfig {
        chitchat_id: ChitchatId::new(control.bind.port().to_string(), 0, control.bind),
        cluster_id: "c".to_owned(),
        gossip_interval: Duration::from_secs(1),
        listen_addr: control.bind,
        seed_nodes: control.contacts.iter().map(ToString::to_string).collect(),
        failure_detector_config: FailureDetectorConfig::default(),
        marked_for_deletion_grace_period: Duration::from_secs(15 * 60),
        catchup_callback: None,
        extra_liveness_predicate: None,
        protocol_version: ProtocolVersion::V1,
    };
    let server = spawn_chitchat(config, Vec::new(), &UdpTransport).await?;
    let state = server.chitchat();
    let reporter = control.reporter.clone();
    let _listener = state.lock().await.subscribe_event(KEY, move |event| reporter.key(port(event.node)));
    let mut watcher = state.lock().await.live_nodes_watcher();
    let mut reported = BTreeSet::new();
    control.started();

    loop {
        tokio::select! {
            biased;
            changed = watcher.changed() => {
                changed?;
                let live: BTreeSet<u16> = watcher.borrow_and_update().keys().map(port).collect();
                live.difference(&reported).for_each(|&port| control.reporter.up(port));
                reported.difference(&live).for_each(|&port| control.reporter.down(port));
                reported = live;
            }
            command = control.next() => match command? {
                Command::Set(value) => state.lock().await.self_node_state().set(KEY, value),
                Command::Publish(_) => return Err("chitchat has no messages".into()),
            },
        }
    }
}

fn port(member: &ChitchatId) -> u16 {
    member.gossip_advertise_addr.port()
}
