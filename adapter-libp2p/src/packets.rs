//! Moves packets between the node and the connections.

use std::time::Instant;

use gossip_core::{Lane, Transmit};
use gossip_handle::Turn;

use crate::handler::{Received, Settings};
use crate::links::Links;
use crate::peer::Libp2pPeer;

/// Maximum number of packets taken from the node in one turn: datagram lane, stream lane.
const PER_TURN: [usize; 2] = [32, 8];

/// Passes a packet to the node, if its sender is the peer of the connection, and is still admitted.
pub(crate) fn receive(turn: &mut Turn<'_, Libp2pPeer>, received: Received, settings: &Settings) {
    let Received { from, id, lane, mut packet } = received;
    if !settings.admits(&from) {
        return;
    }
    if turn.sender_of(&from, &packet).is_some_and(|sender| sender != id) {
        settings.counters.wrong_sender.count();
        return;
    }
    // The node counts the packets that it drops.
    _ = match lane {
        Lane::Datagram => turn.handle_packet(&from, &mut packet),
        Lane::Stream => turn.handle_frame(&from, &mut packet),
    };
}

/// Takes packets for a lane from the node. Returns whether the node may have more.
pub(crate) fn fill(turn: &mut Turn<'_, Libp2pPeer>, lane: Lane, links: &mut Links, buffer: &mut [u8]) -> bool {
    for _ in 0..PER_TURN[lane as usize] {
        let next = match lane {
            Lane::Datagram => turn.next_transmit(buffer),
            Lane::Stream => turn.next_frame(buffer),
        };
        let Some(Transmit { to, len }) = next else { return false };
        links.send(Instant::now(), to, lane, &buffer[..len]);
    }
    true
}
