//! Collects the reports against a suspected member. A report counts as a confirmation only if its
//! [accuser](super::quorum) is one of the suspect's [observers](super::observers). If too few observers confirm, the
//! next members in the ranking are asked as *spares*.

use core::time::Duration;

use gossip_collections::SmallVec;

use super::observers::Ranked;
use crate::config::SuspicionConfig;
use crate::identity::NodeId;
use crate::membership::Status;
use crate::membership::table::Table;
use crate::membership::table::row::MemberIndex;
use crate::peer::Peer;
use crate::time::Instant;

/// Maximum number of accusers tracked per suspect.
const MAX_ACCUSERS: usize = 16;
/// Number of spare observers (the next members in the ranking) to add each time that the observers are notified while
/// there are too few confirmations. No spares are added the first time.
const SPARES_PER_ROUND: usize = 3;

/// A member that got no ack from the suspect.
#[derive(Clone, Copy, Debug)]
pub(in crate::membership) struct Accuser {
    pub(in crate::membership) by: NodeId,
    /// When the accuser last reported the suspect.
    at: Instant,
    /// The accuser's suspicion timeout. Its report counts only once the suspect has been unresponsive for this long.
    timeout: Duration,
}

/// The evidence that a member is unresponsive.
#[derive(Debug, Default)]
pub(in crate::membership) struct Accusations {
    /// The members whose probes failed, which can include this node.
    pub(super) accusers: SmallVec<Accuser, 4>,
    /// The members whose confirmations count, in rank order: first the observers, then the spares that stand in for
    /// unresponsive observers.
    pub(super) ranked: Ranked,
    /// Number of pings sent since this node started suspecting the member.
    pub(in crate::membership) pings: u8,
    /// Number of times that the observers were notified while there were too few confirmations. Each time after the
    /// first, spare observers are added.
    pub(super) spares: u8,
}

impl Accusations {
    /// Records that `by` got no ack. If the list is full and `by` is an observer, it replaces an accuser that is not an
    /// observer.
    pub(super) fn accuse<P: Peer>(&mut self, now: Instant, table: &Table<P>, by: NodeId, timeout: Duration) {
        let accuser = Accuser { by, at: now, timeout };
        let position = self.accusers.iter().position(|accuser| accuser.by == by);
        if position.is_none() && self.accusers.len() < MAX_ACCUSERS {
            return self.accusers.push(accuser);
        }
        let replaced = || self.accusers.iter().rposition(|accuser| !self.is_observer(table, accuser.by));
        if let Some(position) = position.or_else(|| replaced().filter(|_| self.is_observer(table, by))) {
            self.accusers[position] = accuser;
        }
    }

    fn is_observer<P: Peer>(&self, table: &Table<P>, by: NodeId) -> bool {
        self.ranked.iter().any(|index| table.row(*index).member.id == by)
    }

    /// Returns the observers to notify now. Spares (the next members in the ranking) are added for observers that are
    /// themselves suspected, and after each round with too few confirmations.
    pub(super) fn observers_to_notify<P: Peer>(&self, config: &SuspicionConfig, table: &Table<P>) -> &[MemberIndex] {
        let doubtful = |index: &&MemberIndex| table.row(**index).status == Status::Suspect;
        let doubtful = self.ranked.iter().take(config.observers).filter(doubtful).count();
        let count = config.observers + doubtful + SPARES_PER_ROUND * usize::from(self.spares.saturating_sub(1));
        &self.ranked[..count.min(self.ranked.len())]
    }

    /// Returns the observers whose reports count as confirmations. A report counts if it is no older than `validity`,
    /// and the suspect has been unresponsive (`silent`) for at least that observer's own suspicion timeout.
    pub(in crate::membership) fn confirmed<P: Peer>(
        &self,
        now: Instant,
        table: &Table<P>,
        validity: Duration,
        silent: Duration,
    ) -> SmallVec<NodeId, 4> {
        let counts = |accuser: &&Accuser| {
            now.since(accuser.at) <= validity && silent >= accuser.timeout && self.is_observer(table, accuser.by)
        };
        self.accusers.iter().filter(counts).map(|accuser| accuser.by).collect()
    }

    /// Returns the number of confirmations required. This is `config.confirmations`, or the number of alive observers
    /// if that is lower. A shortage of observers never reduces it below two, provided that the suspect has two peers.
    pub(in crate::membership) fn needed<P: Peer>(&self, config: &SuspicionConfig, table: &Table<P>) -> usize {
        let least = table.live().len().saturating_sub(1).clamp(1, 2);
        config.confirmations.min(self.ranked.len().max(least))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::MembershipConfig;
    use crate::wire::membership::{Claim, Record};

    fn at(seconds: u64) -> Instant {
        Instant::from_micros(seconds * 1_000_000)
    }

    /// Returns a table that contains only this node, the node's id, and empty `Accusations` with the node as its only
    /// observer.
    fn observed_by_me() -> (Table<u64>, NodeId, Accusations) {
        let mut rng = crate::random::Rng::new([1; 32]);
        let me = crate::identity::Identity::new(NodeId::from_name("me"), 1);
        let table = Table::new(crate::wire::ClusterKey::new(""), &mut rng, me, 1, Duration::ZERO);
        (table, me.id, Accusations { ranked: [crate::membership::ME].into_iter().collect(), ..Accusations::default() })
    }

    #[test]
    fn confirmation_counts_only_if_recent_and_past_the_accusers_timeout() {
        let (table, me, mut accusations) = observed_by_me();
        accusations.accuse(at(9), &table, me, Duration::from_secs(5));
        let confirmed =
            |now, silent| accusations.confirmed(at(now), &table, Duration::from_secs(2), Duration::from_secs(silent));
        assert_eq!([(9, 4), (9, 5), (11, 5), (12, 5)].map(|(now, silent)| confirmed(now, silent).len()), [0, 1, 1, 0]);
    }

    #[test]
    fn observer_displaces_other_accusers_from_a_full_list() {
        let (table, me, mut accusations) = observed_by_me();
        (1..=100).for_each(|other| accusations.accuse(at(9), &table, NodeId::from_bytes([other; 16]), Duration::ZERO));
        accusations.accuse(at(9), &table, me, Duration::ZERO);
        assert_eq!(accusations.confirmed(at(9), &table, Duration::from_secs(1), Duration::ZERO).as_slice(), [me]);
        assert_eq!(accusations.accusers.len(), MAX_ACCUSERS);
    }

    #[test]
    fn each_round_adds_spare_observers() {
        let config = MembershipConfig::default().suspicion;
        let mut accusations = Accusations { ranked: (1..=10).map(MemberIndex).collect(), ..Accusations::default() };
        let mut rng = crate::random::Rng::new([1; 32]);
        let identity = |at: u8| crate::identity::Identity::new(NodeId::from_bytes([at; 16]), 1);
        let mut table = Table::new(crate::wire::ClusterKey::new(""), &mut rng, identity(0), 0_u64, Duration::ZERO);
        for at in 1..=10 {
            let status = if at == 4 { Status::Suspect } else { Status::Alive };
            let record =
                Record { member: identity(at), incarnation: 0, claim: Claim::Alive, addr: at.into(), profile: 0 };
            table.insert(&record, status);
        }
        let told = [0, 2, 3, 9].map(|spares| {
            accusations.spares = spares;
            accusations.observers_to_notify(&config, &table).len()
        });
        // One of the first five observers is suspected itself.
        assert_eq!(told, [6, 9, 10, 10]);
    }
}
