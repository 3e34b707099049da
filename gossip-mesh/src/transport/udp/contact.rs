//! User-supplied contacts (seed nodes). They are validated immediately, and resolved on each use.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use gossip_udp::contact::{self, ContactError, Host};
use gossip_udp::routing::route_to;

use crate::error::{Error, Result};
use crate::transport::Runtime;

/// A member to join through: `HOST` or `HOST:PORT`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Contact(contact::Contact);

impl fmt::Display for Contact {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.text)
    }
}

impl Contact {
    /// Parses a contact without resolving it.
    ///
    /// # Errors
    /// Returns an error if the text is not in either format. The error message starts with the text.
    pub fn parse(text: &str) -> Result<Self> {
        let parsed = contact::Contact::parse(text).map(Self).map_err(invalid);
        let hint = "pass each HOST or HOST:PORT as a separate item, such as [\"a\", \"b:7946\"]";
        parsed.map_err(|error| if text.contains(',') { error.hint(hint) } else { error })
    }

    /// Whether the contact is an address, which needs no look-up.
    pub(crate) fn is_address(&self) -> bool {
        matches!(self.0.host, Host::Address(_))
    }

    /// Returns whether the contact is a loopback address or `localhost`, and so cannot be used by other machines to
    /// reach this one.
    pub fn is_loopback(&self) -> bool {
        self.bind_like().ip().is_loopback()
    }

    /// Whether the contact is an IPv4 address.
    pub(super) fn is_ipv4(&self) -> bool {
        matches!(self.0.host, Host::Address(IpAddr::V4(_)))
    }

    /// The local address of the route to one of the contact's addresses. Many hosts have their own name at 127.0.1.1.
    /// Other machines resolve that name differently, so such an address does not count.
    pub(super) fn route(&self, addresses: &[SocketAddr]) -> Option<IpAddr> {
        let mut telling = addresses.iter().filter(|addr| self.is_loopback() || !addr.ip().is_loopback());
        telling.find_map(|addr| route_to(*addr).ok())
    }

    /// The address to listen on for a member that reaches this contact, or is this contact.
    pub(super) fn bind_like(&self) -> SocketAddr {
        let ip = match &self.0.host {
            Host::Address(ip) if ip.is_loopback() => *ip,
            Host::Address(IpAddr::V6(_)) => Ipv6Addr::UNSPECIFIED.into(),
            Host::Name(name) if name == "localhost" => Ipv4Addr::LOCALHOST.into(),
            _ => Ipv4Addr::UNSPECIFIED.into(),
        };
        SocketAddr::new(ip, self.0.port)
    }

    /// Resolves the contact to all its addresses that a socket bound to `bind` can send to.
    ///
    /// # Errors
    /// Returns an error if there is no such address.
    pub async fn resolve(&self, runtime: &dyn Runtime, bind: SocketAddr) -> Result<Vec<SocketAddr>> {
        let contact = self.0.clone();
        let resolve = move || contact.resolve(bind);
        let found = if self.is_address() { resolve() } else { runtime.unblock(resolve).await? };
        found.map_err(|error| invalid(error).prefixed(&format!("cannot join through {self}: ")))
    }
}

fn invalid(error: ContactError) -> Error {
    Error::invalid(error.message).hint(error.hint)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addr(text: &str) -> SocketAddr {
        text.parse().unwrap()
    }

    async fn resolve(contact: &str, bind: &str) -> Result<Vec<SocketAddr>> {
        Contact::parse(contact)?.resolve(&crate::transport::Tokio::current()?, addr(bind)).await
    }

    #[tokio::test]
    async fn a_contact_is_an_address_or_a_name() {
        for (contact, expected) in [
            ("127.0.0.1:5", "127.0.0.1:5"),
            ("127.0.0.1", "127.0.0.1:7946"),
            ("localhost:5", "127.0.0.1:5"),
            ("localhost", "127.0.0.1:7946"),
        ] {
            assert_eq!(resolve(contact, "127.0.0.1:0").await, Ok(vec![addr(expected)]), "{contact}");
        }
    }

    #[tokio::test]
    async fn a_contact_has_no_interface_of_its_own() {
        assert_eq!(resolve("[fe80::1%3]:5", "[fe80::2%3]:0").await, Ok(vec![addr("[fe80::1]:5")]));
    }

    #[tokio::test]
    async fn a_contact_that_cannot_be_reached_is_refused_by_name() {
        let name = "a-name-with-more-than-63-letters-is-invalid-so-no-server-is-asked-for-it";
        for (contact, word) in [(name, "resolved"), ("[::1]:7", "IPv6")] {
            let failure = resolve(contact, "127.0.0.1:0").await.unwrap_err();
            assert!(failure.message.contains(contact) && failure.message.contains(word), "{}", failure.message);
        }
    }

    #[test]
    fn a_host_name_on_the_loopback_device_gives_no_route() {
        let route = |contact| Contact::parse(contact).unwrap().route(&[addr("127.0.0.1:7946")]);
        assert_eq!(route("host-a"), None);
        assert_eq!(route("localhost"), Some(Ipv4Addr::LOCALHOST.into()));
    }

    #[test]
    fn a_typing_error_is_refused_with_the_right_form() {
        for (contact, right) in [
            ("7001", "127.0.0.1:7001"),
            ("::1:7001", "[::1]:7001"),
            ("fe80::1:7946", "[fe80::1]:7946"),
            ("2001:db8:0:1:2:3:4:5:7001", "[2001:db8:0:1:2:3:4:5]:7001"),
            ("::ffff:10.0.0.1:7001", "[::ffff:10.0.0.1]:7001"),
            ("seed:port", "seed:7946"),
            ("seed:70000", "seed:7946"),
            ("", "HOST"),
            (":7", "HOST"),
            ("a:0", "HOST"),
            ("1.2.3.4:0", "HOST"),
            ("[::1", "[::1]:7946"),
            ("http://x", "HOST"),
            ("a b", "HOST"),
            ("a:1,b:2", "HOST"),
            ("10.0.0", "HOST"),
            ("10.0.0.256:7946", "HOST"),
        ] {
            let failure = Contact::parse(contact).unwrap_err();
            assert!(failure.message.starts_with(contact), "{}", failure.message);
            assert!(failure.hint.as_ref().unwrap().contains(right), "{contact}: {failure:?}");
        }
    }

    #[test]
    fn an_ipv6_address_needs_no_brackets_without_a_port() {
        for contact in ["::1", "2001:db8::1", "fe80::a00:27ff:fe4e:1234", "seed-1.example.net.", "k\u{f6}ln_1:7"] {
            assert!(Contact::parse(contact).is_ok(), "{contact}");
        }
    }
}
