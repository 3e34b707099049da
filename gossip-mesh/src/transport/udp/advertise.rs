//! The address at which other members reach this one.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use super::address::{parse_address, route_to};
use super::contact::Contact;
use crate::error::{Error, Result};
use crate::transport::Runtime;

/// Maximum time that the start waits for a name server.
const LOOKUP_PATIENCE: Duration = Duration::from_secs(3);
/// An address for documentation (RFC 5737), used to find the default route. Nothing is ever sent there.
const NOWHERE: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)), 9);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Advertised {
    /// None if it is the bound address. Port 0 means the bound port.
    pub(super) addr: Option<SocketAddr>,
    /// No contact could be resolved yet, so the address is a guess until one can.
    pub(super) is_guessed: bool,
}

/// Takes the `given` address. Without one, an unspecified `bind` takes the local address of the route to a contact.
pub(super) async fn choose(
    runtime: &dyn Runtime,
    bind: SocketAddr,
    given: Option<&str>,
    contacts: &[Contact],
) -> Result<Advertised> {
    if let Some(text) = given {
        let addr = parse_address(text, 0).map_err(|error| error.prefixed("cannot advertise "))?;
        if addr.ip().is_unspecified() {
            return Err(Error::invalid(format!(
                "cannot advertise {text}: other members cannot send to an unspecified address"
            ))
            .hint("write the address at which other members reach this one"));
        }
        return Ok(Advertised { addr: Some(addr), is_guessed: false });
    }
    if !bind.ip().is_unspecified() {
        return Ok(Advertised { addr: None, is_guessed: false });
    }
    if contacts.is_empty() {
        return Err(Error::invalid(format!("cannot bind {bind}: other members cannot reach an unspecified address"))
            .hint("call `advertise`, or `join` to use the local address of the route to a contact"));
    }
    let found = runtime.timeout(LOOKUP_PATIENCE, route_to_any(runtime, bind, contacts)).await.flatten();
    let ip = found.or_else(|| route_to(NOWHERE).ok()).unwrap_or(Ipv4Addr::LOCALHOST.into());
    Ok(Advertised { addr: Some(SocketAddr::new(ip, 0)), is_guessed: found.is_none() })
}

/// The local address of the route to the first contact that has one.
async fn route_to_any(runtime: &dyn Runtime, bind: SocketAddr, contacts: &[Contact]) -> Option<IpAddr> {
    // Addresses first: they need no name server.
    let (addresses, names): (Vec<_>, Vec<_>) = contacts.iter().partition(|contact| contact.is_address());
    for contact in addresses.into_iter().chain(names) {
        let found = contact.resolve(runtime, bind).await.unwrap_or_default();
        if let Some(ip) = found.into_iter().find_map(|addr| route_to(addr).ok()) {
            return Some(ip);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addr(text: &str) -> SocketAddr {
        text.parse().unwrap()
    }

    async fn advertised(bind: SocketAddr, given: Option<&str>, contacts: &[Contact]) -> Result<Advertised> {
        choose(&crate::transport::Tokio::current()?, bind, given, contacts).await
    }

    fn contacts(list: &[&str]) -> Vec<Contact> {
        list.iter().map(|text| Contact::parse(text).unwrap()).collect()
    }

    #[tokio::test]
    async fn an_unspecified_bind_advertises_the_route_to_the_first_contact() {
        let bind = addr("0.0.0.0:7946");
        let sure = |text| Ok(Advertised { addr: Some(addr(text)), is_guessed: false });
        assert_eq!(advertised(bind, None, &contacts(&["127.0.0.1:9"])).await, sure("127.0.0.1:0"));
        assert_eq!(advertised(bind, Some("192.0.2.1:5"), &[]).await, sure("192.0.2.1:5"));
        assert_eq!(advertised(addr("127.0.0.1:0"), None, &[]).await, Ok(Advertised { addr: None, is_guessed: false }));
    }

    #[tokio::test]
    async fn a_contact_that_no_name_server_knows_leaves_a_guess() {
        let contacts = contacts(&["a-name-with-more-than-63-letters-is-invalid-so-no-server-is-asked-for-it"]);
        let advertised = advertised(addr("0.0.0.0:7946"), None, &contacts).await.unwrap();
        assert!(advertised.is_guessed && advertised.addr.is_some_and(|addr| !addr.ip().is_unspecified()));
    }

    #[tokio::test]
    async fn an_unspecified_bind_without_a_contact_is_refused_with_a_hint() {
        let failure = advertised(addr("0.0.0.0:7946"), None, &[]).await.unwrap_err();
        assert!(failure.hint.unwrap().contains("advertise"));
        assert!(advertised(addr("0.0.0.0:7946"), Some("0.0.0.0"), &[]).await.is_err());
    }
}
