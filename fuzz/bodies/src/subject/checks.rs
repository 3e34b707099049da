//! Invariants of a node's member table and store.

use std::collections::BTreeSet;

use gossip_core::kv::Scope;
use gossip_core::reserved::key::COMMITTEE;
use gossip_core::{BroadcastQueues, Identity, NodeId, Queues};

use super::{State, Subject};
use crate::limits;

impl Subject {
    /// Checks the invariants that hold after each step.
    pub(crate) fn check(&self) {
        self.check_limits();
        self.check_members();
        self.check_kv();
    }

    /// Like [`Self::check`], but skips the member table or the store if its revision is the same as at the last call.
    pub(crate) fn check_changes(&mut self) {
        let State { members, kv, .. } = self.state();
        self.check_limits();
        if self.checked_members.replace(members) != Some(members) {
            self.check_members();
        }
        if self.checked_kv.replace(kv) != Some(kv) {
            self.check_kv();
        }
    }

    /// Checks only the invariants that take constant time.
    pub(crate) fn check_limits(&self) {
        let (config, broadcasts) = (self.node.config(), self.node.broadcasts());
        assert!(broadcasts.history_bytes() <= config.broadcast.history_bytes);
        assert!(broadcasts.history_len() <= broadcasts.history_bytes());
        // `members()` also lists the members from before a restart, which have no row in the table.
        let Queues { members, updates, intents, broadcast, .. } = self.node.queues();
        assert!(members.peak <= config.membership.max_members);
        let BroadcastQueues { outbox, flights, announced, fetched, ordered_bytes, .. } = broadcast;
        for queue in [updates, intents, broadcast.intents, outbox, flights, announced, fetched, ordered_bytes] {
            assert!(queue.peak <= queue.limit, "a queue has exceeded its limit: {:?}", self.node.queues());
        }
        assert!(self.node.directs().pending() <= config.direct.max_pending + self.own_directs);
    }

    fn check_members(&self) {
        let members = self.node.members();
        assert_eq!(members.iter().count(), members.len());
        assert_eq!(members.iter().filter(|member| member.status.is_live()).count(), members.live());
        let ids: BTreeSet<NodeId> = members.iter().map(|member| member.id).collect();
        assert_eq!(ids.len(), members.len(), "each member has one row");
        let me = members.iter().next().expect("this node is in its table");
        assert_eq!(Identity::new(me.id, me.generation), self.node.identity());
        for member in members.iter() {
            assert_eq!(members.get(member.id), Some(member));
            assert!(member.metadata.len() <= 512 && member.hints.len() <= 256);
        }
    }

    /// Returns the number of reserved keys in the store, with the node's own deleted ones.
    fn reserved_keys(&self) -> usize {
        if self.node.access_status().is_some() {
            // The names of the members' certificates depend on their invites.
            return usize::MAX;
        }
        let kv = self.node.kv();
        let mut scopes: BTreeSet<Scope> = kv.iter().map(|entry| entry.scope).collect();
        scopes.insert(Scope::Own(self.node.identity().id));
        scopes.remove(&Scope::Shared);

        let own = scopes.into_iter().flat_map(|scope| limits::RESERVED_OWN_KEYS.map(|key| (scope, key)));
        own.chain([(Scope::Shared, COMMITTEE)]).filter(|(scope, key)| !kv.versions(*scope, key).is_empty()).count()
    }

    fn check_kv(&self) {
        let (kv, config) = (self.node.kv(), self.node.config());
        let used = kv.len() + kv.tombstones();
        let allowed = limits::entries(config, self.restored);
        assert!(
            used <= allowed || used <= allowed + self.reserved_keys().min(limits::reserved_entries(config)),
            "{} keys and {} deleted",
            kv.len(),
            kv.tombstones()
        );
        // The iterator leaves out keys without a register.
        assert!(kv.iter().count() <= kv.len());
        let keys: Vec<(Scope, &[u8])> = kv.iter().map(|entry| (entry.scope, entry.key)).collect();
        assert!(keys.is_sorted_by(|a, b| a < b), "in ascending order without duplicates");
        let versions: BTreeSet<_> = kv.iter().map(|entry| entry.version).collect();
        assert_eq!(versions.len(), kv.iter().count(), "no version names two writes");
        for entry in kv.iter() {
            assert_eq!(kv.get(entry.scope, entry.key), Some(entry));
            let siblings = kv.siblings(entry.scope, entry.key);
            assert!(siblings.is_sorted_by(|(a, _), (b, _)| a < b), "in ascending order without duplicates");
            assert!(siblings.iter().any(|(version, value)| *version == entry.version && value == entry.value));
            assert!(matches!(entry.scope, Scope::Shared) || entry.scope == Scope::Own(entry.version.node));
        }
    }
}
