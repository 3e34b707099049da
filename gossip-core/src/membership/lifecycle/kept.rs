//! The addresses that were passed to [`Node::join`](crate::Node::join). They stay contacts after the join.

use alloc::vec::Vec;

use super::join::MAX_CONTACTS;
use super::retries::{Absence, Retries};
use crate::config::MembershipConfig;
use crate::time::Instant;

#[derive(Debug)]
pub(in crate::membership) struct KeptContacts<P> {
    /// The oldest comes first, and makes room for a new one.
    addresses: Vec<(P, Option<Absence>)>,
    retries: Retries,
}

impl<P: Clone + Eq> KeptContacts<P> {
    pub(in crate::membership) fn new() -> Self {
        Self { addresses: Vec::new(), retries: Retries::default() }
    }

    pub(in crate::membership) fn contains(&self, addr: &P) -> bool {
        self.addresses.iter().any(|(kept, _)| kept == addr)
    }

    pub(in crate::membership) fn add(&mut self, addr: P) {
        self.remove(&addr);
        if self.addresses.len() == MAX_CONTACTS {
            self.addresses.remove(0);
        }
        self.addresses.push((addr, None));
    }

    pub(in crate::membership) fn remove(&mut self, addr: &P) {
        self.addresses.retain(|(kept, _)| kept != addr);
    }

    /// Notes whether a member is at an address, if that is a contact. `live` is the number of live members.
    pub(in crate::membership) fn update(
        &mut self,
        now: Instant,
        config: &MembershipConfig,
        live: usize,
        addr: &P,
        absence: Option<Absence>,
    ) {
        if let Some((_, state)) = self.addresses.iter_mut().find(|(kept, _)| kept == addr) {
            *state = absence;
            self.plan(now, config, live);
        }
    }

    pub(in crate::membership) fn poll_timeout(&self) -> Option<Instant> {
        self.retries.due_at
    }

    /// Returns the contact to ask again now.
    pub(in crate::membership) fn poll_retry(
        &mut self,
        now: Instant,
        config: &MembershipConfig,
        live: usize,
    ) -> Option<P> {
        if !self.retries.take_due(now) {
            return None;
        }
        self.plan(now, config, live);
        let missing = self.addresses.iter_mut().filter_map(|(addr, absence)| Some((&*addr, absence.as_mut()?)));
        self.retries.choose(now, live, missing).cloned()
    }

    fn plan(&mut self, now: Instant, config: &MembershipConfig, live: usize) {
        self.retries.plan(now, config, live, self.addresses.iter().filter_map(|(_, absence)| absence.as_ref()));
    }
}
