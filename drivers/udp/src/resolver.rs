//! Resolves a node's contacts. The system resolver blocks, so each DNS lookup runs on its own thread.

use std::net::SocketAddr;
use std::thread;

use gossip_handle::{Handle, logging};

use crate::contact::{Contact, ContactError, Host, is_own};
use crate::own_address::advertised;
use crate::routing::route_to;

#[derive(Clone)]
pub(crate) struct Resolver {
    pub(crate) handle: Handle<SocketAddr>,
    pub(crate) bound: SocketAddr,
    /// The initial advertised address, if it was a guess. It is replaced by the source of the route to the first
    /// contact.
    pub(crate) guess: Option<SocketAddr>,
}

impl Resolver {
    /// Starts a lookup. The result is passed to the handle, so the caller must not hold the node's lock.
    pub(crate) fn start(&self, text: &str) {
        match Contact::parse(text) {
            Err(error) => self.fail(text, &error),
            Ok(contact @ Contact { host: Host::Address(_), .. }) => self.resolve(&contact),
            Ok(contact) => {
                let resolver = self.clone();
                let thread = thread::Builder::new().name("gossip-lookup".into());
                if let Err(error) = thread.spawn(move || resolver.resolve(&contact)) {
                    self.handle
                        .handle_resolved(text, Err(format!("cannot start a thread for DNS resolution: {error}")));
                }
            }
        }
    }

    fn resolve(&self, contact: &Contact) {
        let mut found = match contact.resolve(self.bound) {
            Ok(found) => found,
            Err(error) => return self.fail(&contact.text, &error),
        };
        let advertised = self.handle.inspect(|node, _| advertised(node)).unwrap_or(self.bound);
        // Over the other address family, the contact would see a different source address and assume NAT.
        let is_of_own_family = |addr: &SocketAddr| addr.is_ipv4() == advertised.is_ipv4();
        if found.iter().any(is_of_own_family) {
            found.retain(is_of_own_family);
        }
        if found.contains(&advertised) && !is_own(advertised, self.bound, self.bound) {
            self.handle.with(gossip_handle::test_own_address);
        }
        found.retain(|addr| !is_own(*addr, self.bound, advertised));
        if self.guess == Some(advertised)
            && let Some(source) = found.iter().find_map(|addr| route_to(*addr).ok())
        {
            self.handle.with(|node, now| {
                if node.members().live() == 1 && source != advertised.ip() {
                    node.set_address(now, SocketAddr::new(source, advertised.port()));
                }
            });
        }
        self.handle.handle_resolved(&contact.text, Ok(found));
    }

    fn fail(&self, contact: &str, error: &ContactError) {
        let message = error.message.strip_prefix(&format!("{contact}: ")).unwrap_or(&error.message);
        let reason = format!("{message}; {}", error.hint);
        let (text, message) = (contact.to_owned(), format!("cannot use a contact: {reason}"));
        logging::emit(move || tracing::warn!(contact = text, "{message}"));
        self.handle.handle_resolved(contact, Err(reason));
    }
}
