//! Parses user-supplied bind and advertise addresses.

use std::net::SocketAddr;

pub(super) use gossip_udp::contact::{is_own, numeric};

use crate::error::{Error, Result};

/// The port used when an address does not specify one.
pub const DEFAULT_PORT: u16 = gossip_udp::contact::DEFAULT_PORT;

/// Parses `IP` or `IP:PORT`.
///
/// # Errors
/// Returns an error if the text is not in either format. The error message starts with the text.
pub fn parse_address(text: &str, default_port: u16) -> Result<SocketAddr> {
    numeric(text, default_port).ok_or_else(|| {
        Error::invalid(format!("{text}: not an address"))
            .hint("use IP or IP:PORT, such as 127.0.0.1:7946 or [::1]:7946")
    })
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
        assert!(is_own(one, all, addr("192.0.2.7:1")));
        assert!(!is_own(addr("127.0.0.1:7947"), all, one) && !is_own(addr("192.0.2.1:7946"), all, one));
        assert!(is_own(one, one, addr("192.0.2.7:1")) && !is_own(addr("127.0.0.2:7946"), one, one));
    }
}
