//! Sealed packets. Members share a [`Keyring`]. Without it nobody can read a packet, write one, or get an answer.
//!
//! A packet is made for one generation of one member, and has a number. So a recorded packet is worthless to its
//! receiver, after a restart, and to everybody else. Only a question to a node that may have restarted is made for
//! anybody. It is answered, and changes nothing. Neither random numbers nor a session are needed, and nothing has to be
//! stored.
//!
//! ```text
//! keyring   the file with the keys
//! cipher    the bytes of a packet
//! pair      numbers between two lives
//! open      incoming packets: which key, sender and number?
//! cover     outgoing packets: which key, receiver and number?
//! pair_key  keys that two members have for each other alone
//! ```

pub(crate) mod cipher;
mod cover;
#[cfg(feature = "identities")]
mod key_pair;
mod keyring;
mod open;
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
pub(crate) use self::cover::{SealClass, SealPlan};
#[cfg(feature = "identities")]
pub use self::key_pair::{KeyPair, KeyPairError};
#[cfg(feature = "identities")]
pub(crate) use self::key_pair::{id_of, is_signed};
use self::keyring::Line;
pub use self::keyring::{KeyId, Keyring, KeyringError};
use self::open::Arrival;
pub(crate) use self::open::{Dropped, Proof, SealContext};
use self::pair::{Lives, Pair};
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

/// Number of bytes by which a sealed packet may be longer than the same sections unsealed: a header longer by 5, the
/// upper half of the counter, the tag, and a KEY section.
const OVERHEAD: usize = 5 + 5 + TAG + 3;
/// How long packets for this node's former generation are still taken.
const OLD_GENERATION_GRACE: Duration = Duration::from_secs(60);
/// Minimum time between two answers to packets that do not open, and between two looks at old packets of a member.
const PAUSE: Duration = Duration::from_secs(1);
/// Minimum time between two reports of an unknown key.
const REPORT: Duration = Duration::from_secs(60);
/// Maximum number of unknown senders remembered. At the limit the oldest is replaced.
const MAX_STRANGERS: usize = 256;

/// State of a node with a keyring.
#[derive(Debug)]
pub(crate) struct Seal<P> {
    keyring: Keyring,
    /// The configuration of the application. The protocols have one with shorter packets.
    config: Config,
    label: [u8; 8],
    own: Own,
    pairs: Pairs,
    #[cfg(feature = "identities")]
    pair_keys: pair_key::PairKeys,
    strangers: Strangers<P>,
    /// The packet that is being handled, if its sender has no row yet.
    arrival: Option<Arrival>,
    /// Number of nodes asked without knowing which line they hold. Each is asked by the next line.
    turns: usize,
    /// When a packet that did not open was last answered.
    answered: Option<Instant>,
    /// Whether the next WHO_ARE_YOU is such an answer.
    answers: bool,
    /// When an unknown key was last reported.
    reported: Option<Instant>,
}

impl<P: Peer> Seal<P> {
    /// Shortens the packets that `config` allows, so that they have that length once they are sealed.
    pub(crate) fn new(keyring: Keyring, config: &mut Config, budget: &Budget, key: &ClusterKey, me: Identity) -> Self {
        let original = config.clone();
        config.transport.datagram_mtu -= OVERHEAD;
        config.transport.stream = config.transport.stream.map(|frame| frame - OVERHEAD);
        Self {
            keyring,
            config: original,
            label: key.body(b"sealed").to_be_bytes(),
            own: Own { present: Name { identity: me, short: key.short(me) }, number: 1, former: None },
            pairs: Pairs::default(),
            #[cfg(feature = "identities")]
            pair_keys: pair_key::PairKeys::default(),
            strangers: Strangers { list: Vec::new(), oldest: 0, max: budget.cap(MAX_STRANGERS) },
            arrival: None,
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

    /// The key by which packets to a member go; `None` if they are not sealed.
    pub(crate) fn key_to(&self, table: &Table<P>, index: MemberIndex) -> Option<KeyId> {
        let pair = self.pairs.list.get(index.number()).filter(|pair| pair.peer == table.row(index).short());
        match self.keyring.line_for(pair.and_then(|pair| pair.line)) {
            Line::Key(key) => Some(key.id()),
            Line::Unsealed => None,
        }
    }

    /// Whether the line that a member last used is no longer in the keyring.
    pub(crate) fn has_dropped_line_of(&self, table: &Table<P>, index: MemberIndex) -> bool {
        let pair = self.pairs.list.get(index.number()).filter(|pair| pair.peer == table.row(index).short());
        pair.and_then(|pair| pair.line).is_some_and(|mark| self.keyring.find(mark).is_none())
    }

    /// Forgets which lines the members have used.
    #[cfg(feature = "access")]
    pub(crate) fn forget_lines(&mut self) {
        self.pairs.list.iter_mut().for_each(|pair| pair.line = None);
    }

    /// Whether a packet of a member has opened since then.
    #[cfg(feature = "access")]
    pub(crate) fn has_heard(&self, table: &Table<P>, index: MemberIndex) -> bool {
        self.pairs
            .list
            .get(index.number())
            .is_some_and(|pair| pair.peer == table.row(index).short() && pair.line.is_some())
    }

    /// Notes that this node has another generation.
    fn follow(&mut self, now: Instant, key: &ClusterKey, me: Identity) {
        let own = &mut self.own;
        if own.present.identity != me {
            own.former = Some((own.present, now + OLD_GENERATION_GRACE));
            own.present = Name { identity: me, short: key.short(me) };
            own.number += 1;
            // Other members need this node's new name first.
            #[cfg(feature = "identities")]
            self.pairs.list.iter_mut().for_each(|pair| pair.agreed = false);
        }
    }
}

/// The present generation of this node, and for a while the one before.
#[derive(Debug)]
struct Own {
    present: Name,
    /// The number of the present generation, from 1.
    number: u32,
    former: Option<(Name, Instant)>,
}

impl Own {
    fn lives(&self, now: Instant) -> Lives {
        let former = self.former.filter(|(_, until)| now < *until).map(|_| self.number - 1);
        Lives { present: self.number, former }
    }

    fn name(&self, life: u32) -> Option<&Name> {
        if life == self.number { Some(&self.present) } else { self.former.as_ref().map(|(name, _)| name) }
    }
}

/// The state for each row of the member table.
#[derive(Debug, Default)]
struct Pairs {
    list: Vec<Pair>,
    /// The last number sent to a node without a row. New pairs begin after it.
    sent: u64,
}

impl Pairs {
    /// The state for the member in a row. It begins anew with each generation of the member.
    fn of<P: Peer>(&mut self, table: &Table<P>, index: MemberIndex) -> &mut Pair {
        let (at, short) = (index.number(), table.row(index).short());
        if self.list.len() <= at {
            self.list.resize(at + 1, Pair::default());
        }
        if self.list[at].peer != short {
            self.begin_after(self.list[at].sent());
            self.list[at] = Pair::new(short, self.sent);
        }
        &mut self.list[at]
    }

    /// Lets new pairs begin after a number, as far as their receivers can follow: they expect a high half of 0. Any
    /// member can raise the numbers of its own pair, and must not silence this node towards others by that.
    fn begin_after(&mut self, number: u64) {
        self.sent = self.sent.max(number.min(1 << 30));
    }

    /// The number for a packet to this generation of a node, or to anybody.
    fn next<P: Peer>(&mut self, table: &Table<P>, to: Option<&Name>) -> u64 {
        if let Some(row) = to.and_then(|to| row_of(table, to)) {
            return self.of(table, row).next();
        }
        self.sent += 1;
        self.sent
    }
}

/// The row of exactly this generation of another member.
fn row_of<P: Peer>(table: &Table<P>, name: &Name) -> Option<MemberIndex> {
    table.find(name.identity.id).filter(|row| *row != ME && table.row(*row).member == name.identity)
}

/// A node that is no live member at its address: a joiner, a contact, or a member that is declared down. Answers are
/// made for its present generation.
#[derive(Debug)]
struct Stranger<P> {
    addr: P,
    /// Its present generation; `None` if it was not said.
    name: Option<Name>,
    /// Mark of the line of the keyring that it used.
    line: u8,
    /// Whether its last packet was made for this node, and it was asked nothing since.
    fresh: bool,
    /// When that packet arrived.
    heard: Instant,
}

#[derive(Debug)]
struct Strangers<P> {
    list: Vec<Stranger<P>>,
    /// The place to use next once the list is full.
    oldest: usize,
    max: usize,
}

impl<P: Peer> Strangers<P> {
    fn find(&mut self, addr: &P) -> Option<&mut Stranger<P>> {
        self.list.iter_mut().find(|stranger| stranger.addr == *addr)
    }

    /// Notes an unknown sender. `is_settled` says whether the one noted before at this address is a member there by now,
    /// or has left.
    fn note(&mut self, stranger: Stranger<P>, is_settled: impl Fn(&Name) -> bool) {
        if let Some(known) = self.find(&stranger.addr) {
            // A recorded question must not hide the node that is really there. A silent one may have been replaced.
            let is_there = known.fresh && stranger.heard.since(known.heard) < PAUSE;
            if stranger.fresh || !is_there || known.name.as_ref().is_some_and(is_settled) {
                *known = stranger;
            }
        } else if self.list.len() < self.max {
            self.list.push(stranger);
        } else {
            self.list[self.oldest] = stranger;
            self.oldest = (self.oldest + 1) % self.max;
        }
    }
}
