//! Checks that members retain expired keys for absent members, and only within their memory limit.

use std::time::Duration;

use gossip_core::kv::{Blob, Scope, WriteOptions};
use gossip_core::{Instant, Node, NodeId};

use super::log::{KeyLog, Reading, Replica, describe, refusal};
use super::report::{Verdict, Violation};
use super::script::History;
use super::values::Bits;

/// The limit on the memory of expired keys that the manual states, and an allowance for the rest of a snapshot.
const MAX_EXPIRED_BYTES: usize = 4 << 20;
const OTHER_BYTES: usize = 200_000;

/// The prefix, number and size of the sets that overflow that limit.
const FLOOD: &str = "flood/";
const FLOOD_KEYS: usize = 90;
const FLOOD_KEY_BYTES: usize = 60_000;
const FLOOD_TTL: Duration = Duration::from_secs(2);
/// Covers their replication, their TTL, and the ten seconds for which any expired key is retained.
const FLOOD_WAIT: Duration = Duration::from_secs(30);

/// A member's obligation to keep a key from reverting to an older state after it expires.
#[derive(Clone, Copy, Default)]
pub(super) struct Guard {
    /// The writes that the member's last visible state had replaced.
    replaced: Bits,
    until: Instant,
    /// The writes from before the member's last start. It does not retain keys that expire by the date on its disk.
    pub(super) before_start: Bits,
}

impl Guard {
    pub(super) fn release(&mut self) {
        self.replaced = 0;
    }
}

impl KeyLog {
    /// Checks a member's new reading against its guard, and then guards that reading.
    pub(super) fn check_guard(&mut self, now: Instant, member: usize, node: &Node<u64>) -> Option<Verdict> {
        let reading @ Reading { heads, deadline, .. } = self.replicas[member].reading;
        let replaced = self.union(heads, |write| write.covers) & !heads;
        let guard = &mut self.replicas[member].guard;
        let has_reverted = deadline.is_some() && heads != 0 && heads & !guard.replaced == 0 && now < guard.until;

        if let Some(deadline) = deadline.filter(|_| heads & guard.before_start == 0) {
            guard.replaced = replaced;
            guard.until = deadline + node.config().kv.tombstone_ttl;
        } else if deadline.is_some() || heads != 0 {
            guard.release();
        }
        has_reverted.then(|| Verdict::new(Violation::Resurrected, format!("m{member} again {}", describe(reading))))
    }

    /// Releases a member's guard if its memory is short, or if it has forgotten or never met a member that holds data.
    pub(super) fn review_guard(&mut self, member: usize, node: &Node<u64>, ids: &[NodeId], may_evict: bool) {
        let is_unknown = |(replica, id): (&Replica, &NodeId)| replica.exists && node.members().get(*id).is_none();
        if may_evict || self.replicas.iter().zip(ids).any(is_unknown) {
            self.replicas[member].guard.release();
            self.unretained |= self.replicas[member].applied;
        }
    }
}

impl History {
    /// Lets more keys expire than fit the limit, and checks the saved state of the running members.
    pub(super) fn flood(&mut self) {
        let Some(&writer) = self.writers().first() else { return };
        self.note(format!("m{writer} writes more expiring sets than the members may retain"));
        self.may_evict = true;
        self.keys.iter_mut().flat_map(|key| &mut key.replicas).for_each(|replica| replica.guard.release());

        let options = WriteOptions { expires: Some(FLOOD_TTL), expect: None };
        let element = Blob::from(&*vec![0; FLOOD_KEY_BYTES]);
        for number in 0..FLOOD_KEYS {
            let now = self.cluster.now();
            let node = self.cluster.node(writer);
            let key = format!("{FLOOD}{number}");
            let written = node.kv_mut(now).update_with(Scope::Shared, key.as_bytes(), &options, |content, pen| {
                content.set().add(pen, element.clone());
            });
            if let Err(error) = written {
                return self.report.add(now, FLOOD, refusal(writer, node, error));
            }
            self.wait(Duration::from_millis(50));
        }
        self.wait(FLOOD_WAIT);

        for member in self.cluster.running() {
            let saved = self.cluster.node(member).snapshot().to_vec().len();
            if saved > MAX_EXPIRED_BYTES + OTHER_BYTES {
                let verdict = Verdict::new(Violation::ExpiredKept, format!("m{member} saves {saved} bytes"));
                self.report.add(self.cluster.now(), FLOOD, verdict);
            }
        }
    }
}
