//! Writes and periodically renews this node's contributions to aggregates.

use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use super::contribution::{Contribution, check_name};
use super::{AggregateError, Aggregates, PREFIX};
use crate::kv::{Scope, WriteOptions};
use crate::node::Node;
use crate::peer::Peer;
use crate::time::Instant;

/// TTL of a contribution, so that a member that never returns leaves no keys behind.
const LIFETIME: Duration = Duration::from_secs(24 * 3600);
/// Interval at which a node renews contributions that have not changed.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(8 * 3600);

/// Write access to this node's contributions, returned by [`Node::aggregates_mut`].
#[derive(Debug)]
pub struct AggregatesMut<'a, P: Peer> {
    node: &'a mut Node<P>,
    now: Instant,
}

impl<'a, P: Peer> AggregatesMut<'a, P> {
    pub(crate) fn new(node: &'a mut Node<P>, now: Instant) -> Self {
        Self { node, now }
    }

    /// Contributes a value, replacing this node's previous one. The contribution remains until you withdraw it, and
    /// survives a restart from a snapshot. It expires if this node does not run for 16 to 24 hours.
    ///
    /// Each call makes one write to the key-value store, which is replicated to all members. In clusters larger than
    /// `kv.exact_aggregates`, updates to a numeric value are propagated by pairwise averaging instead.
    ///
    /// # Errors
    /// See [`AggregateError`].
    pub fn contribute(&mut self, name: &str, value: &Contribution) -> Result<(), AggregateError> {
        check_name(name)?;
        let (key, bytes, me) = ([PREFIX, name].concat(), value.encode()?, self.node.identity().id);
        if Aggregates::new(self.node).has_other_type(me, &key, value) {
            return Err(AggregateError::OtherType);
        }
        let (is_large, own) = (self.node.members().live() > self.node.config().kv.exact_aggregates, Scope::Own(me));
        let former = self.node.kv().get(own, key.as_bytes()).filter(|_| is_large);
        let former =
            former.filter(|entry| Contribution::decode(entry.value).is_some_and(|former| former.has_same_type(value)));
        if let (Contribution::Number(number), Some(entry)) = (value, former) {
            let (is_same, unix_ms) = (entry.value == bytes, self.node.unix_ms());
            let averages = self.node.averages_mut();
            if is_same {
                averages.remove_deferred(name);
            } else {
                averages.keep(name, *number, unix_ms);
            }
            return Ok(());
        }
        let options = WriteOptions { expires: Some(LIFETIME), expect: None };
        self.node.kv_mut(self.now).set_with(own, key.as_bytes(), &bytes, &options)?;
        self.node.averages_mut().remove_deferred(name);
        self.node.renewal().plan(self.now);
        Ok(())
    }

    /// Withdraws this node's contribution.
    ///
    /// # Errors
    /// [`AggregateError::Unknown`] if this node has no such contribution, or [`AggregateError::Kv`] if the store
    /// rejects the delete.
    pub fn withdraw(&mut self, name: &str) -> Result<(), AggregateError> {
        check_name(name)?;
        let (key, own) = ([PREFIX, name].concat(), Scope::Own(self.node.identity().id));
        if self.node.kv().key(own, key.as_bytes()).is_none() {
            return Err(AggregateError::Unknown);
        }
        self.node.kv_mut(self.now).delete(own, key.as_bytes())?;
        self.node.averages_mut().remove_deferred(name);
        Ok(())
    }
}

/// When to renew this node's contributions, or `None` if it has not made or restored any.
#[derive(Debug, Default)]
pub(crate) struct Renewal(Option<Instant>);

impl Renewal {
    /// Schedules the next renewal, unless one is already scheduled.
    pub(crate) fn plan(&mut self, now: Instant) {
        self.0 = self.0.or(Some(now + RENEWAL_INTERVAL));
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.0
    }
}

/// Renews this node's contributions if the renewal timer has expired.
pub(crate) fn renew_if_due<P: Peer>(node: &mut Node<P>, now: Instant) {
    if node.renewal().0.take_if(|at| *at <= now).is_none() {
        return;
    }
    let own = Scope::Own(node.identity().id);
    let mine = node.kv().keys(Some(own), PREFIX.as_bytes());
    let mine: Vec<_> = mine.filter_map(|key| Some((key.expires_in()?, key.entry()?))).collect();
    let old = mine.iter().filter(|(left, _)| *left <= LIFETIME - RENEWAL_INTERVAL);
    let old: Vec<_> = old.map(|(_, entry)| (entry.key.to_vec(), entry.value.to_vec())).collect();
    if !mine.is_empty() {
        node.renewal().plan(now);
    }
    for (key, value) in old {
        let options = WriteOptions { expires: Some(LIFETIME), expect: None };
        // Errors can be ignored: a leaving node needs no renewal, and a full store still accepts existing keys.
        _ = node.kv_mut(now).set_with(own, &key, &value, &options);
    }
}

/// Writes deferred numeric contributions to the store.
pub(crate) fn write_newer<P: Peer>(node: &mut Node<P>, now: Instant, numbers: &[(String, f64)]) {
    let own = Scope::Own(node.identity().id);
    for (name, number) in numbers {
        let Ok(bytes) = Contribution::Number(*number).encode() else { continue };
        let options = WriteOptions { expires: Some(LIFETIME), expect: None };
        // If the write fails, the number is still included in the averaging, and the write is retried later.
        if node.kv_mut(now).set_with(own, [PREFIX, name].concat().as_bytes(), &bytes, &options).is_ok() {
            node.averages_mut().remove_deferred(name);
        }
    }
}
