//! The values of `--bind` and `--advertise`: an IP address, an interface or a host name, each with an optional port.

use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _};

use gossip_mesh::transport::Contact;

use crate::exit::Failure;
use crate::mesh_error::parse_address;

const HINT: &str = "write IP or IP:PORT, such as 127.0.0.1:7946 or [::1]:7946; an interface or a full host name of this \
                    machine can replace the IP";

/// Checks the form of a text, which may be empty. Names are left open, because the file may be for another machine.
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

    let interfaces = if_addrs::get_if_addrs().unwrap_or_default();
    let named = interfaces.iter().filter(|interface| interface.name == name);
    let mut found: Vec<IpAddr> = named.map(if_addrs::Interface::ip).collect();
    if found.is_empty() && is_host_name(name) {
        let unresolved =
            |error| Failure::input(format!("{flag} {text}: the name cannot be resolved: {error}")).hint(HINT);
        found.extend((name, port).to_socket_addrs().map_err(unresolved)?.map(|address| address.ip()));
    }
    let Some(ip) = found.into_iter().min_by_key(|ip| (ip.is_loopback(), ip.is_ipv6())) else { return numeric() };
    tracing::info!("{flag} {name} is {ip}");
    Ok(SocketAddr::new(ip, port))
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
