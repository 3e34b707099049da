//! Allocates test ports outside the ephemeral range, so that they stay free while a node is stopped.
//!
//! A child process spawned by any thread inherits all sockets until it calls `exec`, so a closed socket may briefly
//! keep its port.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::ops::Range;
use std::process;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use socket2::{Domain, Socket, Type};

/// Linux, macOS and Windows take ephemeral ports from above this range.
const PORTS: Range<u16> = 10_000..32_768;
/// Distance between the first ports of two processes that start one after the other.
const PORTS_PER_PROCESS: usize = 1009;
const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Checks that a TCP address is free. The probe socket never listens, so a child that inherits it cannot block the
/// port.
///
/// # Errors
/// If the address is in use.
pub fn probe_tcp(addr: SocketAddr) -> io::Result<()> {
    let socket = Socket::new(Domain::for_address(addr), Type::STREAM, None)?;
    socket.set_reuse_address(cfg!(unix))?;
    socket.bind(&addr.into())
}

/// Uses `/proc/net/udp` where available, because a probe socket inherited by a child would block the port.
fn is_udp_free(addr: SocketAddr) -> bool {
    let Ok(ipv4) = std::fs::read_to_string("/proc/net/udp") else { return UdpSocket::bind(addr).is_ok() };
    let ipv6 = std::fs::read_to_string("/proc/net/udp6").unwrap_or_default();
    let port = format!(":{:04X}", addr.port());
    !ipv4
        .lines()
        .chain(ipv6.lines())
        .filter_map(|line| line.split_whitespace().nth(1))
        .any(|local| local.ends_with(&port))
}

fn is_free(addr: SocketAddr) -> bool {
    is_udp_free(addr) && probe_tcp(addr).is_ok()
}

/// Waits for the port of a node that has stopped, if a child may hold it. Wine also frees ports some milliseconds late.
pub fn await_release(addr: SocketAddr) {
    await_release_within(addr, RELEASE_TIMEOUT);
}

/// Like [`await_release`], but gives up after `timeout` instead of one second.
pub fn await_release_within(addr: SocketAddr, timeout: Duration) {
    if crate::child::HAS_CHILDREN.load(Relaxed) || cfg!(windows) && std::env::var_os("WINEPREFIX").is_some() {
        let deadline = Instant::now() + timeout;
        while !is_free(addr) && Instant::now() < deadline {
            thread::sleep(POLL_INTERVAL);
        }
    }
}

/// Returns a loopback address that is free for UDP and TCP. Each call returns another one.
///
/// The system may give an ephemeral port to another socket as soon as it is closed. A node that restarts at its address
/// needs one of these instead.
///
/// # Panics
/// If all ports are in use.
pub fn unused_addr() -> SocketAddr {
    static TRIED: AtomicUsize = AtomicUsize::new(0);
    let first = process::id() as usize % PORTS.len() * PORTS_PER_PROCESS;
    for _ in PORTS {
        let offset = (first + TRIED.fetch_add(1, Relaxed)) % PORTS.len();
        let addr = SocketAddr::from((Ipv4Addr::LOCALHOST, PORTS.start + offset as u16));
        if is_free(addr) {
            return addr;
        }
    }
    panic!("no port in {PORTS:?} is free on the loopback address")
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn an_unused_address_is_free_while_other_threads_start_children() {
        let starter = thread::spawn(|| (0..200).all(|_| crate::child::child_command("true").status().is_ok()));
        for addr in (0..5000).take_while(|_| !starter.is_finished()).map(|_| unused_addr()) {
            let _sockets = (UdpSocket::bind(addr).unwrap(), TcpListener::bind(addr).unwrap());
            assert!(probe_tcp(addr).is_err());
        }
        assert!(starter.join().unwrap());
    }
}
