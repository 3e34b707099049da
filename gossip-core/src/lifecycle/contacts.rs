//! Finds the cluster through contacts. Names may appear late, move, and stand for several addresses.

use alloc::string::String;
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use gossip_collections::sort;

use super::trouble::{ContactFault, ContactTrouble};
use crate::event::{Event, MemberChange};
use crate::membership::{Absence, RESTART_TIME, Retries, Status};
use crate::node::Node;
use crate::peer::Peer;
use crate::time::{Instant, earliest};

/// First and longest pause before names are resolved again.
const FIRST_LOOKUP_PAUSE: Duration = Duration::from_millis(500);
const MAX_LOOKUP_PAUSE: Duration = Duration::from_secs(30);
/// Maximum number of addresses of one name.
const MAX_ADDRESSES: usize = 256;

/// The contacts (seed nodes) of a member. Each is asked for as long as it is configured and no member.
///
/// The driver resolves the names of [`Self::poll_lookup`], and passes in all events of the node.
#[derive(Debug)]
pub struct Contacts<P = SocketAddr> {
    contacts: Vec<Contact<P>>,
    lookup_at: Option<Instant>,
    lookup_pause: Duration,
    retries: Retries,
    /// Addresses of removed contacts, which the node may still ask.
    removed: Vec<P>,
    /// Whether the member votes in the committee.
    has_seat: bool,
}

#[derive(Debug)]
struct Contact<P> {
    name: String,
    since: Instant,
    lookup: Lookup,
    /// Since when look-ups fail, and the last error.
    error: Option<(Instant, String)>,
    /// `None` until a look-up has succeeded. This member's own address is left out.
    addresses: Option<Vec<Address<P>>>,
    /// Whether a member was ever seen at one of its addresses.
    met: bool,
    /// Whether one of its addresses was ever passed to [`Node::join`].
    given: bool,
    /// Whether one of its addresses sent a packet that is sealed by an unknown key.
    foreign_key: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Lookup {
    Idle,
    Queued,
    Running,
}

#[derive(Debug)]
struct Address<P> {
    addr: P,
    /// Whether it was passed to [`Node::join`].
    given: bool,
    /// `None` while it needs no question: it is a member, or has answered for a member at another address.
    absence: Option<Absence>,
}

impl<P: Peer> Contacts<P> {
    /// Begins with a look-up of each name.
    pub fn new(names: Vec<String>, now: Instant) -> Self {
        let mut contacts = Self {
            contacts: Vec::new(),
            lookup_at: None,
            lookup_pause: Duration::ZERO,
            retries: Retries::default(),
            removed: Vec::new(),
            has_seat: false,
        };
        contacts.set(now, names);
        contacts
    }

    /// Replaces the names and resolves them. Names that stay keep their state.
    pub fn set(&mut self, now: Instant, names: Vec<String>) {
        let removed = self.contacts.iter().filter(|contact| !names.contains(&contact.name));
        self.removed.extend(removed.flat_map(Contact::addresses).map(|address| address.addr.clone()));
        if !self.removed.is_empty() {
            self.retries.due_at = Some(now);
        }
        self.contacts.retain(|contact| names.contains(&contact.name));
        for name in names {
            if self.contacts.iter().all(|contact| contact.name != name) {
                self.contacts.push(Contact::new(name, now));
            }
        }
        self.contacts.iter_mut().for_each(Contact::look_up);
        self.lookup_pause = FIRST_LOOKUP_PAUSE;
        self.lookup_at = (!self.contacts.is_empty()).then(|| now + FIRST_LOOKUP_PAUSE);
    }

    /// The contacts, as they were configured.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.contacts.iter().map(|contact| contact.name.as_str())
    }

    /// Whether a name is unresolved, or has an address that is no member.
    pub fn has_missing(&self) -> bool {
        self.contacts.iter().any(Contact::has_missing)
    }

    #[doc(hidden)]
    pub fn set_has_seat(&mut self, has_seat: bool) {
        self.has_seat = has_seat;
    }

    /// Whether the member has a seat, and all its contacts are away. If they return without their memory, it has to
    /// find them before they found a second committee.
    fn is_urgent(&self) -> bool {
        self.has_seat && self.contacts.iter().all(Contact::is_missing)
    }

    /// Whether any contact has ever answered.
    #[cfg(feature = "kv")]
    pub(super) fn has_met(&self) -> bool {
        self.contacts.iter().any(|contact| contact.met)
    }

    /// The contacts that have never answered, other than this member itself.
    #[doc(hidden)]
    pub fn silent(&self) -> impl Iterator<Item = &str> {
        self.contacts.iter().filter(|contact| !contact.met && contact.is_missing()).map(|contact| contact.name.as_str())
    }

    pub(super) fn addresses(&self) -> impl Iterator<Item = &P> {
        self.contacts.iter().flat_map(Contact::addresses).map(|address| &address.addr)
    }

    /// Takes a name to resolve. It is not handed out again before [`Self::handle_resolved`] was called for it.
    pub fn poll_lookup(&mut self) -> Option<String> {
        let contact = self.contacts.iter_mut().find(|contact| contact.lookup == Lookup::Queued)?;
        contact.lookup = Lookup::Running;
        Some(contact.name.clone())
    }

    /// Whether [`Self::poll_lookup`] has a name.
    pub fn has_lookups(&self) -> bool {
        self.contacts.iter().any(|contact| contact.lookup == Lookup::Queued)
    }

    /// Handles the outcome of a look-up, and joins through new addresses. The node's advertised address is skipped. The
    /// driver removes any other address that leads to this member.
    pub fn handle_resolved(&mut self, node: &mut Node<P>, now: Instant, name: &str, found: Result<Vec<P>, String>) {
        let Some(contact) = self.contacts.iter_mut().find(|contact| contact.name == name) else { return };
        contact.lookup = Lookup::Idle;
        match found {
            Ok(found) => {
                contact.take_addresses(node, now, found);
                contact.join(node, now);
            }
            Err(error) => contact.error = Some((contact.error.as_ref().map_or(now, |(since, _)| *since), error)),
        }
        self.wake(node, now);
    }

    /// Follows the members at the contacts' addresses. Call it with every event of the node.
    pub fn handle_event(&mut self, node: &Node<P>, now: Instant, event: &Event<P>) {
        match event {
            _ if self.contacts.is_empty() => return,
            Event::Members(_) | Event::Join { .. } | Event::SeenAt { .. } | Event::Lagged(_) => {}
            #[cfg(feature = "sealed")]
            Event::ForeignKey { .. } => {}
            _ => return,
        }
        for contact in &mut self.contacts {
            match event {
                Event::Members(changes) => {
                    for member in changes {
                        let has_left = member.change == MemberChange::Left;
                        let is_gone = has_left || member.change == MemberChange::Down;
                        let is_missing = is_gone && node.members().at(&member.addr).is_none();
                        contact.saw(&member.addr, is_missing.then(|| Absence::new(now, has_left)));
                    }
                }
                Event::Lagged(_) => contact.review(node, now),
                // Behind NAT, a contact may be the outer address of this member.
                Event::Join { contact: addr, result: Ok(_) } | Event::SeenAt { observed: addr, .. } => {
                    contact.saw(addr, None);
                }
                #[cfg(feature = "sealed")]
                Event::ForeignKey { peer, .. } if contact.addresses().any(|at| at.addr == *peer) => {
                    contact.foreign_key = true;
                }
                _ => (),
            }
        }
        self.wake(node, now);
    }

    /// Resolves names again, and asks one missing address.
    pub fn handle_timeout(&mut self, node: &mut Node<P>, now: Instant) {
        let alone = is_alone(node);
        if self.lookup_at.take_if(|at| *at <= now).is_some() {
            self.contacts.iter_mut().filter(|contact| alone || contact.has_missing()).for_each(Contact::look_up);
            self.lookup_pause = gossip_collections::doubled(self.lookup_pause, MAX_LOOKUP_PAUSE);
        }
        for addr in core::mem::take(&mut self.removed) {
            if self.addresses().all(|kept| *kept != addr) {
                node.forget_contact(&addr);
            }
        }
        if self.retries.take_due(now) {
            self.contacts.iter_mut().for_each(|contact| contact.join(node, now));
            self.retry(node, now);
        }
        self.wake(node, now);
    }

    /// The next time to call [`Self::handle_timeout`]. `None` while all contacts are members.
    pub fn poll_timeout(&self) -> Option<Instant> {
        earliest([self.lookup_at, self.retries.due_at])
    }

    /// The contacts that cannot be resolved, or have not answered within `membership.join_timeout` and since.
    pub fn troubles(&self, node: &Node<P>, now: Instant) -> Vec<ContactTrouble> {
        let alone = is_alone(node);
        let stats = node.stats();
        let unread = [stats.dropped_checksum, stats.dropped_version, stats.dropped_unopened, stats.dropped_unsealed];
        let are_all_missing = self.contacts.iter().all(Contact::is_missing);
        let trouble = |contact: &Contact<P>| {
            let is_overdue = !contact.met && now >= contact.since + node.config().membership.join_timeout;
            let gone_since =
                contact.addresses().filter_map(|address| Some(address.absence?.since)).max().unwrap_or(now);
            let (since, reason) = match &contact.error {
                _ if !contact.is_missing() => return None,
                Some((since, error)) => (*since, ContactFault::Unresolved(error.clone())),
                None if contact.met && are_all_missing && now >= gone_since + RESTART_TIME => {
                    (gone_since, ContactFault::Gone)
                }
                None if !is_overdue => return None,
                None if contact.addresses.is_none() => {
                    (contact.since, ContactFault::Unresolved("the look-up of its name has not ended".into()))
                }
                None if contact.foreign_key => (contact.since, ContactFault::ForeignKey),
                None if alone && unread != [0; 4] => (contact.since, ContactFault::Unreadable),
                #[cfg(feature = "sealed")]
                None if alone && node.keyring().is_some() => (contact.since, ContactFault::SilentSealed),
                None => (contact.since, ContactFault::Silent),
            };
            Some(ContactTrouble { name: contact.name.clone(), since, reason, alone })
        };
        self.contacts.iter().filter_map(trouble).collect()
    }

    /// Asks the missing address whose pause has been over for longest.
    fn retry(&mut self, node: &mut Node<P>, now: Instant) {
        self.retries.is_urgent = self.is_urgent();
        let addresses = self.contacts.iter_mut().flat_map(|contact| contact.addresses.iter_mut().flatten());
        let missing = addresses.filter_map(|address| Some((&address.addr, address.absence.as_mut()?)));
        if let Some(addr) = self.retries.choose(now, node.members().live(), missing) {
            node.rejoin(now, addr);
        }
    }

    /// Starts the timers that have work, and stops the others.
    fn wake(&mut self, node: &Node<P>, now: Instant) {
        let alone = is_alone(node);
        if self.contacts.iter().any(|contact| alone || contact.has_missing()) {
            self.lookup_at.get_or_insert(now + self.lookup_pause);
        } else {
            (self.lookup_at, self.lookup_pause) = (None, FIRST_LOOKUP_PAUSE);
        }

        self.retries.is_urgent = self.is_urgent();
        let missing = self.contacts.iter().flat_map(Contact::addresses).filter_map(|address| address.absence.as_ref());
        if self.removed.is_empty() {
            self.retries.plan(now, &node.config().membership, node.members().live(), missing);
        }
    }
}

impl<P: Peer> Contact<P> {
    fn new(name: String, since: Instant) -> Self {
        Self {
            name,
            since,
            lookup: Lookup::Idle,
            error: None,
            addresses: None,
            met: false,
            given: false,
            foreign_key: false,
        }
    }

    fn addresses(&self) -> impl Iterator<Item = &Address<P>> {
        self.addresses.iter().flatten()
    }

    /// Whether the name is unresolved, or all its addresses are missing. A name of this member alone is not missing.
    fn is_missing(&self) -> bool {
        let missing = |all: &Vec<Address<P>>| !all.is_empty() && all.iter().all(|one| one.absence.is_some());
        self.addresses.as_ref().is_none_or(missing)
    }

    fn has_missing(&self) -> bool {
        self.addresses.is_none() || self.addresses().any(|address| address.absence.is_some())
    }

    fn look_up(&mut self) {
        if self.lookup == Lookup::Idle {
            self.lookup = Lookup::Queued;
        }
    }

    /// Replaces the addresses. Those that stay keep their state.
    fn take_addresses(&mut self, node: &Node<P>, now: Instant, mut found: Vec<P>) {
        let members = node.members();
        let me = members.get(node.identity().id).map(|me| me.addr);
        found.retain(|addr| Some(addr) != me);
        sort(&mut found);
        found.dedup();
        found.truncate(MAX_ADDRESSES);
        let mut addresses = self.addresses.take().unwrap_or_default();
        addresses.retain(|address| found.contains(&address.addr));
        found.retain(|addr| addresses.iter().all(|address| address.addr != *addr));
        for addr in found {
            let status = status_at(node, &addr);
            self.met |= status.is_some();
            let absence = Absence::new(now, status == Some(Status::Left));
            addresses.push(Address {
                addr,
                given: false,
                absence: (!status.is_some_and(Status::is_live)).then_some(absence),
            });
        }
        (self.addresses, self.error) = (Some(addresses), None);
    }

    /// Passes new addresses to the node, which takes a limited number at a time. A join merges clusters. So a name that
    /// has led to this cluster once is not followed to a stranger, unless this member is alone. With a keyring,
    /// [`Node::rejoin`] follows it all the same: a stranger could not answer.
    fn join(&mut self, node: &mut Node<P>, now: Instant) {
        let may_merge = !(self.met && self.given) || is_alone(node);
        for address in self.addresses.iter_mut().flatten().filter(|address| may_merge && !address.given) {
            address.given = node.join_once(now, address.addr.clone()).is_ok();
            self.given |= address.given;
        }
    }

    /// Notes that a member is at an address, or was there.
    fn saw(&mut self, addr: &P, absence: Option<Absence>) {
        if let Some(address) = self.addresses.iter_mut().flatten().find(|address| address.addr == *addr) {
            address.absence = absence;
            self.met = true;
        }
    }

    /// Reads the member table, because events were lost.
    fn review(&mut self, node: &Node<P>, now: Instant) {
        for address in self.addresses.iter_mut().flatten() {
            let Some(status) = status_at(node, &address.addr) else { continue };
            let absence = address.absence.unwrap_or(Absence::new(now, status == Status::Left));
            address.absence = (!status.is_live()).then_some(absence);
            self.met = true;
        }
    }
}

/// Returns the status of the live member at an address, or else that of one that was there.
fn status_at<P: Peer>(node: &Node<P>, addr: &P) -> Option<Status> {
    let members = node.members().since_start();
    members.at(addr).or_else(|| members.iter().find(|row| row.addr == addr)).map(|row| row.status)
}

fn is_alone<P: Peer>(node: &Node<P>) -> bool {
    node.members().live() <= 1
}
