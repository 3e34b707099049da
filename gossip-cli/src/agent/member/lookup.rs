//! Name look-ups for the member's contacts.

use std::collections::HashSet;
use std::net::SocketAddr;

use gossip_core::{Instant, Node};

use crate::agent::address::{is_own, route_to};
use crate::agent::contact::Contact;

pub(super) type Found = Result<Vec<SocketAddr>, String>;

/// The bound address of this member, and whether its advertised address is a guess.
#[derive(Clone, Copy, Debug)]
pub(in crate::agent) struct OwnAddress {
    pub(in crate::agent) bound: SocketAddr,
    /// The advertised address is a guess. The route to the first contact that is found gives the right one.
    pub(in crate::agent) guessed: bool,
}

pub(super) struct Lookups {
    own: OwnAddress,
    /// Contacts whose failed look-up was logged.
    reported: HashSet<String>,
}

impl Lookups {
    pub(super) fn new(own: OwnAddress) -> Self {
        Self { own, reported: HashSet::new() }
    }

    pub(super) fn resolve(&self, name: &str) -> impl Future<Output = Found> + use<> {
        let (contact, bound) = (Contact::parse(name, "--join"), self.own.bound);
        async move { async { contact?.resolve(bound).await }.await.map_err(|failure| failure.message) }
    }

    /// Logs the outcome of a look-up, and removes the addresses of this machine's own socket from it.
    pub(super) fn take(&mut self, node: &mut Node<SocketAddr>, now: Instant, name: &str, found: Found) -> Found {
        let mut addresses = found.inspect_err(|reason| match self.reported.insert(name.into()) {
            true => tracing::warn!("{reason}; the agent keeps trying"),
            false => tracing::debug!("{reason}"),
        })?;
        if self.reported.remove(name) {
            tracing::info!("the contact {name} was found");
        }
        let mut me = node.members().get(node.identity().id).map_or(self.own.bound, |me| *me.addr);
        if self.own.guessed
            && let Some(ip) = addresses.iter().find_map(|contact| route_to(*contact).ok())
        {
            self.own.guessed = false;
            if ip != me.ip() {
                let guess = me;
                me.set_ip(ip);
                tracing::info!("other members reach this one at {me}, not at {guess}");
                node.set_address(now, me);
            }
        }
        addresses.retain(|address| !is_own(*address, self.own.bound, me));
        Ok(addresses)
    }
}
