//! Checks the immediate, local effect of a call against its documentation.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gossip_core::kv::{Kv, Scope, StoredKey};
use gossip_core::{CommandError, Node, NodeId, Status};

use super::keys::Name;
use super::watch::application_keys;
use super::{Conditions, Scene};

pub(in crate::cluster) const MERGED_PREFIX: &[u8] = b"a";

/// A node's subscriptions, or `None` for all topics.
type Topics = Option<BTreeSet<Vec<u8>>>;

pub(in crate::cluster) fn topics(node: &Node<u64>) -> Topics {
    node.broadcasts().topics().map(|topics| topics.map(<[u8]>::to_vec).collect())
}

/// Checks a node's topics after a call that subscribes to one, or unsubscribes from it.
pub(in crate::cluster) fn check_subscription(node: &Node<u64>, before: Topics, topic: &[u8], subscribes: bool) {
    let mut expected = before;
    let has_room = expected.as_ref().map_or(0, BTreeSet::len) < node.config().broadcast.max_topics;
    if subscribes && has_room && topic.first() != Some(&0) {
        expected.get_or_insert_default().insert(topic.to_vec());
    } else if let (false, Some(names)) = (subscribes, &mut expected) {
        names.remove(topic);
    }
    assert_eq!(topics(node), expected, "after changing the subscription to {topic:?}");
}

/// The parts of a node's own row that the application sets.
#[derive(Clone, Debug, PartialEq)]
pub(in crate::cluster) struct Profile {
    pub(in crate::cluster) name: Option<String>,
    pub(in crate::cluster) metadata: Vec<u8>,
}

impl Profile {
    pub(in crate::cluster) fn of(node: &Node<u64>) -> Self {
        let own = node.members().get(node.identity().id).expect("its own row");
        assert!(own.metadata.len() <= node.config().membership.max_metadata, "{own:?} exceeds its limit");
        Self { name: own.name().map(String::from), metadata: own.application_metadata().to_vec() }
    }
}

/// Checks that `force_leave` removes a member if and only if it was known and not live.
pub(in crate::cluster) fn check_removal(
    Scene { at, node, .. }: Scene<'_>,
    id: NodeId,
    before: Option<Status>,
    result: Result<(), CommandError>,
    conditions: &Conditions,
) {
    let after = node.members().get(id).map(|row| row.status);
    let is_right = match result {
        // A member from before the restart is listed as suspected until it responds.
        Ok(()) if before == Some(Status::Suspect) => conditions.restarted.contains(at),
        Ok(()) => before != Some(Status::Alive) && after.is_none_or(|status| status == Status::Left),
        Err(CommandError::Leaving) => after == before,
        Err(_) => after == before && before.is_none_or(Status::is_live),
    };
    assert!(is_right, "m{at} returns {result:?} for removing {id}, which goes from {before:?} to {after:?}");
}

/// Returns the remaining TTL of each key, except for ephemeral ones.
pub(in crate::cluster) fn ttls(node: &Node<u64>) -> BTreeMap<Name, Option<Duration>> {
    application_keys(&node.kv()).filter(|it| !it.ends_with_run()).map(|it| (name(&it), it.expires_in())).collect()
}

/// Checks that a suspension has shortened each TTL by its duration, and has changed no other key.
pub(in crate::cluster) fn check_sleep(
    node: &Node<u64>,
    mut ttls_before: BTreeMap<Name, Option<Duration>>,
    time: Duration,
) {
    ttls_before.retain(|_, ttl| ttl.is_none_or(|ttl| ttl > time));
    ttls_before.values_mut().flatten().for_each(|ttl| *ttl -= time);
    assert_eq!(ttls(node), ttls_before, "the TTLs after a suspension of {time:?}");
}

fn name(stored: &StoredKey<'_>) -> Name {
    (stored.scope(), stored.key().to_vec())
}

/// Checks that listing by scope, by prefix or in pages, and looking keys up, all agree with the full listing.
pub(super) fn check_listings(kv: &Kv<'_>, own: NodeId) {
    let all: Vec<Name> = kv.keys(None, b"").map(|stored| name(&stored)).collect();
    assert!(all.is_sorted_by(|a, b| a < b), "the keys are out of order: {all:?}");
    assert!(all.iter().all(|(scope, key)| kv.key(*scope, key).is_some()), "a listed key is missing: {all:?}");

    for scope in [None, Some(Scope::Shared), Some(Scope::Own(own))] {
        for prefix in [&b""[..], b"a", b"b\0"] {
            let is_chosen = |name: &&Name| scope.is_none_or(|it| it == name.0) && name.1.starts_with(prefix);
            let expected: Vec<Name> = all.iter().filter(is_chosen).cloned().collect();
            let listed = kv.keys(scope, prefix).map(|stored| name(&stored));
            assert_eq!(Vec::from_iter(listed), expected, "the keys of {scope:?} under {prefix:?}");

            let Some(last) = all.get(all.len() / 2) else { return };
            let rest = kv.keys_after(scope, prefix, (last.0, &last.1)).map(|stored| name(&stored));
            let is_right = rest.eq(expected.into_iter().filter(|name| name > last));
            assert!(is_right, "the keys of {scope:?} under {prefix:?} after {last:?}");
        }
    }
}

/// The application's merge function for the keys under [`MERGED_PREFIX`].
pub(in crate::cluster) fn merge(_key: &[u8], values: &[&[u8]]) -> Vec<u8> {
    values.concat().into_iter().take(64).collect()
}

/// Checks that the merge function combines the concurrent values of exactly the keys under its prefix.
pub(super) fn check_merged(kv: &Kv<'_>, has_function: bool) {
    for entry in kv.prefix(Scope::Shared, b"") {
        let siblings = kv.siblings(entry.scope, entry.key);
        let values: Vec<&[u8]> = siblings.iter().map(|(_, value)| &value[..]).collect();
        let is_merged = has_function && values.len() > 1 && entry.key.starts_with(MERGED_PREFIX);
        let expected = if is_merged { merge(entry.key, &values) } else { entry.value.to_vec() };
        assert!(kv.merged(entry.scope, entry.key) == Some(expected), "{:?} is merged wrongly", entry.key);
    }
}
