//! The address at which a member listens, and the address at which other members reach it.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::time::Duration;

use gossip_udp::routing::default_source;

use super::address::parse_address;
use super::contact::Contact;
use crate::error::{Error, Result};
use crate::transport::Runtime;

/// Maximum time that the start waits for a name server.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Advertised {
    /// None if it is the bound address. Port 0 means the bound port.
    pub(super) addr: Option<SocketAddr>,
    /// No contact has a route yet, so the address is a guess until one has.
    pub(super) is_guessed: bool,
}

/// The route to a contact.
#[derive(Clone, Copy, Debug)]
struct Route {
    source: IpAddr,
    contact_has_ipv6: bool,
}

/// Takes the `given` address. Without one, an unspecified `bind` takes the local address of the route to a contact.
pub(super) async fn choose(
    runtime: &dyn Runtime,
    bind: SocketAddr,
    given: Option<&str>,
    contacts: &[Contact],
) -> Result<Advertised> {
    let needs_route = given.is_none() && bind.ip().is_unspecified();
    if needs_route && contacts.is_empty() {
        return Err(Error::invalid(format!("cannot bind {bind}: other members cannot reach an unspecified address"))
            .hint("call `advertise`, or `join` to use the local address of the route to a contact"));
    }
    let route = if needs_route { route_to_any(runtime, bind, contacts).await } else { None };
    choose_by_route(bind, given, route)
}

/// Chooses the address to bind, too. That is `like`, but `[::]` replaces `0.0.0.0` unless IPv4 is known to be enough.
/// A system without IPv6 takes `0.0.0.0` for both.
pub(super) async fn choose_with_bind(
    runtime: &dyn Runtime,
    mut like: SocketAddr,
    given: Option<&str>,
    contacts: &[Contact],
) -> Result<(SocketAddr, Advertised)> {
    let lacks_ipv6 = || UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0)).is_err();
    if like.ip() == Ipv6Addr::UNSPECIFIED && lacks_ipv6() {
        like.set_ip(Ipv4Addr::UNSPECIFIED.into());
    }
    let may_need_ipv6 = like.ip() == Ipv4Addr::UNSPECIFIED && !contacts.iter().all(Contact::is_ipv4);
    if !may_need_ipv6 || lacks_ipv6() {
        return Ok((like, choose(runtime, like, given, contacts).await?));
    }
    let dual_stack = SocketAddr::new(Ipv6Addr::UNSPECIFIED.into(), like.port());
    let route = route_to_any(runtime, dual_stack, contacts).await;
    let bind = if route.is_none_or(|route| route.contact_has_ipv6) { dual_stack } else { like };
    Ok((bind, choose_by_route(bind, given, route)?))
}

fn choose_by_route(bind: SocketAddr, given: Option<&str>, route: Option<Route>) -> Result<Advertised> {
    if let Some(text) = given {
        let addr = parse_address(text, 0).map_err(|error| error.prefixed("cannot advertise "))?;
        if addr.ip().is_unspecified() {
            return Err(Error::invalid(format!(
                "cannot advertise {text}: other members cannot send to an unspecified address"
            ))
            .hint("specify the address at which other members can reach this one"));
        }
        return Ok(Advertised { addr: Some(addr), is_guessed: false });
    }
    if !bind.ip().is_unspecified() {
        return Ok(Advertised { addr: None, is_guessed: false });
    }
    let ip = route.map(|route| route.source).or_else(|| default_source(bind)).unwrap_or(Ipv4Addr::LOCALHOST.into());
    Ok(Advertised { addr: Some(SocketAddr::new(ip, 0)), is_guessed: route.is_none() })
}

/// The route to the first contact that has one.
async fn route_to_any(runtime: &dyn Runtime, bind: SocketAddr, contacts: &[Contact]) -> Option<Route> {
    // Addresses first: they need no name server.
    let (addresses, names): (Vec<_>, Vec<_>) = contacts.iter().partition(|contact| contact.is_address());
    let search = async {
        for contact in addresses.into_iter().chain(names) {
            let found = contact.resolve(runtime, bind).await.unwrap_or_default();
            if let Some(source) = contact.route(&found) {
                return Some(Route { source, contact_has_ipv6: found.iter().any(SocketAddr::is_ipv6) });
            }
        }
        None
    };
    runtime.timeout(LOOKUP_TIMEOUT, search).await.flatten()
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
    async fn an_invite_binds_both_families_unless_ipv4_is_known_to_be_enough() {
        let runtime = crate::transport::Tokio::current().unwrap();
        let unknown = "a-name-with-more-than-63-letters-is-invalid-so-no-server-is-asked-for-it";
        let has_ipv6 = UdpSocket::bind("[::]:0").is_ok();
        for (list, is_dual_stack) in [(&[unknown][..], has_ipv6), (&[unknown, "127.0.0.1"], false)] {
            let (bind, _) = choose_with_bind(&runtime, addr("0.0.0.0:7"), None, &contacts(list)).await.unwrap();
            assert_eq!(bind, addr(if is_dual_stack { "[::]:7" } else { "0.0.0.0:7" }), "{list:?}");
        }
    }

    #[tokio::test]
    async fn the_address_for_an_ipv6_contact_can_be_bound_on_any_system() {
        let runtime = crate::transport::Tokio::current().unwrap();
        let contacts = contacts(&["::1", "127.0.0.1"]);
        let (bind, _) = choose_with_bind(&runtime, addr("[::]:0"), None, &contacts).await.unwrap();
        assert_eq!(bind.is_ipv6(), UdpSocket::bind("[::]:0").is_ok());
    }

    #[tokio::test]
    async fn an_unspecified_bind_without_a_contact_is_refused_with_a_hint() {
        let failure = advertised(addr("0.0.0.0:7946"), None, &[]).await.unwrap_err();
        assert!(failure.hint.unwrap().contains("advertise"));
        assert!(advertised(addr("0.0.0.0:7946"), Some("0.0.0.0"), &[]).await.is_err());
    }
}
