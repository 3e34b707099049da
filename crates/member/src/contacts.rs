//! Finds the cluster through contacts. Names may appear late, move, and stand for several addresses. A contact is asked
//! for as long as it is no member. That includes one that has left, because most stops are restarts.

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use gossip_core::{Event, Instant, MemberChange, Node, Peer, Status};

/// First and longest pause before names are resolved again.
const FIRST_LOOKUP_PAUSE: Duration = Duration::from_millis(500);
const MAX_LOOKUP_PAUSE: Duration = Duration::from_secs(30);
/// The pause between two questions to an address is this part of the time for which it has been missing.
const RETRY_SHARE: u32 = 16;
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(60);
/// Time after the goodbye of a contact in which it is asked more often than each `membership.reconnect_interval`. It
/// may come back without its memory, and is a cluster of its own until it is asked.
const RESTART_TIME: Duration = Duration::from_secs(30);
/// In that time, it is asked three times in each `membership.join_retry` by about this many members.
const EAGER_MEMBERS: usize = 8;
/// Maximum number of addresses of one name.
const MAX_ADDRESSES: usize = 256;

/// The contacts of a member. The driver resolves the names of [`Self::poll_lookup`], and passes in all events of the node.
#[derive(Debug)]
pub struct Contacts<P = SocketAddr> {
    contacts: Vec<Contact<P>>,
    lookup_at: Option<Instant>,
    lookup_pause: Duration,
    retry_at: Option<Instant>,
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
    missing_since: Option<Instant>,
    /// Whether it is missing because its member has said goodbye.
    has_left: bool,
    asked: Instant,
}

/// A contact that cannot be resolved, or that has never answered.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ContactTrouble {
    /// The contact, as it was configured.
    pub name: String,
    /// When the trouble began.
    pub since: Instant,
    /// The most likely cause.
    pub reason: ContactFault,
    /// Whether this member has found nobody. Otherwise the cluster works without this contact.
    pub alone: bool,
}

/// The cause of a [`ContactTrouble`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ContactFault {
    /// The look-up failed with this message.
    Unresolved(String),
    /// No answer came.
    Silent,
    /// No answer came, and this member seals its packets. A contact with another keyring drops them in silence.
    SilentSealed,
    /// The contact seals its packets by a key that this member lacks.
    ForeignKey,
    /// This member is alone, and packets came that it could not read.
    Unreadable,
    /// It was a member, and now neither it nor any other contact is one.
    Gone,
}

impl ContactFault {
    /// The next step for the user.
    pub fn hint(&self) -> &'static str {
        match self {
            Self::Unresolved(_) => "check the spelling and the name server, or write its address as IP:PORT",
            Self::Silent => {
                "check that a member with the same cluster label runs there, and that no firewall blocks UDP"
            }
            Self::SilentSealed => "check that a member with the same keyring and cluster label runs there",
            Self::ForeignKey | Self::Unreadable => "give all members the same keyring and cluster label",
            Self::Gone => "start it again, or give this agent a contact that is still in use",
        }
    }
}

impl fmt::Display for ContactFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unresolved(error) => error,
            Self::Silent => "it has never answered",
            Self::SilentSealed => "it has never answered, and may have another keyring",
            Self::ForeignKey => "it seals its packets by a key that is not in this keyring",
            Self::Unreadable => "it has never answered, and packets of another keyring or cluster label came",
            Self::Gone => "it is no member any more",
        })
    }
}

impl<P: Peer> Contacts<P> {
    /// Begins with a look-up of each name.
    pub fn new(names: Vec<String>, now: Instant) -> Self {
        let mut contacts = Self {
            contacts: Vec::new(),
            lookup_at: None,
            lookup_pause: Duration::ZERO,
            retry_at: None,
            has_seat: false,
        };
        contacts.set(now, names);
        contacts
    }

    /// Replaces the names and resolves them. Names that stay keep their state.
    pub fn set(&mut self, now: Instant, names: Vec<String>) {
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

    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.contacts.iter().map(|contact| contact.name.as_str())
    }

    /// Whether a name is unresolved, or has an address that is no member.
    pub(crate) fn has_missing(&self) -> bool {
        self.contacts.iter().any(Contact::has_missing)
    }

    #[cfg(feature = "committee")]
    pub(crate) fn set_has_seat(&mut self, has_seat: bool) {
        self.has_seat = has_seat;
    }

    /// Whether the member has a seat, and all its contacts are away. If they return without their memory, it has to
    /// find them before they found a second committee.
    fn is_urgent(&self) -> bool {
        self.has_seat && self.contacts.iter().all(Contact::is_missing)
    }

    /// Whether any contact has ever answered.
    pub(crate) fn has_met(&self) -> bool {
        self.contacts.iter().any(|contact| contact.met)
    }

    /// The contacts that have never answered, other than this member itself.
    pub(crate) fn silent(&self) -> impl Iterator<Item = &str> {
        self.contacts.iter().filter(|contact| !contact.met && contact.is_missing()).map(|contact| contact.name.as_str())
    }

    pub(crate) fn addresses(&self) -> impl Iterator<Item = &P> {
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
            Event::Members(_) | Event::Join { .. } | Event::SeenAt { .. } => {}
            #[cfg(feature = "identities")]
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
                        contact.saw(&member.addr, is_missing.then_some(now), has_left);
                    }
                }
                // Behind NAT, a contact may be the outer address of this member.
                Event::Join { contact: addr, result: Ok(_) } | Event::SeenAt { observed: addr, .. } => {
                    contact.saw(addr, None, false);
                }
                #[cfg(feature = "identities")]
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
        if self.retry_at.take_if(|at| *at <= now).is_some() {
            self.contacts.iter_mut().for_each(|contact| contact.join(node, now));
            self.retry(node, now);
        }
        self.wake(node, now);
    }

    /// The next time to call [`Self::handle_timeout`]. `None` while all contacts are members.
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.lookup_at.into_iter().chain(self.retry_at).min()
    }

    /// The contacts that cannot be resolved, or have not answered within `membership.join_timeout` and since.
    pub fn troubles(&self, node: &Node<P>, now: Instant) -> Vec<ContactTrouble> {
        let (alone, stats) = (is_alone(node), node.stats());
        let unread = [stats.dropped_checksum, stats.dropped_version, stats.dropped_unopened, stats.dropped_unsealed];
        let are_all_missing = self.contacts.iter().all(Contact::is_missing);
        let trouble = |contact: &Contact<P>| {
            let is_overdue = !contact.met && now >= contact.since + node.config().membership.join_timeout;
            let gone_since = contact.addresses().filter_map(|address| address.missing_since).max().unwrap_or(now);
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
                #[cfg(feature = "identities")]
                None if alone && node.keyring().is_some() => (contact.since, ContactFault::SilentSealed),
                None => (contact.since, ContactFault::Silent),
            };
            Some(ContactTrouble { name: contact.name.clone(), since, reason, alone })
        };
        self.contacts.iter().filter_map(trouble).collect()
    }

    /// Asks the missing address whose pause has been over for longest.
    fn retry(&mut self, node: &mut Node<P>, now: Instant) {
        let alone = is_alone(node);
        let is_urgent = self.is_urgent();
        let is_due = |address: &&mut Address<P>| {
            let pause = address.missing_since.map(|since| (now.since(since) / RETRY_SHARE).min(MAX_RETRY_PAUSE));
            // A node that is alone asks its contacts by itself.
            is_urgent || address.may_restart(now) || !alone && pause.is_some_and(|pause| now >= address.asked + pause)
        };
        let addresses = self.contacts.iter_mut().flat_map(|contact| contact.addresses.iter_mut().flatten());
        if let Some(address) = addresses.filter(is_due).min_by_key(|address| address.asked) {
            address.asked = now;
            node.rejoin(now, &address.addr);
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

        let config = &node.config().membership;
        let addresses = || self.contacts.iter().flat_map(Contact::addresses);
        let mut pause = if self.is_urgent() { config.join_retry } else { config.reconnect_interval };
        if addresses().any(|address| address.may_restart(now)) {
            let groups = node.members().live().div_ceil(EAGER_MEMBERS).max(1) as u32;
            pause = pause.min(config.join_retry / 3 * groups);
        }
        let lacks = addresses().any(|address| address.missing_since.is_some());
        self.retry_at = lacks.then(|| self.retry_at.map_or(now + pause, |planned| planned.min(now + pause)));
    }
}

impl<P> Address<P> {
    fn may_restart(&self, now: Instant) -> bool {
        self.has_left && self.missing_since.is_some_and(|since| now < since + RESTART_TIME)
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
        let missing = |all: &Vec<Address<P>>| !all.is_empty() && all.iter().all(|one| one.missing_since.is_some());
        self.addresses.as_ref().is_none_or(missing)
    }

    fn has_missing(&self) -> bool {
        self.addresses.is_none() || self.addresses().any(|address| address.missing_since.is_some())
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
        found.sort_unstable();
        found.dedup();
        found.truncate(MAX_ADDRESSES);
        let mut addresses = self.addresses.take().unwrap_or_default();
        addresses.retain(|address| found.contains(&address.addr));
        found.retain(|addr| addresses.iter().all(|address| address.addr != *addr));
        for addr in found {
            let status = members
                .at(&addr)
                .or_else(|| members.since_start().iter().find(|row| *row.addr == addr))
                .map(|row| row.status);
            self.met |= status.is_some();
            let missing_since = status.is_none_or(|status| !status.is_live()).then_some(now);
            addresses.push(Address {
                addr,
                given: false,
                missing_since,
                has_left: status == Some(Status::Left),
                asked: now,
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
            address.given = node.join(now, address.addr.clone()).is_ok();
            self.given |= address.given;
        }
    }

    /// Notes a member at an address, and since when it is missing, if it is.
    fn saw(&mut self, addr: &P, missing_since: Option<Instant>, has_left: bool) {
        if let Some(address) = self.addresses.iter_mut().flatten().find(|address| address.addr == *addr) {
            address.missing_since = missing_since;
            address.has_left = has_left;
            self.met = true;
        }
    }
}

fn is_alone<P: Peer>(node: &Node<P>) -> bool {
    node.members().live() <= 1
}
