//! Detects that a connection's local address is gone, for example because the machine has moved to another network. The
//! kernel does not report this, so the connection would hang until its retransmissions time out.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use crate::routing::is_local;

/// Time without a response after which the address is checked.
const CHECK_DELAY: Duration = Duration::from_millis(300);

/// Checks the local address of a connection while the other end is silent.
#[derive(Debug)]
pub(super) struct AddressCheck {
    addr: SocketAddr,
    check_at: Option<Instant>,
}

impl AddressCheck {
    pub(super) fn new(addr: SocketAddr) -> Self {
        Self { addr, check_at: None }
    }

    pub(super) fn wrote(&mut self, now: Instant) {
        self.check_at.get_or_insert(now + CHECK_DELAY);
    }

    pub(super) fn heard(&mut self) {
        self.check_at = None;
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.check_at
    }

    /// Runs a check if one is due. Returns whether the machine has lost the address.
    pub(super) fn is_lost(&mut self, now: Instant) -> bool {
        self.check_at.take_if(|at| *at <= now).is_some() && matches!(is_local(self.addr), Ok(false))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_lost_if_a_write_gets_no_answer_and_the_machine_does_not_have_it() {
        let start = Instant::now();
        let [mut own, mut foreign] =
            ["127.0.0.1:1", "203.0.113.77:1"].map(|addr| AddressCheck::new(addr.parse().unwrap()));
        foreign.wrote(start);
        foreign.heard();
        assert!(!foreign.is_lost(start + CHECK_DELAY), "answered");
        for now in [start, start + CHECK_DELAY / 2] {
            own.wrote(now);
            foreign.wrote(now);
            assert!(!foreign.is_lost(now), "too early");
        }
        assert_eq!([own.is_lost(start + CHECK_DELAY), foreign.is_lost(start + CHECK_DELAY)], [false, true]);
        assert_eq!(own.deadline(), None);
    }
}
