//! What a reader of the store may see at any moment, also during faults and after a restart.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gossip_core::kv::{Kv, KvEvent, Scope, StoredKey};
use gossip_core::reserved::key::{AGGREGATES, is_internal};
use gossip_core::watch::{KeyUpdate, KeyView};
use gossip_core::{Event, Node};

use super::keys::{Keys, Name};
use super::reading::Reading;
use super::{Conditions, Scene};
use crate::cluster::payload::Payload;
use crate::cluster::setup::MAX_MEMBERS;

/// The disk has TTLs and clock readings in milliseconds, and a restart may round each of them.
const MAX_ROUNDING: Duration = Duration::from_millis(5);

#[derive(Default)]
pub(super) struct Watches([Watch; MAX_MEMBERS]);

/// A copy of one member's keys that is updated only through events.
struct Watch {
    view: KeyView,
    has_changes: bool,
    readings: BTreeMap<Name, Reading>,
    /// The values that the member has shown, and then stopped showing.
    replaced: BTreeSet<Payload>,
    /// The store's revision when it was last compared with this copy.
    compared_revision: Option<u64>,
}

impl Default for Watch {
    fn default() -> Self {
        Self {
            view: KeyView::new(None, b""),
            has_changes: true,
            readings: BTreeMap::new(),
            replaced: BTreeSet::new(),
            compared_revision: None,
        }
    }
}

/// Whether the node has written this key itself.
fn is_reserved(scope: Scope, key: &[u8]) -> bool {
    is_internal(scope == Scope::Shared, key) || key.starts_with(AGGREGATES.as_bytes())
}

pub(super) fn application_keys<'a>(kv: &Kv<'a>) -> impl Iterator<Item = StoredKey<'a>> + use<'a> {
    kv.keys(None, b"").filter(|stored| !is_reserved(stored.scope(), stored.key()))
}

impl Watches {
    pub(super) fn handle_restart(&mut self, at: usize) {
        self.0[at] = Watch::default();
    }

    pub(super) fn handle_event(&mut self, at: usize, event: &Event<u64>) {
        let watch = &mut self.0[at];
        watch.has_changes |= match event {
            // The view keeps the key, which must not count as the node's memory.
            Event::Kv(change) => {
                watch.view.handle_event(&Event::<u64>::Kv(KvEvent { key: (*change.key).into(), ..*change }))
            }
            other => watch.view.handle_event(other),
        };
    }

    /// Reads and checks the keys that have changed according to the member's events.
    pub(super) fn refresh(&mut self, scene: Scene<'_>, keys: &Keys, conditions: &Conditions) {
        let watch = &mut self.0[scene.at];
        if !std::mem::take(&mut watch.has_changes) {
            return;
        }
        for update in watch.view.refresh(&scene.node.kv()) {
            let (scope, key) = match update {
                KeyUpdate::Set(entry) => (entry.scope, entry.key),
                KeyUpdate::Deleted { scope, key } => (scope, key),
            };
            if !is_reserved(scope, &key) {
                watch.update(scene, (scope, key), keys, conditions);
            }
        }
    }

    /// Checks that the events have described all changes, and that no key has outlived its TTL or its owner's run.
    pub(super) fn check_store(&mut self, scene: Scene<'_>, keys: &Keys, conditions: &Conditions) {
        let Scene { now, at, node } = scene;
        let kv = node.kv();
        for stored in application_keys(&kv).filter(|stored| !stored.is_plain()) {
            let deadline = keys.log(stored.scope(), stored.key()).and_then(|log| log.deadline());
            let is_overdue = deadline.is_some_and(|deadline| conditions.last_expiry(deadline) < now);
            assert!(!is_overdue || conditions.has_skew, "m{at} shows {stored:?} after its TTL");
            check_run(scene, &stored, conditions);
        }

        let watch = &mut self.0[at];
        if watch.compared_revision.replace(kv.revision()) != Some(kv.revision()) {
            assert_eq!(watch.readings, read_all(&kv, |_| true), "the events of m{at} do not describe its keys");
        }
    }
}

impl Watch {
    fn update(&mut self, scene: Scene<'_>, name: Name, keys: &Keys, conditions: &Conditions) {
        let Scene { now, at, node } = scene;
        let (scope, key) = (name.0, &name.1[..]);
        let log = keys.log(scope, key).unwrap_or_else(|| panic!("m{at} shows {name:?}, which nobody has written"));
        let reading = Reading::read(&node.kv(), scope, key);
        assert!(reading.is_within(&log.union), "m{at} shows {reading:?}, which nobody has written to {name:?}");

        let previous = self.readings.remove(&name).unwrap_or_default();
        if !log.has_ttl() && !conditions.has_lost_disk && conditions.full.is_empty() {
            let returned = reading.values.intersection(&self.replaced).next();
            assert!(returned.is_none(), "m{at} shows {returned:?} in {name:?} again");
            self.replaced.extend(previous.values.difference(&reading.values).filter(|value| value.len > 0));
        }

        let Some(stored) = node.kv().key(scope, key) else { return };
        check_run(scene, &stored, conditions);
        keys.check_ttl(scene, &stored, conditions);
        if let Some(deadline) = log.deadline().filter(|_| !conditions.has_skew) {
            let is_extended = stored.expires_in().is_none_or(|ttl| conditions.last_expiry(deadline) < now + ttl);
            assert!(!is_extended, "m{at} has extended the TTL of {stored:?}");
        }
        if reading != Reading::default() {
            self.readings.insert(name, reading);
        }
    }
}

/// Checks that a key is not an ephemeral key of an earlier generation than the one that the member lists.
fn check_run(Scene { at, node, .. }: Scene<'_>, stored: &StoredKey<'_>, conditions: &Conditions) {
    let (Scope::Own(owner), true) = (stored.scope(), stored.ends_with_run()) else { return };
    let listed = node.members().get(owner).map(|row| row.generation);
    let written = stored.versions().iter().map(|version| version.generation()).max();
    let is_current = listed <= written || conditions.has_renewal_without_room;
    assert!(is_current, "m{at} shows {stored:?} with the generation {listed:?}");
}

fn read_all(kv: &Kv<'_>, filter: impl Fn(&StoredKey<'_>) -> bool) -> BTreeMap<Name, Reading> {
    let read = |it: StoredKey<'_>| ((it.scope(), it.key().to_vec()), Reading::read(kv, it.scope(), it.key()));
    application_keys(kv).filter(filter).map(read).filter(|(_, reading)| *reading != Reading::default()).collect()
}

/// Checks that a node which has restarted from an up-to-date disk has the same permanent keys, and no longer TTL.
pub(in crate::cluster) fn check_restored(former: &Node<u64>, restored: &Node<u64>, has_skew: bool) {
    let is_permanent = |stored: &StoredKey<'_>| stored.expires_in().is_none();
    assert_eq!(read_all(&restored.kv(), is_permanent), read_all(&former.kv(), is_permanent), "the restored keys");

    for stored in application_keys(&restored.kv()).filter(|stored| !stored.ends_with_run() && !has_skew) {
        let before = former.kv().expires_in(stored.scope(), stored.key());
        let after = stored.expires_in();
        // The disk has TTLs in milliseconds.
        let is_extended = after.map(|ttl| ttl.as_millis()) > before.map(|ttl| ttl.as_millis() + 1);
        assert!(!is_extended, "a restart has extended the TTL of {stored:?} from {before:?}");
    }
}

/// Checks that such a restart has shortened no TTL. The former node must have run the maintenance that is due.
pub(in crate::cluster) fn check_restored_ttls(former: &Node<u64>, restored: &Node<u64>) {
    for stored in application_keys(&former.kv()).filter(|stored| !stored.ends_with_run()) {
        let Some(before) = stored.expires_in() else { continue };
        let after = restored.kv().expires_in(stored.scope(), stored.key()).unwrap_or_default();
        assert!(before <= after + MAX_ROUNDING, "a restart has shortened the TTL of {stored:?} to {after:?}");
    }
}
