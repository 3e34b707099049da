//! The values of `--bind`, `--advertise` and the HTTP options: an IP address, an interface or a host name, each with an
//! optional port.

use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _};
use std::path::Path;

use gossip_mesh::transport::Contact;

use crate::exit::Failure;
use crate::mesh_error::parse_address;

const HINT: &str = "use IP or IP:PORT, such as 127.0.0.1:7946 or [::1]:7946; instead of the IP, you can specify an \
                    interface or a fully qualified host name of this machine";

/// Validates the syntax of an optional address. Names are not resolved, because the file may be for another machine.
pub(super) fn check(text: &str, flag: &str) -> Result<(), Failure> {
    if text.is_empty() || name_and_port(text, 0).is_some() {
        return Ok(());
    }
    parse_address(text, flag, 0).map(drop).map_err(|failure| failure.hint(HINT))
}

/// Returns the address that a text names. It blocks for a host name. `flag` is the name of the option in errors.
pub(super) fn resolve(text: &str, flag: &str, default_port: u16) -> Result<SocketAddr, Failure> {
    let numeric = || parse_address(text, flag, default_port).map_err(|failure| failure.hint(HINT));
    let Some((name, port)) = name_and_port(text, default_port) else { return numeric() };

    let mut found = addresses_of(name);
    if found.is_empty() && is_host_name(name) {
        let unresolved =
            |error| Failure::failed(format!("{flag} {text}: the name cannot be resolved: {error}")).hint(HINT);
        found.extend((name, port).to_socket_addrs().map_err(unresolved)?.map(|address| address.ip()));
    }
    if found.is_empty() && may_be_interface(name) {
        return Err(Failure::failed(format!("{flag} {text}: no interface with this name has an address yet"))
            .hint("start the agent again once `ip address` shows one"));
    }
    let Some(ip) = found.into_iter().min_by_key(|ip| (ip.is_loopback(), is_link_local(*ip), ip.is_ipv6())) else {
        return numeric();
    };
    tracing::info!("{flag} {name} is {ip}");
    Ok(SocketAddr::new(ip, port))
}

/// Returns the interface that a text names.
pub(super) fn interface(text: &str) -> Option<&str> {
    name_and_port(text, 0).map(|(name, _)| name).filter(|name| !addresses_of(name).is_empty())
}

/// Returns `present`, unless the interface has lost it and has another usable address of the same family.
pub(super) fn follow(interface: &str, present: IpAddr) -> IpAddr {
    let usable =
        addresses_of(interface).into_iter().filter(|ip| ip.is_ipv4() == present.is_ipv4() && !is_link_local(*ip));
    usable.min_by_key(|ip| *ip != present).unwrap_or(present)
}

fn addresses_of(interface: &str) -> Vec<IpAddr> {
    let all = if_addrs::get_if_addrs().unwrap_or_default();
    all.iter().filter(|it| it.name == interface).map(if_addrs::Interface::ip).collect()
}

fn is_link_local(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    }
}

/// Distinguishes an interface that does not exist yet from a typo. Under systemd any name passes, because the unit does
/// not restart the agent after an input error.
fn may_be_interface(name: &str) -> bool {
    let is_numbered = name.starts_with(char::is_alphabetic) && name.contains(char::is_numeric);
    is_numbered || Path::new("/sys/class/net").join(name).exists() || std::env::var_os("NOTIFY_SOCKET").is_some()
}

/// Splits `NAME[:PORT]`. An IP address is no name.
fn name_and_port(text: &str, default_port: u16) -> Option<(&str, u16)> {
    let (name, port) = match text.split_once(':') {
        Some((name, port)) => (name, port.parse().ok()?),
        None => (text, default_port),
    };
    let is_name =
        name.chars().all(|c| c.is_alphanumeric() || "._-".contains(c)) && name.chars().any(char::is_alphabetic);
    is_name.then_some((name, port))
}

/// Any other single word is more likely a mistyped interface, for which a search domain might find another machine.
fn is_host_name(name: &str) -> bool {
    let is_own = name == "localhost" || rustix::system::uname().nodename().to_bytes() == name.as_bytes();
    is_own || name.contains('.') && Contact::parse(name).is_ok()
}
