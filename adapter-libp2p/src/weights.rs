//! Makes the node prefer connected members for gossip while connections are limited, because any other choice costs a
//! handshake.

use std::collections::HashSet;

use gossip_handle::Handle;

use crate::peer::Libp2pPeer;

/// The core's default weight.
const UNCONNECTED: u16 = 100;
/// The highest ratio that the core allows.
const CONNECTED: u16 = 16 * UNCONNECTED;

#[derive(Default)]
pub(crate) struct Weights {
    raised: HashSet<Libp2pPeer>,
    /// Whether connections or members have changed since the last update.
    pub(crate) are_stale: bool,
}

impl Weights {
    pub(crate) fn update(&mut self, handle: &Handle<Libp2pPeer>, mut preferred: HashSet<Libp2pPeer>) {
        self.are_stale = false;
        if preferred == self.raised {
            return;
        }
        handle.with(|node, _| {
            // Weights set by the application are preserved.
            let mut replace = |peer: &Libp2pPeer, old, new| {
                node.weight(peer.node_id()) == Some(old) && node.set_weight(peer.node_id(), new).is_ok()
            };
            for peer in self.raised.difference(&preferred) {
                replace(peer, CONNECTED, UNCONNECTED);
            }
            preferred.retain(|peer| self.raised.contains(peer) || replace(peer, UNCONNECTED, CONNECTED));
        });
        self.raised = preferred;
    }
}
