//! Parsing and resolving contacts of the form `HOST` or `HOST:PORT`.

use std::net::{IpAddr, Ipv6Addr, SocketAddr, ToSocketAddrs as _};

use crate::address::canonical;
use crate::routing::is_local;

/// The port of an address that is written without one.
pub const DEFAULT_PORT: u16 = 7946;

/// A contact (seed node) that has been parsed, but not resolved.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Contact {
    /// The contact as it was written.
    pub text: String,
    /// Its IP address or host name.
    pub host: Host,
    /// Its port, or [`DEFAULT_PORT`] if it has none.
    pub port: u16,
}

/// The host part of a [`Contact`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Host {
    /// An IP address.
    Address(IpAddr),
    /// A name that requires DNS resolution.
    Name(String),
}

/// The reason why a contact cannot be parsed or resolved.
#[derive(Debug)]
#[non_exhaustive]
pub struct ContactError {
    /// What went wrong.
    pub message: String,
    /// How to fix it.
    pub hint: String,
}

impl std::fmt::Display for ContactError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for ContactError {}

impl Contact {
    /// Parses a contact without resolving it. The message of an error begins with the text.
    pub fn parse(text: &str) -> Result<Self, ContactError> {
        let wrong = |problem: &str, right: &str| ContactError {
            message: format!("{text}: {problem}"),
            hint: format!("use HOST or HOST:PORT, such as {right}"),
        };
        if let Some(right) = without_brackets(text) {
            return Err(wrong("an IPv6 address with a port needs brackets", &right));
        }
        let contact = |host, port| Self { text: text.to_string(), host, port };
        let contact = if let Some(addr) = numeric(text, DEFAULT_PORT) {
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

    /// Returns all addresses of the contact that a socket bound to `bind` can send to. It blocks for a host name.
    pub fn resolve(&self, bind: SocketAddr) -> Result<Vec<SocketAddr>, ContactError> {
        let mut found = match &self.host {
            // A contact has no scope id, so a link-local address uses that of the bound address.
            Host::Address(ip) => vec![canonical(SocketAddr::new(*ip, self.port))],
            Host::Name(name) => look_up(name, self.port).map_err(|reason| ContactError {
                message: format!("the name {name} cannot be resolved: {reason}"),
                hint: "check the spelling and the DNS server, or specify the address as IP:PORT".into(),
            })?,
        };
        found.retain(|addr| bind.is_ipv6() || addr.is_ipv4());
        found.sort_unstable();
        found.dedup();
        if found.is_empty() {
            let message = format!("it has only IPv6 addresses, but {bind} is IPv4");
            return Err(ContactError { message, hint: "bind to an IPv6 address, such as [::]:7946".into() });
        }
        Ok(found)
    }
}

fn look_up(name: &str, port: u16) -> Result<Vec<SocketAddr>, String> {
    let found: Vec<_> = (name, port).to_socket_addrs().map_err(|error| error.to_string())?.map(canonical).collect();
    if found.is_empty() { Err("it has no address".into()) } else { Ok(found) }
}

/// Whether packets to `addr` come back to the socket that is bound to `bound` and advertised as `advertised`.
pub fn is_own(addr: SocketAddr, bound: SocketAddr, advertised: SocketAddr) -> bool {
    if addr == bound || addr == advertised {
        return true;
    }
    bound.ip().is_unspecified() && addr.port() == bound.port() && is_local(addr).unwrap_or(false)
}

/// Parses an address with or without a port. An IPv6 address without a port needs no brackets.
pub fn numeric(text: &str, default_port: u16) -> Option<SocketAddr> {
    let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    text.parse().ok().or_else(|| bare.parse().ok().map(|ip: IpAddr| SocketAddr::new(ip, default_port)))
}

/// Suggests a correction for an IPv6 address with a port but no brackets. `::1:7001` also parses as an address, but in
/// a deprecated range (RFC 4291, section 2.5.5.1).
fn without_brackets(text: &str) -> Option<String> {
    let (host, port) = text.rsplit_once(':')?;
    let (host, port): (Ipv6Addr, u16) = (host.parse().ok()?, port.parse().ok()?);
    let read = text.parse::<Ipv6Addr>().ok();
    let nobody = |ip: Ipv6Addr| ip.segments()[..6] == [0; 6];
    read.is_none_or(|ip| nobody(ip) || port == DEFAULT_PORT).then(|| format!("[{host}]:{port}"))
}

/// Whether `host` is a plausible host name. A name that ends in a number (RFC 1123, section 2.1) is a mistyped IP
/// address, which the system resolver would interpret as a different address.
fn is_name(host: &str) -> bool {
    let letters = |label: &str| label.chars().all(|c| c.is_alphanumeric() || c == '-' || c == '_');
    let name = host.strip_suffix('.').unwrap_or(host);
    let last = name.rsplit('.').next().unwrap_or_default();
    name.split('.').all(|label| !label.is_empty() && letters(label)) && !last.chars().all(|c| c.is_ascii_digit())
}
