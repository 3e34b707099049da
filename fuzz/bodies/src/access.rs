//! Fuzz target for the messages, lists and saved state of `gossip_core::access`.

use gossip_core::access::{Admin, Change, Grant, View};
use gossip_core::internal::NodeAccessExt as _;
use gossip_core::{Config, Identity, Instant, KeyPair, Lane, Node, NodeId};

const TODAY: u64 = 1_800_000_000_000;
const NOW: Instant = Instant::ZERO;
const KEYS: [[u8; 32]; 2] = [[2; 32], [3; 32]];

/// Interprets the bytes as a packet and as a message, and overlays them on a valid list, view and saved state.
///
/// # Panics
/// If a parser panics, an unknown sender gets a response, or the node accepts a key that the admin has not signed.
pub fn access(bytes: &[u8]) {
    let admin = Admin::new(KeyPair::new(&[1; 32]), "");
    let invite = admin.found(&KEYS[0], &[4; 32], TODAY);
    let start = |saved: &[u8]| {
        let me = Identity::new(NodeId::from_name("a"), 1);
        let mut node = Node::new(me, 1_u64, Config::lan(), [5; 32], NOW).expect("a preset is valid");
        node.handle_wall_clock(NOW, TODAY);
        node.set_access(NOW, &invite, Some(saved)).map(|()| node)
    };
    let mut node = start(&[]).expect("the invite is valid");
    let mut buffer = [0; 1200];
    _ = node.handle_packet(NOW, Lane::Datagram, &2, &mut bytes.to_vec());
    assert_eq!(node.poll_transmit(NOW, Lane::Datagram, &mut buffer), None);

    for is_for_list in [false, true] {
        let mut packet = node.forge_access_packet(is_for_list, bytes).expect("the node has an admin");
        _ = node.handle_packet(NOW, Lane::Datagram, &2, &mut packet);
        while let Some(answer) = node.poll_transmit(NOW, Lane::Datagram, &mut buffer) {
            assert!(answer.len <= packet.len());
        }
    }

    let view = node.access_view().expect("the node has a list");
    let grant = admin.change(&view, Change::Rotate, &KEYS[1], TODAY).expect("it is the admin");
    if let Ok(view) = View::decode(&changed(&view.encode(), bytes)) {
        for invite in view.invites().into_keys() {
            _ = admin.change(&view, Change::Revoke { invite, all: false }, &KEYS[1], TODAY);
        }
    }
    _ = Grant::decode(&changed(&grant.expose(), bytes)).and_then(|grant| node.change_access(NOW, grant));
    let restarted = start(&changed(&node.saved_access().expect("the node has a list"), bytes));
    for node in restarted.iter().chain([&node]) {
        assert!(
            node.keyring().is_some_and(|keyring| keyring.expose().all(|key| key.is_some_and(|key| KEYS.contains(key))))
        );
    }
}

fn changed(valid: &[u8], mask: &[u8]) -> Vec<u8> {
    valid.iter().zip(mask.iter().chain(std::iter::repeat(&0))).map(|(byte, mask)| byte ^ mask).collect()
}
