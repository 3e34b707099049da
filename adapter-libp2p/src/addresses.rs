//! A bounded address book. Unlike libp2p's `PeerAddresses`, it keeps addresses that fail, because the peer may start
//! later.

use std::collections::VecDeque;

use libp2p_core::Multiaddr;
use libp2p_identity::PeerId;

use crate::hints::without_peer;

/// Default for the maximum number of addresses of one peer.
const MAX_ADDRESSES: usize = 8;
/// Maximum length of an address, in bytes. Other behaviours forward whatever a peer claims.
const MAX_LEN: usize = 1024;

pub(crate) struct AddressBook {
    /// Most recently added or confirmed first.
    entries: VecDeque<(PeerId, Multiaddr)>,
    capacity: usize,
    max_per_peer: usize,
}

impl AddressBook {
    pub(crate) fn new(capacity: usize) -> Self {
        Self { entries: VecDeque::new(), capacity, max_per_peer: MAX_ADDRESSES }
    }

    pub(crate) fn with_max_per_peer(self, max_per_peer: usize) -> Self {
        Self { max_per_peer, ..self }
    }

    /// Adds an address, evicting the oldest one if the book is full. Returns whether the address is new.
    pub(crate) fn add(&mut self, peer: PeerId, address: &Multiaddr) -> bool {
        let address = without_peer(address, peer);
        if !(1..=MAX_LEN).contains(&address.len()) {
            return false;
        }
        let is_new = !self.remove(peer, &address);
        self.entries.push_front((peer, address));
        let excess = self.entries.iter().enumerate().filter(|(_, (known, _))| *known == peer).nth(self.max_per_peer);
        self.entries.remove(excess.map_or(self.capacity, |(place, _)| place));
        is_new
    }

    /// Returns whether the address was known.
    pub(crate) fn remove(&mut self, peer: PeerId, address: &Multiaddr) -> bool {
        let entry = (peer, without_peer(address, peer));
        let place = self.entries.iter().position(|known| *known == entry);
        place.and_then(|place| self.entries.remove(place)).is_some()
    }

    pub(crate) fn remove_peer(&mut self, peer: PeerId) {
        self.entries.retain(|(known, _)| *known != peer);
    }

    /// Removes an address from all peers but one.
    pub(crate) fn remove_others(&mut self, peer: PeerId, address: &Multiaddr) {
        self.entries.retain(|(known, at)| *known == peer || at != address);
    }

    pub(crate) fn peer_at(&self, address: &Multiaddr) -> Option<PeerId> {
        self.entries.iter().find(|(_, at)| at == address).map(|(peer, _)| *peer)
    }

    pub(crate) fn get(&self, peer: PeerId) -> impl Iterator<Item = Multiaddr> {
        self.entries.iter().filter(move |(known, _)| *known == peer).map(|(_, address)| address.clone())
    }
}

#[cfg(test)]
mod tests {
    use libp2p_core::multiaddr::Protocol;

    use super::*;

    #[test]
    fn the_oldest_addresses_make_room_and_one_peer_cannot_fill_the_book() {
        let peer = |number| PeerId::from_bytes(&[0, 1, number]).unwrap();
        let address = |port| Multiaddr::from(Protocol::Memory(port));
        let mut book = AddressBook::new(MAX_ADDRESSES + 1);
        assert!(book.add(peer(0), &address(0)));
        assert!(!book.add(peer(0), &address(0).with(Protocol::P2p(peer(0)))));
        for port in 0..100 {
            book.add(peer(1), &address(port));
        }
        assert!(book.get(peer(1)).eq((92..100).rev().map(address)));
        assert_eq!(book.get(peer(0)).count(), 1);
        book.add(peer(2), &address(0));
        assert_eq!(book.get(peer(0)).count(), 0);
    }
}
