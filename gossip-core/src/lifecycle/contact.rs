//! A single contact: its name, and the addresses that it last resolved to.

use alloc::string::String;
use alloc::vec::Vec;
use core::net::{IpAddr, SocketAddr};

use gossip_collections::sort;

use crate::membership::{AddressSource, ME};
use crate::node::Node;
use crate::peer::Peer;
use crate::time::Instant;

/// Maximum number of addresses per name.
const MAX_ADDRESSES: usize = 256;

#[derive(Debug)]
pub(super) struct Contact<P> {
    pub(super) name: String,
    /// Whether resolving the name again may give a different result. This is false for IP addresses.
    pub(super) is_dynamic: bool,
    pub(super) since: Instant,
    pub(super) lookup: Lookup,
    /// When resolution started to fail, and the latest error.
    pub(super) error: Option<(Instant, String)>,
    /// `None` until the name has been resolved. Excludes this node's own address.
    pub(super) addresses: Option<Vec<Address<P>>>,
    /// Whether a cluster member has ever been seen at one of this contact's addresses.
    pub(super) met: bool,
    /// Whether a packet encrypted with an unknown key has arrived from one of this contact's addresses.
    pub(super) foreign_key: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lookup {
    Idle,
    Queued,
    Running,
}

#[derive(Debug)]
pub(super) struct Address<P> {
    pub(super) addr: P,
    /// Whether a join has been started through this address.
    is_joined: bool,
    /// The time since which no live member has had this address, or `None` if one has it now. Copied from the address
    /// book.
    pub(super) missing_since: Option<Instant>,
}

impl<P: Peer> Contact<P> {
    pub(super) fn new(name: String, since: Instant) -> Self {
        let is_multiaddr_without_name = name.starts_with('/') && !name.starts_with("/dns");
        let is_dynamic =
            !is_multiaddr_without_name && name.parse::<SocketAddr>().is_err() && name.parse::<IpAddr>().is_err();
        Self {
            name,
            is_dynamic,
            since,
            lookup: Lookup::Idle,
            error: None,
            addresses: None,
            met: false,
            foreign_key: false,
        }
    }

    pub(super) fn addresses(&self) -> impl Iterator<Item = &Address<P>> {
        self.addresses.iter().flatten()
    }

    /// Whether the name resolves only to this node.
    pub(super) fn is_own(&self) -> bool {
        self.addresses.as_ref().is_some_and(Vec::is_empty)
    }

    /// Whether the name is unresolved, or none of its addresses belongs to a live member.
    pub(super) fn is_missing(&self) -> bool {
        !self.is_own() && self.addresses().all(|address| address.missing_since.is_some())
    }

    pub(super) fn has_missing(&self) -> bool {
        self.addresses.is_none() || self.addresses().any(|address| address.missing_since.is_some())
    }

    pub(super) fn look_up(&mut self) {
        if self.lookup == Lookup::Idle {
            self.lookup = Lookup::Queued;
        }
    }

    /// Applies the result of a lookup and joins through new addresses. Returns the addresses that were removed.
    ///
    /// A name that once pointed to this cluster may later point to a different one. The node therefore joins through a
    /// new address only if this lookup or the next shows that the name still resolves to a member of this cluster. This
    /// check is skipped if the node is alone, or has never found a member through the name.
    pub(super) fn update_addresses(&mut self, node: &mut Node<P>, now: Instant, mut found: Vec<P>) -> Vec<P> {
        let (membership, mut cx) = node.membership_mut(now);
        let names_this_cluster = found.is_empty() || found.iter().any(|addr| cx.table.find_addr(addr).is_some());
        let seeks_a_cluster = !self.met || cx.table.live().len() == 1;
        found.retain(|addr| *addr != cx.table.row(ME).addr);
        sort(&mut found);
        found.dedup();
        found.truncate(MAX_ADDRESSES);

        self.error = None;
        let addresses = self.addresses.get_or_insert_default();
        for addr in &found {
            if addresses.iter().all(|address| address.addr != *addr) {
                addresses.push(Address { addr: addr.clone(), is_joined: false, missing_since: Some(now) });
            }
        }

        let source = if seeks_a_cluster || names_this_cluster { AddressSource::Name } else { AddressSource::MovedName };
        for address in addresses.iter_mut().filter(|address| !address.is_joined) {
            membership.address_book.add(&cx, &address.addr, source);
            if seeks_a_cluster {
                address.is_joined = membership.join(&mut cx, address.addr.clone(), source).is_ok();
            } else if names_this_cluster {
                address.is_joined = true;
                if cx.table.find_addr(&address.addr).is_none() {
                    membership.retry_join(&mut cx, &address.addr);
                }
            }
        }

        let gone =
            addresses.iter().map(|address| &address.addr).filter(|addr| !found.contains(addr)).cloned().collect();
        addresses.retain(|address| found.contains(&address.addr));
        gone
    }

    /// Copies the state of each address from the address book.
    pub(super) fn refresh(&mut self, node: &Node<P>, public_address: Option<&P>) {
        for address in self.addresses.iter_mut().flatten() {
            let is_own = Some(&address.addr) == public_address;
            if let Some(entry) = node.membership().address_book.get(&address.addr) {
                address.missing_since = entry.missing_since().filter(|_| !is_own);
                self.met |= is_own || entry.was_seen();
            }
        }
    }
}
