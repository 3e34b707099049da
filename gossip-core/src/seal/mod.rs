//! Packet encryption and authentication (*sealing*). Members share a [`Keyring`], without which nobody can read or
//! forge a packet, or get a response.
//!
//! Each packet is addressed to one generation (process lifetime) of one member and carries a sequence number, so it
//! cannot be replayed to that member, even after a restart, or to anyone else. The exception is a request to a node
//! that may have restarted. Such a request is not addressed to any generation, so the receiver responds to it but
//! changes no state. The scheme needs no random numbers, sessions or persistent state.
//!
//! The main submodules are:
//!
//! ```text
//! keyring   the key file
//! cipher    encryption of a packet's bytes
//! pair      sequence numbers and replay protection between two members
//! incoming  finds the key, sender and sequence number of a received packet
//! outgoing  chooses the key, receiver and sequence number of a packet to send
//! pair_key  pairwise keys, which only two members share
//! ```

pub(crate) mod cipher;
mod incoming;
#[cfg(feature = "identities")]
mod key_pair;
mod keyring;
mod outgoing;
mod pair;
#[cfg(feature = "identities")]
mod pair_key;
#[cfg(feature = "identities")]
mod pass;
#[cfg(feature = "identities")]
mod roster;
#[cfg(test)]
mod tests;

use alloc::vec::Vec;
use core::time::Duration;

use self::cipher::Name;
pub(crate) use self::cipher::TAG;
use self::incoming::PendingSender;
pub(crate) use self::incoming::{Dropped, Proof, SealContext};
#[cfg(feature = "identities")]
pub use self::key_pair::{KeyPair, KeyPairError};
#[cfg(feature = "identities")]
pub(crate) use self::key_pair::{id_of, is_signed};
use self::keyring::Line;
pub use self::keyring::{KeyId, Keyring, KeyringError};
pub(crate) use self::outgoing::{SealClass, SealPlan};
use self::pair::{Epochs, Pair};
#[cfg(feature = "identities")]
pub(crate) use self::pass::is_pass;
#[cfg(feature = "identities")]
pub use self::roster::{Roster, RosterError};
use crate::budget::Budget;
use crate::config::Config;
use crate::identity::Identity;
use crate::membership::{ME, MemberIndex, Table};
use crate::peer::Peer;
use crate::time::Instant;
use crate::wire::ClusterKey;

/// Maximum number of bytes that encryption adds to a packet: 5 for the longer header, 5 for the upper half of the
/// sequence number, the authentication tag, and a `KEY` section.
const OVERHEAD: usize = 5 + 5 + TAG + 3;
/// How long packets addressed to this node's previous generation are still accepted.
const OLD_GENERATION_GRACE: Duration = Duration::from_secs(60);
/// Minimum interval between responses to undecryptable packets. The same interval limits, per member, how often this
/// node checks whether a packet with a stale sequence number is authentic.
const RESPONSE_INTERVAL: Duration = Duration::from_secs(1);
/// Minimum interval between reports of an unknown key.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum number of unknown senders to track. Beyond that, the oldest is evicted.
const MAX_UNKNOWN_PEERS: usize = 256;

/// The encryption state of a node that has a keyring.
#[derive(Debug)]
pub(crate) struct Seal<P> {
    keyring: Keyring,
    /// The application's original configuration. The protocols see a copy with lower packet size limits.
    config: Config,
    label: [u8; 8],
    own: LocalGenerations,
    pairs: Pairs,
    #[cfg(feature = "identities")]
    pair_keys: pair_key::PairKeys,
    unknown_peers: UnknownPeers<P>,
    /// The sender and sequence number of the packet being handled, if that sender is not in the member table yet.
    pending_sender: Option<PendingSender>,
    /// Number of requests sent to nodes whose keyring is unknown. Successive requests try each keyring entry in turn.
    turns: usize,
    /// When this node last responded to an undecryptable packet.
    answered: Option<Instant>,
    /// Whether the next `WHO_ARE_YOU` (identity request) is sent in response to an undecryptable packet.
    answers: bool,
    /// When an unknown key was last reported.
    reported: Option<Instant>,
}

impl<P: Peer> Seal<P> {
    /// Creates the state, and lowers the packet size limits in `config` so that encrypted packets stay within the
    /// original limits.
    pub(crate) fn new(keyring: Keyring, config: &mut Config, budget: &Budget, key: &ClusterKey, me: Identity) -> Self {
        let original = config.clone();
        config.transport.datagram_mtu -= OVERHEAD;
        config.transport.stream = config.transport.stream.map(|frame| frame - OVERHEAD);
        Self {
            keyring,
            config: original,
            label: key.body(b"sealed").to_be_bytes(),
            own: LocalGenerations { current: Name { identity: me, short: key.short(me) }, number: 1, previous: None },
            pairs: Pairs::default(),
            #[cfg(feature = "identities")]
            pair_keys: pair_key::PairKeys::default(),
            unknown_peers: UnknownPeers { list: Vec::new(), oldest: 0, max: budget.cap(MAX_UNKNOWN_PEERS) },
            pending_sender: None,
            turns: 0,
            answered: None,
            answers: false,
            reported: None,
        }
    }

    pub(crate) fn set_keyring(&mut self, keyring: Keyring) {
        #[cfg(feature = "identities")]
        self.pair_keys.clear();
        self.keyring = keyring;
    }

    pub(crate) fn keyring(&self) -> &Keyring {
        &self.keyring
    }

    pub(crate) fn config(&self) -> &Config {
        &self.config
    }

    /// Returns the key that encrypts packets to a member, or `None` if they are sent in plaintext.
    pub(crate) fn key_to(&self, table: &Table<P>, index: MemberIndex) -> Option<KeyId> {
        let pair = self.pairs.list.get(index.number()).filter(|pair| pair.peer == table.row(index).short());
        match self.keyring.line_for(pair.and_then(|pair| pair.line)) {
            Line::Key(key) => Some(key.id()),
            Line::Unsealed => None,
        }
    }

    /// Whether the keyring entry that a member last used has since been removed from this node's keyring.
    pub(crate) fn has_dropped_line_of(&self, table: &Table<P>, index: MemberIndex) -> bool {
        let pair = self.pairs.list.get(index.number()).filter(|pair| pair.peer == table.row(index).short());
        pair.and_then(|pair| pair.line).is_some_and(|mark| self.keyring.find(mark).is_none())
    }

    /// Forgets which keyring entry each member has used.
    #[cfg(feature = "access")]
    pub(crate) fn forget_lines(&mut self) {
        self.pairs.list.iter_mut().for_each(|pair| pair.line = None);
    }

    /// Whether a packet from this member has been decrypted since the last call of [`Self::forget_lines`].
    #[cfg(feature = "access")]
    pub(crate) fn has_heard(&self, table: &Table<P>, index: MemberIndex) -> bool {
        self.pairs
            .list
            .get(index.number())
            .is_some_and(|pair| pair.peer == table.row(index).short() && pair.line.is_some())
    }

    /// Switches to the identity `me` if this node's generation has changed. Packets addressed to the previous
    /// generation are still accepted for a grace period.
    fn update_generation(&mut self, now: Instant, key: &ClusterKey, me: Identity) {
        let own = &mut self.own;
        if own.current.identity != me {
            own.previous = Some((own.current, now + OLD_GENERATION_GRACE));
            own.current = Name { identity: me, short: key.short(me) };
            own.number += 1;
            // Other members must learn this node's new identity before pairwise keys work again.
            #[cfg(feature = "identities")]
            self.pairs.list.iter_mut().for_each(|pair| pair.agreed = false);
        }
    }
}

/// This node's current generation and, for a grace period, the previous one.
#[derive(Debug)]
struct LocalGenerations {
    current: Name,
    /// The *epoch* of the current generation: its index within this process, starting at 1.
    number: u32,
    previous: Option<(Name, Instant)>,
}

impl LocalGenerations {
    fn epochs(&self, now: Instant) -> Epochs {
        let previous = self.previous.filter(|(_, until)| now < *until).map(|_| self.number - 1);
        Epochs { current: self.number, previous }
    }

    fn name(&self, epoch: u32) -> Option<&Name> {
        if epoch == self.number { Some(&self.current) } else { self.previous.as_ref().map(|(name, _)| name) }
    }
}

/// The per-peer state, indexed like the member table.
#[derive(Debug, Default)]
struct Pairs {
    list: Vec<Pair>,
    /// The highest sequence number sent to any node, up to the cap in [`Self::begin_after`]. Numbers for new peers and
    /// for nodes outside the member table start above this value. Such a node might be a former member that this node
    /// has forgotten, and its replay window would reject reused numbers.
    sent: u64,
}

impl Pairs {
    /// Returns the state for a member. It is reset whenever the member's generation changes.
    fn of<P: Peer>(&mut self, table: &Table<P>, index: MemberIndex) -> &mut Pair {
        let at = index.number();
        if self.list.len() <= at {
            self.list.resize(at + 1, Pair::default());
        }

        let row = table.row(index);
        let pair = &mut self.list[at];
        if pair.peer != row.short() {
            *pair = Pair::new(row.short(), self.sent);
        } else if pair.inserted_at != row.inserted_at {
            // The member was forgotten and has returned to the same index. Packets to it have used the shared counter
            // in the meantime.
            pair.skip_to(self.sent);
        }
        pair.inserted_at = row.inserted_at;
        pair
    }

    /// Makes the sequence numbers for new peers start above `number`.
    ///
    /// The starting value is capped, because a new receiver assumes that the upper 32 bits of a sequence number are 0.
    /// Without the cap, one member could cut this node off from the others by inflating this node's outgoing sequence
    /// numbers.
    fn begin_after(&mut self, number: u64) {
        self.sent = self.sent.max(number.min(1 << 30));
    }

    /// Returns the next sequence number for the given receiver, or for an unaddressed packet.
    fn next<P: Peer>(&mut self, table: &Table<P>, to: Option<&Name>) -> u64 {
        if let Some(row) = to.and_then(|to| row_of(table, to)) {
            return self.next_for_member(table, row);
        }
        self.sent += 1;
        self.sent
    }

    fn next_for_member<P: Peer>(&mut self, table: &Table<P>, index: MemberIndex) -> u64 {
        let number = self.of(table, index).next();
        self.begin_after(number);
        number
    }
}

/// Finds the table row of another member, if its generation matches exactly.
fn row_of<P: Peer>(table: &Table<P>, name: &Name) -> Option<MemberIndex> {
    table.find(name.identity.id).filter(|row| *row != ME && table.row(*row).member == name.identity)
}

/// A sender that is not listed as a live member at its source address: a joining node, a contact, or a member that was
/// declared down. Responses are addressed to its current generation.
#[derive(Debug)]
struct UnknownPeer<P> {
    addr: P,
    /// The sender's identity and short name, or `None` if its packet did not include the full identity.
    name: Option<Name>,
    /// The byte that identifies the keyring entry that the sender used, so that responses can use the same entry.
    line: u8,
    /// Whether the sender's last packet was addressed to this node, and no liveness probe has been sent to the sender
    /// since.
    fresh: bool,
    /// When the sender's last packet arrived.
    heard: Instant,
}

#[derive(Debug)]
struct UnknownPeers<P> {
    list: Vec<UnknownPeer<P>>,
    /// The index to overwrite next once the list is full.
    oldest: usize,
    max: usize,
}

impl<P: Peer> UnknownPeers<P> {
    fn find(&mut self, addr: &P) -> Option<&mut UnknownPeer<P>> {
        self.list.iter_mut().find(|peer| peer.addr == *addr)
    }

    /// Records an unknown sender. `is_settled` returns whether the previous sender at this address has since become a
    /// member there, or has left.
    fn record(&mut self, peer: UnknownPeer<P>, is_settled: impl Fn(&Name) -> bool) {
        if let Some(known) = self.find(&peer.addr) {
            // A packet that may be a replay must not displace the node that is really at this address. It may replace
            // the entry once that node has gone silent, because another node may have taken over the address.
            let is_there = known.fresh && peer.heard.since(known.heard) < RESPONSE_INTERVAL;
            if peer.fresh || !is_there || known.name.as_ref().is_some_and(is_settled) {
                *known = peer;
            }
        } else if self.list.len() < self.max {
            self.list.push(peer);
        } else {
            self.list[self.oldest] = peer;
            self.oldest = (self.oldest + 1) % self.max;
        }
    }
}
