//! Ports that stay free while a test does not use them.

use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::ops::Range;
use std::process;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

/// Linux, macOS and Windows take ephemeral ports from above this range.
const PORTS: Range<u16> = 10_000..32_768;
/// Distance between the first ports of two processes that start one after the other.
const PORTS_PER_PROCESS: usize = 1009;
const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);

fn is_free(addr: SocketAddr) -> bool {
    UdpSocket::bind(addr).is_ok() && TcpListener::bind(addr).is_ok()
}

/// Under wine, waits for the port of a node that has stopped. Wine frees the port of a closed socket some milliseconds late.
pub(crate) fn await_release(addr: SocketAddr) {
    if cfg!(windows) && std::env::var_os("WINEPREFIX").is_some() {
        let deadline = Instant::now() + RELEASE_TIMEOUT;
        while !is_free(addr) && Instant::now() < deadline {
            thread::yield_now();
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
