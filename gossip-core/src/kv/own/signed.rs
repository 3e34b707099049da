//! Own keys that only their owner can write. Each value is signed together with its write. Others can still hide a key, or
//! delete it. The owner then writes it anew.

use alloc::vec::Vec;
use core::time::Duration;

use gossip_collections::VecDeque;
use gossip_crdt::{Dot, Value as _};

use crate::identity::{Identity, NodeId};
use crate::kv::data::item::Item;
use crate::kv::data::key::Key;
use crate::kv::version::generation_of;
use crate::kv::{Blob, KvState, Scope, WriteOptions, own};
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::seal::KeyPair;
use crate::time::Instant;
use crate::wire::ClusterKey;

/// Maximum number of signatures checked in a second. Keys beyond that come again.
const MAX_CHECKS: u32 = 4000;
/// Maximum number of keys written anew in a minute, because others deleted them.
const MAX_REPAIRS: u32 = 1000;
/// Time before each search for unsigned keys of others. A member whose signature was late can return meanwhile.
const REVIEW_INTERVAL: Duration = Duration::from_secs(5);

/// The state of own keys; without a key pair while members without one are accepted.
#[derive(Debug, Default)]
pub(in crate::kv) struct OwnKeys {
    key: Option<KeyPair>,
    /// The generation of this node when it got the key pair, or restored a snapshot after that.
    born: u64,
    /// A second, and the number of signatures checked in it.
    checks: (u64, u32),
    /// Keys of this node that others changed, with the values to bring back.
    lost: VecDeque<(Key, Item)>,
    /// Keys of this node that may be unsigned or of an earlier life. Their values are read when their turn comes.
    inherited: Vec<Key>,
    /// Whether `inherited` has to be listed again.
    relist: bool,
    /// When to search for unsigned keys of others; `None` once there are none. The node's next timeout is soon enough.
    review_at: Option<Instant>,
    /// When to write keys anew, and how many more may be written until `next`.
    due: Instant,
    left: u32,
    next: Instant,
}

impl OwnKeys {
    /// Whether own keys hold signed values alone.
    pub(in crate::kv) fn are_signed(&self) -> bool {
        self.key.is_some()
    }

    /// Signs a value if all own keys are signed.
    pub(in crate::kv) fn sign(&self, hashes: &ClusterKey, name: &Key, dot: &Dot<Identity>, value: Blob) -> Blob {
        match &self.key {
            Some(key) if matches!(name.scope(), Scope::Own(_)) => {
                own::join(&value, &key.sign_for(PROTOCOL, &message(hashes, name, dot, &value)))
            }
            _ => value,
        }
    }

    pub(in crate::kv) fn poll_timeout(&self) -> Option<Instant> {
        (self.relist || !self.lost.is_empty() || !self.inherited.is_empty()).then_some(self.due)
    }

    /// Whether an item has only writes of this life.
    fn is_mine(&self, item: &Item) -> bool {
        item.heads().iter().all(|dot| generation_of(dot.writer.generation) >= self.born)
    }

    /// Lets this node's deletion of a key cover the writes of its earlier lives. Such a life may have written the key anew
    /// by itself, and ended before its disk had that write.
    pub(in crate::kv) fn keep_deleted(&self, me: NodeId, key: &Key, known: &mut Item, other: &Item) {
        if self.are_signed() && key.scope() == Scope::Own(me) && known.is_deletion() {
            let last = known.heads().last().map_or(0, |head| head.writer.generation);
            other.dots().iter().filter(|dot| dot.writer.generation < last).for_each(|dot| known.outlived(dot));
        }
    }

    /// Notes a key of this node that others have changed. A member without a key pair cannot tell who wrote. Neither can
    /// this node for the writes of its earlier lives.
    pub(in crate::kv) fn schedule_rewrite_if_changed(
        &mut self,
        (now, me): (Instant, NodeId),
        key: &Key,
        before: &Item,
        after: &Item,
    ) {
        if self.are_signed()
            && key.scope() == Scope::Own(me)
            && before.is_visible()
            && self.is_mine(before)
            && before.heads() != after.heads()
        {
            if self.lost.is_empty() {
                self.due = self.due.max(now);
            }
            self.lost.push_back((key.clone(), before.clone()));
        }
    }
}

const PROTOCOL: &str = "own key";
const MINUTE: Duration = Duration::from_secs(60);

/// The bytes that the owner signs. The label keeps members of two clusters apart that have the same key pairs.
fn message(hashes: &ClusterKey, name: &Key, dot: &Dot<Identity>, value: &[u8]) -> Vec<u8> {
    let numbers = [hashes.body(b"sealed"), dot.writer.generation, dot.counter, name.name().len() as u64];
    [numbers.map(u64::to_be_bytes).as_flattened(), name.name(), value].concat()
}

/// Whether an item has only plain values, each with a signature.
fn has_signatures(item: &Item) -> bool {
    let register = item.content().as_register();
    register.is_some_and(|register| register.values().all(|(_, _, value)| own::split(value).1.is_some()))
}

impl<P: Peer> KvState<P> {
    /// Sets the key pair by which this node signs its own keys. From now on it takes those of others only with a signature.
    /// `None` if members without a key pair are accepted. This node's keys that are unsigned or of an earlier life
    /// are written anew.
    pub(crate) fn set_own_key_pair(&mut self, cx: &Cx<'_, P>, key: Option<KeyPair>) {
        let begins = key.is_some() && !self.own.are_signed();
        if self.own.born == 0 {
            self.own.born = cx.me.generation;
        }
        self.own.key = key;
        if begins {
            self.relist_own_keys(cx);
        }
    }

    /// Runs `restore`. The writes and deletions that it brings are this node's own, so none of them is undone.
    pub(in crate::kv) fn trusting(&mut self, cx: &mut Cx<'_, P>, restore: impl FnOnce(&mut Self, &mut Cx<'_, P>)) {
        let key = self.own.key.take();
        restore(self, cx);
        self.own.key = key;
        if self.own.born > 0 {
            self.own.born = cx.me.generation;
        }
        if self.own.are_signed() {
            self.relist_own_keys(cx);
        }
    }

    fn relist_own_keys(&mut self, cx: &Cx<'_, P>) {
        self.own.relist = self.store.range(&Key::range(Scope::Own(cx.me.id), b"")).next().is_some();
        self.own.due = cx.now;
        self.own.review_at = Some(cx.now + REVIEW_INTERVAL);
    }

    /// Returns the stored keys of others that [`Self::is_by_owner`] would refuse as unsigned, if a search is due.
    pub(crate) fn poll_unsigned_keys(&mut self, now: Instant, me: NodeId) -> Vec<(NodeId, Vec<u8>)> {
        let mut unsigned = Vec::new();
        if !self.own.are_signed() || self.own.review_at.is_none_or(|at| now < at) {
            return unsigned;
        }

        let mut owned = Key::range(Scope::Own(NodeId::from_bytes([0; 16])), b"");
        owned.high = None;
        for (key, _) in self.store.range(&owned) {
            let Some(owner) = key.owner().filter(|owner| *owner != me) else { continue };
            if self.store.open(key).is_some_and(|item| item.is_visible() && !has_signatures(&item)) {
                unsigned.push((owner, key.name().to_vec()));
            }
        }
        self.own.review_at = (!unsigned.is_empty()).then_some(now + REVIEW_INTERVAL);
        unsigned
    }

    /// Takes a key of this node that has to be written anew: others have deleted it, or it was written before all own keys
    /// were signed, or by an earlier life.
    pub(crate) fn take_lost(&mut self, now: Instant, me: NodeId) -> Option<(Vec<u8>, Vec<u8>, WriteOptions)> {
        if core::mem::take(&mut self.own.relist) {
            self.own.inherited =
                self.store.range(&Key::range(Scope::Own(me), b"")).map(|(key, _)| key.clone()).collect();
        }
        loop {
            if now >= self.own.next {
                (self.own.left, self.own.next) = (MAX_REPAIRS, now + MINUTE);
            }
            let Some(left) = self.own.left.checked_sub(1) else {
                self.own.due = self.own.next;
                return None;
            };
            let (key, item) = self.next_lost().or_else(|| self.next_inherited())?;
            let options = WriteOptions { expires: item.expires.map(|at| at.since(now)), expect: None };
            if let Some((_, _, value)) = item.content().siblings().and_then(|register| register.values().last()) {
                self.own.left = left;
                return Some((key.name().to_vec(), own::split(value).0.to_vec(), options));
            }
        }
    }

    fn next_lost(&mut self) -> Option<(Key, Item)> {
        // This node may have set the key again meanwhile.
        let last = |item: &Item| item.heads().iter().map(|head| (head.writer.generation, head.counter)).max();
        core::iter::from_fn(|| self.own.lost.pop_front()).find(|(key, item)| {
            !self.store.open(key).is_some_and(|present| present.is_visible() && last(&present) > last(item))
        })
    }

    fn next_inherited(&mut self) -> Option<(Key, Item)> {
        while let Some(key) = self.own.inherited.pop() {
            let Some(item) = self.store.open(&key).filter(Item::is_visible) else { continue };
            let mut values = item.content().siblings().into_iter().flat_map(|register| register.values());
            let is_signed = values.all(|(_, _, value)| own::split(value).1.is_some());
            drop(values);
            if !(is_signed && self.own.is_mine(&item)) {
                return Some((key, item));
            }
        }
        None
    }

    /// Whether the owner of a key has made these writes, as far as they are new. Writes that nobody can check now count as
    /// foreign, and come again.
    pub(in crate::kv) fn is_by_owner(&mut self, cx: &mut Cx<'_, P>, key: &Key, item: &Item) -> bool {
        let Scope::Own(owner) = key.scope() else { return true };
        if !self.own.are_signed() || item.content().is_empty() {
            return true;
        }
        let Some(register) = item.content().as_register() else { return false };
        let new = register.values().filter(|(dot, ..)| !self.is_sure(dot)).collect::<Vec<_>>();
        for (dot, _, value) in new {
            let second = cx.now.as_micros() / 1_000_000;
            if self.own.checks.0 != second {
                self.own.checks = (second, 0);
            }
            if self.own.checks.1 == MAX_CHECKS {
                cx.stats.signatures_unchecked += 1;
                return false;
            }
            self.own.checks.1 += 1;
            cx.stats.signatures_checked += 1;
            let (value, signature) = own::split(value);
            let message = message(cx.hashes, key, dot, value);
            if !signature.is_some_and(|signature| KeyPair::has_signed(owner, PROTOCOL, &message, signature)) {
                cx.stats.signatures_wrong += 1;
                return false;
            }
        }
        true
    }
}
