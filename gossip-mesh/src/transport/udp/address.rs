//! Addresses as users write them: where to listen, and where others reach this member.

use std::net::{IpAddr, SocketAddr};

use gossip_udp::routing::is_local;

use crate::error::{Error, Result};

/// The port of an address that is written without one.
pub const DEFAULT_PORT: u16 = 7946;

/// Parses `IP` or `IP:PORT`.
///
/// # Errors
/// If the text is neither. The message begins with the text.
pub fn parse_address(text: &str, default_port: u16) -> Result<SocketAddr> {
    numeric(text, default_port).ok_or_else(|| {
        Error::invalid(format!("{text}: not an address"))
            .hint("write IP or IP:PORT, such as 127.0.0.1:7946 or [::1]:7946")
    })
}

/// Whether packets to `addr` come back to the socket that is bound to `bound` and advertised as `advertised`.
pub(crate) fn is_own(addr: SocketAddr, bound: SocketAddr, advertised: SocketAddr) -> bool {
    if addr == bound || addr == advertised {
        return true;
    }
    bound.ip().is_unspecified() && addr.port() == bound.port() && is_local(addr).unwrap_or(false)
}

/// Parses an address with or without a port. An IPv6 address without a port needs no brackets.
pub(super) fn numeric(text: &str, default_port: u16) -> Option<SocketAddr> {
    let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    text.parse().ok().or_else(|| bare.parse().ok().map(|ip: IpAddr| SocketAddr::new(ip, default_port)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addr(text: &str) -> SocketAddr {
        text.parse().unwrap()
    }

    #[test]
    fn an_address_without_a_port_gets_the_default_one() {
        assert_eq!(parse_address("10.0.0.1", 7946), Ok(addr("10.0.0.1:7946")));
        assert_eq!(parse_address("::1", 7946), Ok(addr("[::1]:7946")));
        assert_eq!(parse_address("[::1]", 7946), Ok(addr("[::1]:7946")));
        assert_eq!(parse_address("10.0.0.1:0", 7946), Ok(addr("10.0.0.1:0")));
    }

    #[test]
    fn a_strange_address_is_refused_by_its_text() {
        for text in ["", "localhost", "1.2.3.4:x", "1.2.3.4:70000", "1.2.3"] {
            assert!(parse_address(text, 1).unwrap_err().message.starts_with(text), "{text}");
        }
    }

    #[test]
    fn every_address_of_this_machine_is_its_own_where_all_are_bound() {
        let (all, one) = (addr("0.0.0.0:7946"), addr("127.0.0.1:7946"));
        assert!(is_own(addr("127.0.0.5:7946"), all, one));
        assert!(!is_own(addr("127.0.0.5:7947"), all, one) && !is_own(addr("192.0.2.1:7946"), all, one));
        assert!(is_own(one, one, addr("192.0.2.7:1")) && !is_own(addr("127.0.0.2:7946"), one, one));
    }
}
