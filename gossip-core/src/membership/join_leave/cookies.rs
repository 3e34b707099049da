//! Stateless cookies, which a joining node echoes to prove that it owns its source address.

use core::hash::Hasher as _;
use core::time::Duration;

use siphasher::sip::SipHasher24;

use crate::identity::NodeId;
use crate::peer::Peer;
use crate::random::Rng;
use crate::time::Instant;

/// The length of a cookie epoch. A cookie is valid in the epoch in which it was issued, and in the next one.
const COOKIE_EPOCH: Duration = Duration::from_secs(30);

/// Issues and verifies cookies. A cookie is SipHash-2-4 of the address, id and epoch, keyed with this node's secret.
#[derive(Debug)]
pub(in crate::membership) struct Cookies {
    secret: [u8; 16],
}

impl Cookies {
    pub(in crate::membership) fn new(rng: &mut Rng) -> Self {
        let mut secret = [0; 16];
        secret[..8].copy_from_slice(&rng.u64().to_be_bytes());
        secret[8..].copy_from_slice(&rng.u64().to_be_bytes());
        Self { secret }
    }

    pub(in crate::membership) fn make<P: Peer>(&self, now: Instant, addr: &P, id: NodeId) -> u64 {
        self.cookie(epoch(now), addr, id)
    }

    pub(in crate::membership) fn verify<P: Peer>(&self, now: Instant, addr: &P, id: NodeId, cookie: u64) -> bool {
        let epoch = epoch(now);
        cookie == self.cookie(epoch, addr, id) || cookie == self.cookie(epoch.wrapping_sub(1), addr, id)
    }

    fn cookie<P: Peer>(&self, epoch: u64, addr: &P, id: NodeId) -> u64 {
        let mut encoded = [0; 255];
        let len = addr.encode(&mut encoded);
        let mut hasher = SipHasher24::new_with_key(&self.secret);
        hasher.write(&epoch.to_be_bytes());
        hasher.write(id.as_bytes());
        hasher.write(&encoded[..len]);
        // Zero is reserved to mean "no cookie".
        hasher.finish().max(1)
    }
}

fn epoch(now: Instant) -> u64 {
    now.as_micros() / COOKIE_EPOCH.as_micros() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant::from_micros(seconds * 1_000_000)
    }

    #[test]
    fn cookie_is_bound_to_address_and_id_and_expires() {
        let cookies = Cookies::new(&mut Rng::new([1; 32]));
        let id = NodeId::from_name("a");
        let cookie = cookies.make(at(100), &7_u64, id);
        assert!(cookies.verify(at(100), &7_u64, id, cookie));
        assert!(cookies.verify(at(120), &7_u64, id, cookie));
        assert!(!cookies.verify(at(170), &7_u64, id, cookie));
        assert!(!cookies.verify(at(100), &8_u64, id, cookie));
        assert!(!cookies.verify(at(100), &7_u64, NodeId::from_name("b"), cookie));
        assert!(!cookies.verify(at(100), &7_u64, id, 0));
    }
}
