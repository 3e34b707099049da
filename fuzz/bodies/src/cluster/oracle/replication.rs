//! Verifies what members claim about replication: acknowledgements, stability, completeness and convergence.

use std::collections::BTreeSet;
use std::time::Duration;

use gossip_core::kv::{Completeness, Quorum, Version};
use gossip_core::{Event, Instant, Node, NodeId};

use super::keys::Keys;
use super::{Conditions, Progress, Scene, require};
use crate::cluster::member::Member;
use crate::cluster::setup::MAX_MEMBERS;
use crate::network::START;

/// A member that is catching up may count itself as partitioned after this long.
const MIN_PATIENCE: Duration = Duration::from_millis(800);
/// A member that is down counts towards the cluster's size for at least this long.
pub(super) const MIN_COUNTED: Duration = Duration::from_secs(120);

/// The writes that a member must have before it calls its keys complete.
struct Debt {
    writes: Vec<Version>,
    since: Instant,
}

#[derive(Default)]
pub(in crate::cluster) struct Replication {
    /// The writes for which each member awaits acknowledgements, with the number that it needs at least.
    awaited: [Vec<(Version, usize)>; MAX_MEMBERS],
    /// The acknowledgements that were reported in the current turn.
    claims: Vec<(Version, NodeId)>,
    debts: [Option<Debt>; MAX_MEMBERS],
}

impl Replication {
    pub(in crate::cluster) fn handle_await(
        &mut self,
        Scene { now, at, node }: Scene<'_>,
        version: Version,
        quorum: Quorum,
        members: &[Member],
        conditions: &Conditions,
    ) {
        let stores = members.iter().filter(|member| member.node().config().kv.enabled).count();
        let knows_size = !conditions.is_cold && conditions.restarted.is_empty() && now.since(START) < MIN_COUNTED;
        let majority = if knows_size && stores == members.len() && !conditions.has_departure { stores / 2 } else { 0 };
        let needed = match quorum {
            Quorum::Count(count) => count,
            Quorum::All if stores == members.len() => majority.max(node.members().live() - 1),
            Quorum::All | Quorum::Majority => majority,
        };
        let wanted = node.kv().acks(version).expect("an awaited write").wanted();
        let most = match quorum {
            Quorum::Count(count) => count,
            _ if conditions.has_departure => usize::MAX,
            Quorum::Majority => members.len() / 2,
            Quorum::All => members.len() - 1,
        };
        assert!((needed..=most).contains(&wanted), "m{at} wants {wanted} acknowledgements for {quorum:?}");

        self.handle_forget(at, version);
        self.awaited[at].push((version, needed));
    }

    pub(in crate::cluster) fn handle_forget(&mut self, at: usize, version: Version) {
        self.awaited[at].retain(|(other, _)| *other != version);
    }

    pub(in crate::cluster) fn is_awaiting(&self) -> bool {
        self.awaited.iter().any(|writes| !writes.is_empty())
    }

    /// Records that a member begins to catch up, while all links work. Whichever member it asks has these writes.
    pub(in crate::cluster) fn expect_catch_up(&mut self, now: Instant, at: usize, members: &[Member], keys: &Keys) {
        let others = || members.iter().enumerate().filter(|(other, _)| *other != at).map(|(_, it)| it.node());
        let is_source =
            |node: &Node<u64>| node.config().kv.enabled && node.kv_completeness(now) == Completeness::Complete;
        if members.len() > 1 && members[at].node().config().kv.enabled && others().all(is_source) {
            let kept: Vec<BTreeSet<Version>> = others().map(|node| keys.last_writes(node).collect()).collect();
            let is_everywhere = |write: &Version| {
                others().zip(&kept).all(|(node, kept)| kept.contains(write) && keys.may_have_seen(node, *write))
            };
            let writes = kept[0].iter().copied().filter(is_everywhere);
            self.debts[at] = Some(Debt { writes: writes.collect(), since: now });
        }
    }

    /// Records a fault, which may keep the members from catching up.
    pub(in crate::cluster) fn interrupt_catch_ups(&mut self) {
        self.debts = Default::default();
    }

    pub(super) fn handle_restart(&mut self, at: usize) {
        self.awaited[at].clear();
        self.interrupt_catch_ups();
    }

    pub(super) fn handle_event(&mut self, Scene { at, node, .. }: Scene<'_>, event: &Event<u64>) {
        let Event::Acknowledged(version) = *event else { return };
        // A slow reader may have restarted or abandoned the wait since the event.
        let Some(acks) = node.kv().acks(version).filter(|acks| acks.is_enough()) else { return };
        let needed = self.awaited[at].iter().find(|(other, _)| *other == version).map_or(0, |(_, needed)| *needed);
        assert!(acks.have().count() >= needed, "m{at} needs {needed} acknowledgements, but has {acks:?}");
        self.claims.extend(acks.have().map(|id| (version, id)));
        self.handle_forget(at, version);
    }

    pub(super) fn check_turn(&mut self, scene: Scene<'_>, members: &[Member], keys: &Keys, conditions: &Conditions) {
        let Scene { now, at, node } = scene;
        for (version, id) in self.claims.drain(..).filter(|_| !conditions.has_lost_disk) {
            let Some(other) = members.iter().position(|member| member.node().identity().id == id) else { continue };
            // A member that learns of a delete without its tombstone applies it only with the next comparison.
            let may_be_deferred = members.iter().any(|member| keys.may_have_evicted(member.node(), version));
            let may_have_it = may_be_deferred || keys.may_have_seen(members[other].node(), version);
            assert!(may_have_it, "m{other} acknowledges {version} without it");
        }

        let Some(debt) = self.debts[at].take_if(|_| node.kv_completeness(now) == Completeness::Complete) else {
            return;
        };
        // A partition that began before the pause can still lead to a suspicion after it.
        let is_partitioned = node.members().suspects() == (node.members().live() - 1).max(1);
        if now.since(debt.since) < MIN_PATIENCE && conditions.full.is_empty() && !is_partitioned {
            // A full source may have dropped a tombstone since.
            let others = members.iter().enumerate().filter(|(other, _)| *other != at);
            let is_kept = |write: &Version| others.clone().all(|(_, other)| keys.is_kept(other.node(), *write));
            let missing = debt.writes.iter().find(|write| !keys.may_have_seen(node, **write) && is_kept(write));
            assert!(missing.is_none(), "m{at} calls its keys complete without {missing:?}");
        }
    }

    pub(super) fn check_settled(&self, replicas: &[Scene<'_>], conditions: &Conditions) -> Progress {
        if !conditions.full.is_empty() {
            return Ok(());
        }
        for &Scene { now, at, node } in replicas {
            let completeness = node.kv_completeness(now);
            let is_complete = completeness == Completeness::Complete;
            require!(is_complete || conditions.may_lack_contacts(), "the keys of m{at} stay {completeness:?}");
            require!(node.kv().fingerprint() == replicas[0].node.kv().fingerprint(), "m{at} has another fingerprint");

            // A member without a store never acknowledges a write.
            let has_only_stores = node.members().len() == replicas.len();
            if has_only_stores && conditions.restarted.is_empty() && !conditions.may_have_forgotten(replicas[0]) {
                let is_reported = self.awaited[at].is_empty() || conditions.lagged.contains(at);
                require!(is_reported, "m{at} gets no acknowledgements for {:?}", self.awaited[at]);
            }
            if has_only_stores {
                require!(node.monitor().is_converged(), "m{at} reports that members are lagging");
            }
        }
        Ok(())
    }
}

/// Checks that every member has seen a member's last write, if that member calls it stable.
pub(super) fn check_stability(scene: Scene<'_>, members: &[Member], keys: &Keys, conditions: &Conditions) {
    let Scene { at, node, .. } = scene;
    let knows_all = !conditions.is_cold && conditions.restarted.is_empty() && !conditions.may_have_forgotten(scene);
    let Some(version) = members[at].seen.written.filter(|it| knows_all && node.kv().is_stable(*it)) else { return };
    for (other, member) in members.iter().enumerate().filter(|(_, member)| member.node().config().kv.enabled) {
        assert!(keys.may_have_seen(member.node(), version), "m{at} calls {version} stable, but m{other} lacks it");
    }
}
