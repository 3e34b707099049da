//! Contacts as users write them. They are checked at once, and resolved whenever they are needed.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs as _};

use gossip_udp::routing::route_to;

use super::address::{self, DEFAULT_PORT};
use crate::error::{Error, Result};
use crate::transport::Runtime;

/// A member to join through: `HOST` or `HOST:PORT`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Contact {
    text: String,
    host: Host,
    port: u16,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Host {
    Address(IpAddr),
    Name(String),
}

impl fmt::Display for Contact {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl Contact {
    /// Parses a contact without resolving it.
    ///
    /// # Errors
    /// If the text has another form. The message begins with the text.
    pub fn parse(text: &str) -> Result<Self> {
        let wrong = |problem: &str, right: &str| {
            Error::invalid(format!("{text}: {problem}")).hint(format!("write HOST or HOST:PORT, such as {right}"))
        };
        if let Some(right) = without_brackets(text) {
            return Err(wrong("an IPv6 address with a port needs brackets", &right));
        }
        let contact = |host, port| Self { text: text.to_string(), host, port };
        let contact = if let Some(addr) = address::numeric(text, DEFAULT_PORT) {
            contact(Host::Address(addr.ip()), addr.port())
        } else {
            let (host, port) = text.rsplit_once(':').map_or((text, None), |(host, port)| (host, Some(port)));
            if port.is_none() && text.parse::<u16>().is_ok() {
                return Err(wrong("this is a port without a host", &format!("127.0.0.1:{text}")));
            }
            if !is_name(host) {
                return Err(wrong("not an address", "seed.example.net:7946 or [::1]:7946"));
            }
            let port = port.map_or(Ok(DEFAULT_PORT), str::parse);
            let port = port.map_err(|_| wrong("the port must be a number from 1 to 65535", &format!("{host}:7946")))?;
            contact(Host::Name(host.to_string()), port)
        };
        match contact.port {
            0 => Err(wrong("no member can listen on port 0", "seed.example.net:7946")),
            _ => Ok(contact),
        }
    }

    /// Whether the contact is an address, which needs no look-up.
    pub(crate) fn is_address(&self) -> bool {
        matches!(self.host, Host::Address(_))
    }

    /// Whether the contact is a loopback address or `localhost`, and so leads no other machine to this one.
    pub fn is_loopback(&self) -> bool {
        self.bind_like().ip().is_loopback()
    }

    /// Whether the contact is an IPv4 address.
    pub(super) fn is_ipv4(&self) -> bool {
        matches!(self.host, Host::Address(IpAddr::V4(_)))
    }

    /// The local address of the route to one of the contact's addresses. Many hosts have their own name at 127.0.1.1.
    /// Other machines resolve that name differently, so such an address does not count.
    pub(super) fn route(&self, addresses: &[SocketAddr]) -> Option<IpAddr> {
        let mut telling = addresses.iter().filter(|addr| self.is_loopback() || !addr.ip().is_loopback());
        telling.find_map(|addr| route_to(*addr).ok())
    }

    /// The address to listen on for a member that reaches this contact, or is this contact.
    pub(super) fn bind_like(&self) -> SocketAddr {
        let ip = match &self.host {
            Host::Address(ip) if ip.is_loopback() => *ip,
            Host::Address(IpAddr::V6(_)) => Ipv6Addr::UNSPECIFIED.into(),
            Host::Name(name) if name == "localhost" => Ipv4Addr::LOCALHOST.into(),
            _ => Ipv4Addr::UNSPECIFIED.into(),
        };
        SocketAddr::new(ip, self.port)
    }

    /// Resolves the contact to all its addresses that a socket bound to `bind` can send to.
    ///
    /// # Errors
    /// If there is no such address.
    pub async fn resolve(&self, runtime: &dyn Runtime, bind: SocketAddr) -> Result<Vec<SocketAddr>> {
        let found: Vec<SocketAddr> = match &self.host {
            // A contact names no interface. A link-local address takes the one of the bound address.
            Host::Address(ip) => vec![SocketAddr::new(*ip, self.port)],
            Host::Name(name) => {
                let host = (name.clone(), self.port);
                let found = runtime.unblock(move || host.to_socket_addrs()).await?;
                found.map_err(|error| self.unresolvable(name, &error.to_string()))?.collect()
            }
        };
        if let (Host::Name(name), true) = (&self.host, found.is_empty()) {
            return Err(self.unresolvable(name, "it has no address"));
        }
        let mut usable: Vec<SocketAddr> =
            found.into_iter().map(plain).filter(|addr| bind.is_ipv6() || addr.is_ipv4()).collect();
        usable.sort_unstable();
        usable.dedup();
        if usable.is_empty() {
            let problem = format!("cannot join through {self}: it has only IPv6 addresses, but {bind} is IPv4");
            return Err(Error::invalid(problem).hint("bind to an IPv6 address, such as [::]:7946"));
        }
        Ok(usable)
    }

    fn unresolvable(&self, name: &str, reason: &str) -> Error {
        Error::invalid(format!("cannot join through {self}: the name {name} cannot be resolved: {reason}"))
            .hint("check the spelling and the name server, or write its address as IP:PORT")
    }
}

/// Gives an address the form of members' addresses: without an interface, and IPv4 as IPv4 rather than inside IPv6.
fn plain(addr: SocketAddr) -> SocketAddr {
    SocketAddr::new(addr.ip().to_canonical(), addr.port())
}

/// Corrects an IPv6 address with a port but without brackets. `::1:7001` also parses as an address, but as one that
/// nobody has (RFC 4291, section 2.5.5.1).
fn without_brackets(text: &str) -> Option<String> {
    let (host, port) = text.rsplit_once(':')?;
    let (host, port): (Ipv6Addr, u16) = (host.parse().ok()?, port.parse().ok()?);
    let read = text.parse::<Ipv6Addr>().ok();
    let nobody = |ip: Ipv6Addr| ip.segments()[..6] == [0; 6];
    read.is_none_or(|ip| nobody(ip) || port == DEFAULT_PORT).then(|| format!("[{host}]:{port}"))
}

/// Whether `host` can be a host name. A name does not end in a number (RFC 1123, section 2.1): that is a mistyped
/// address, which the system would read as another address.
fn is_name(host: &str) -> bool {
    let letters = |label: &str| label.chars().all(|c| c.is_alphanumeric() || c == '-' || c == '_');
    let name = host.strip_suffix('.').unwrap_or(host);
    let last = name.rsplit('.').next().unwrap_or_default();
    name.split('.').all(|label| !label.is_empty() && letters(label)) && !last.chars().all(|c| c.is_ascii_digit())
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
