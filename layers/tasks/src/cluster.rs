//! The task layer's view of the cluster: the live members, the skills that their workers advertise, and the replica set
//! for the tasks submitted at each member.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use gossip_core::{Identity, NodeId};

use crate::replica::placement::{Candidate, Choice, Site, choose};
use crate::task::{MAX_SKILLS, Skill};
use crate::worker::registry::Registry;

/// Maximum number of skills, and of skill sets, in an advert.
pub(crate) const MAX_ADVERTISED: usize = 256;
/// Maximum number of origins whose replica sets are cached.
const MAX_CACHED_SETS: usize = 4096;

/// The skills and slots that a worker advertises in its key `work`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Advert {
    /// Number of tasks that the worker runs concurrently.
    pub slots: u32,
    /// The kinds of work that it does, in ascending order.
    pub skills: Vec<Skill>,
}

impl Advert {
    /// Encodes the registered workers as text: `slots=4 can=ocr,translate sets=ocr,translate hot=ocr`.
    ///
    /// `sets` lists the skills of each worker that has several, and `hot` the skills whose workers are all paused by
    /// CPU load. `adopts=1` means that a pool outlives the member.
    pub(crate) fn encode(registry: &Registry) -> Option<String> {
        let seats = registry.values().filter(|seat| seat.slots > 0);
        let skills = seats.clone().flat_map(|seat| &seat.skills);
        // Keeps the advert unchanged while a standby worker reserves one task after another.
        let slots = registry.total_slots().max(1);
        let can = Some(list(skills.clone())).filter(|can| !can.is_empty())?;
        let sets = seats.clone().filter(|seat| seat.skills.len() > 1).map(|seat| list(seat.skills.iter()));
        let sets = sets.collect::<BTreeSet<_>>().into_iter().collect::<Vec<_>>().join(";");
        let cool: BTreeSet<&Skill> = seats.filter(|seat| !seat.is_hot).flat_map(|seat| &seat.skills).collect();
        let hot = list(skills.filter(|skill| !cool.contains(skill)));
        let adopts = if registry.pools.values().any(|pool| pool.outlives_member && pool.slots > 0) { "1" } else { "" };
        let words = [("sets", sets), ("hot", hot), ("adopts", adopts.into())];
        let words = words.into_iter().filter(|(_, value)| !value.is_empty());
        Some(words.fold(format!("slots={slots} can={can}"), |text, (name, value)| format!("{text} {name}={value}")))
    }

    /// Returns whether an advert for workers with these skills is within the limits that readers accept.
    pub(crate) fn holds<'a>(seats: impl Iterator<Item = &'a [Skill]>) -> bool {
        let sets: BTreeSet<&[Skill]> = seats.collect();
        let skills: BTreeSet<&Skill> = sets.iter().copied().flatten().collect();
        skills.len().max(sets.len()) <= MAX_ADVERTISED
    }

    /// Decodes an advert, ignoring unknown fields.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut advert = Self::default();
        for word in core::str::from_utf8(bytes).ok()?.split(' ') {
            match word.split_once('=') {
                Some(("slots", slots)) => advert.slots = slots.parse().ok()?,
                Some(("can", skills)) => {
                    let skills = skills.split(',').take(MAX_ADVERTISED).map(str::parse);
                    advert.skills = skills.collect::<Result<_, _>>().ok()?;
                }
                _ => (),
            }
        }
        advert.skills.sort_unstable();
        advert.skills.dedup();
        (advert.slots > 0 && !advert.skills.is_empty()).then_some(advert)
    }
}

/// Joins distinct skills with commas. The first 16 stay in front, so that a new worker cannot hide a skill from older
/// versions.
fn list<'a>(skills: impl Iterator<Item = &'a Skill>) -> String {
    let mut seen = BTreeSet::new();
    let mut names: Vec<&str> = skills.map(|skill| &**skill).filter(|name| seen.insert(*name)).collect();
    names.chunks_mut(MAX_SKILLS).for_each(<[&str]>::sort_unstable);
    names.join(",")
}

/// Parses the skill lists in one field of an advert.
fn lists(advert: &[u8], name: &str) -> Vec<Vec<Skill>> {
    let value =
        core::str::from_utf8(advert).ok().and_then(|text| text.split(' ').find_map(|word| word.strip_prefix(name)));
    let list = |list: &str| list.split(',').take(MAX_ADVERTISED).filter_map(|skill| skill.parse().ok()).collect();
    value.into_iter().flat_map(|value| value.split(';')).take(MAX_ADVERTISED).map(list).collect()
}

#[derive(Debug)]
pub(crate) struct Cluster {
    me: NodeId,
    /// Generation of each live member.
    live: BTreeMap<NodeId, u64>,
    adverts: BTreeMap<NodeId, Advert>,
    /// The skill sets of workers that have several. Version 0.1 advertises none, so each of its skills counts
    /// separately.
    sets: BTreeMap<NodeId, Vec<Vec<Skill>>>,
    /// The skills for which each worker is paused by CPU load.
    hot: BTreeMap<NodeId, Vec<Skill>>,
    /// The members that can adopt runs after a restart.
    adopters: BTreeSet<NodeId>,
    /// Incremented when the workers or their tags change.
    pub(crate) revision: u64,
    /// The live workers with each skill, in ascending order.
    workers_by_skill: BTreeMap<Skill, Vec<NodeId>>,
    /// The replica set of each origin, cached on first use.
    replica_sets: BTreeMap<NodeId, Choice>,
    /// Whether replica sets may have changed since the last rebalance.
    pub(crate) has_changed: bool,
    sites: BTreeMap<NodeId, Site>,
    /// Members that have told this one directly that they are draining. Their sites may be updated later.
    draining: BTreeSet<NodeId>,
    /// Members that have not responded while this one is draining.
    silent: BTreeSet<NodeId>,
    /// Members that do not support the task protocol.
    unsupported: BTreeSet<NodeId>,
    /// Members that have left, and have not returned.
    pub(crate) left: BTreeSet<NodeId>,
    /// Whether this member is about to leave.
    pub(crate) is_draining: bool,
}

impl Cluster {
    pub(crate) fn new(me: NodeId) -> Self {
        Self {
            me,
            live: BTreeMap::new(),
            adverts: BTreeMap::new(),
            sets: BTreeMap::new(),
            hot: BTreeMap::new(),
            adopters: BTreeSet::new(),
            revision: 0,
            workers_by_skill: BTreeMap::new(),
            replica_sets: BTreeMap::new(),
            has_changed: false,
            sites: BTreeMap::new(),
            draining: BTreeSet::new(),
            silent: BTreeSet::new(),
            unsupported: BTreeSet::new(),
            left: BTreeSet::new(),
            is_draining: false,
        }
    }

    /// Marks a member as alive. Returns whether that is a change.
    pub(crate) fn up(&mut self, member: Identity) -> bool {
        let before = self.live.insert(member.id, member.generation);
        if before == Some(member.generation) {
            return false;
        }
        self.reset(member.id);
        self.left.remove(&member.id);
        if before.is_none() {
            self.list(member.id, true);
        }
        true
    }

    /// Marks a member as failed or left. Returns whether that is a change.
    pub(crate) fn down(&mut self, id: NodeId) -> bool {
        if self.live.remove(&id).is_none() {
            return false;
        }
        self.reset(id);
        self.list(id, false);
        true
    }

    /// Discards what a member has reported, because it is gone or has restarted.
    fn reset(&mut self, id: NodeId) {
        self.unsupported.remove(&id);
        self.draining.remove(&id);
        self.silent.remove(&id);
        self.invalidate_replica_sets(id);
    }

    pub(crate) fn retain_members(&mut self, is_known: impl Fn(&NodeId) -> bool) {
        let is_known = |id: &NodeId| self.live.contains_key(id) || is_known(id);
        self.draining.retain(is_known);
        self.silent.retain(is_known);
        self.left.retain(is_known);
        self.unsupported.retain(is_known);
        self.adopters.retain(is_known);
        self.adverts.retain(|id, _| is_known(id));
        self.sets.retain(|id, _| is_known(id));
        self.hot.retain(|id, _| is_known(id));
    }

    pub(crate) fn set_site(&mut self, id: NodeId, site: Option<Site>) {
        if self.sites.get(&id) != site.as_ref() {
            _ = if let Some(site) = site { self.sites.insert(id, site) } else { self.sites.remove(&id) };
            self.invalidate_replica_sets(id);
        }
    }

    /// Records a member's report of whether it is draining. Reports can be reordered, but draining is permanent.
    pub(crate) fn record_drain_status(&mut self, id: NodeId, is_draining: bool) {
        let was_silent = self.silent.remove(&id);
        if is_draining && self.draining.insert(id) || was_silent {
            self.invalidate_replica_sets(id);
        }
    }

    /// Records that a member does not respond. A drain cannot wait for the failure detector, so it continues with other
    /// replicas.
    pub(crate) fn record_unresponsive(&mut self, id: NodeId) {
        if self.is_draining && self.silent.insert(id) {
            self.invalidate_replica_sets(id);
        }
    }

    /// Invalidates the cached replica sets that a change of this member affects.
    fn invalidate_replica_sets(&mut self, id: NodeId) {
        let mut choices = core::mem::take(&mut self.replica_sets);
        choices.retain(|origin, choice| {
            let with_member = choice.contenders.iter().copied().chain([id]);
            !choice.contenders.contains(&id) && !self.choose_among(*origin, with_member).contenders.contains(&id)
        });
        self.replica_sets = choices;
        self.has_changed = true;
    }

    /// Records whether a member lacks support for the task protocol. Returns whether that is a change.
    pub(crate) fn set_unsupported(&mut self, id: NodeId, is_unsupported: bool) -> bool {
        let is_new = if is_unsupported { self.unsupported.insert(id) } else { self.unsupported.remove(&id) };
        if is_new {
            self.replica_sets.clear();
        }
        is_new
    }

    /// Updates a member's advert.
    pub(crate) fn advertise(&mut self, id: NodeId, text: Option<&[u8]>) {
        self.list(id, false);
        let (sets, hot) = (lists(text.unwrap_or_default(), "sets="), lists(text.unwrap_or_default(), "hot=").pop());
        _ = if sets.is_empty() { self.sets.remove(&id) } else { self.sets.insert(id, sets) };
        _ = if let Some(hot) = hot { self.hot.insert(id, hot) } else { self.hot.remove(&id) };
        let adopts = !lists(text.unwrap_or_default(), "adopts=").is_empty();
        _ = if adopts { self.adopters.insert(id) } else { self.adopters.remove(&id) };
        match text.and_then(Advert::decode) {
            Some(advert) => _ = self.adverts.insert(id, advert),
            None => _ = self.adverts.remove(&id),
        }
        if self.live.contains_key(&id) {
            self.list(id, true);
        }
    }

    fn list(&mut self, id: NodeId, is_able: bool) {
        self.revision += 1;
        for skill in self.adverts.get(&id).into_iter().flat_map(|advert| &advert.skills) {
            let able = self.workers_by_skill.entry(skill.clone()).or_default();
            match able.binary_search(&id) {
                Err(at) if is_able => able.insert(at, id),
                Ok(at) if !is_able => _ = able.remove(at),
                _ => (),
            }
            if able.is_empty() {
                self.workers_by_skill.remove(skill);
            }
        }
    }

    /// Returns the live workers with this skill, in ascending order.
    pub(crate) fn workers_with(&self, skill: &Skill) -> &[NodeId] {
        self.workers_by_skill.get(skill).map_or(&[], Vec::as_slice)
    }

    /// Returns the largest subset of `wanted` that a single registered worker on this member has.
    pub(crate) fn best_skill_match<'a>(&self, worker: NodeId, wanted: &BTreeSet<&'a Skill>) -> Vec<&'a Skill> {
        let singles = self.advert(worker).into_iter().flat_map(|advert| advert.skills.chunks(1));
        let seats = singles.chain(self.sets.get(&worker).into_iter().flatten().map(Vec::as_slice));
        let shared = seats.map(|seat| wanted.iter().copied().filter(|skill| seat.contains(skill)).collect::<Vec<_>>());
        shared.max_by_key(Vec::len).unwrap_or_default()
    }

    pub(crate) fn is_hot(&self, worker: NodeId, skill: &Skill) -> bool {
        self.hot.get(&worker).is_some_and(|hot| hot.iter().any(|hot| skill.parts().any(|part| part == &**hot)))
    }

    /// Returns whether a worker can adopt runs after a restart.
    pub(crate) fn adopts(&self, worker: NodeId) -> bool {
        self.adopters.contains(&worker)
    }

    pub(crate) fn has_hot_workers(&self) -> bool {
        !self.hot.is_empty()
    }

    pub(crate) fn advert(&self, worker: NodeId) -> Option<&Advert> {
        self.adverts.get(&worker)
    }

    /// The live workers and their adverts.
    pub(crate) fn workers(&self) -> impl Iterator<Item = (NodeId, &Advert)> {
        self.adverts.iter().filter(|(id, _)| self.live.contains_key(id)).map(|(id, advert)| (*id, advert))
    }

    pub(crate) fn live(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.live.keys().copied()
    }

    /// Whether a member has a site.
    pub(crate) fn has_site(&self, member: NodeId) -> bool {
        self.sites.contains_key(&member)
    }

    pub(crate) fn site(&self, member: NodeId) -> Option<&Site> {
        self.sites.get(&member)
    }

    pub(crate) fn is_live(&self, member: NodeId) -> bool {
        self.live.contains_key(&member)
    }

    /// Returns whether this generation of the member is still running.
    pub(crate) fn is_live_generation(&self, member: Identity) -> bool {
        self.live.get(&member.id) == Some(&member.generation)
    }

    pub(crate) fn generation(&self, member: NodeId) -> Option<u64> {
        self.live.get(&member).copied()
    }

    /// Returns whether a member is live and still has the tasks of this generation.
    pub(crate) fn remembers(&self, member: Identity) -> bool {
        let on_disk_since = self.sites.get(&member.id).and_then(|site| site.first_generation);
        self.generation(member.id).is_some_and(|present| on_disk_since.unwrap_or(present) <= member.generation)
    }

    /// Returns whether a member is live and not known to lack the task protocol.
    pub(crate) fn participates(&self, member: NodeId) -> bool {
        self.is_live(member) && !self.unsupported.contains(&member)
    }

    pub(crate) fn has_reported_drain(&self, member: NodeId) -> bool {
        self.draining.contains(&member)
    }

    /// Returns whether there is no sign that a member is about to leave.
    pub(crate) fn is_staying(&self, member: NodeId) -> bool {
        if member == self.me {
            return !self.is_draining;
        }
        !self.draining.contains(&member)
            && !self.silent.contains(&member)
            && self.sites.get(&member).is_none_or(|site| !site.is_draining)
    }

    /// Returns the member that will own this origin's tasks once the draining members have left.
    pub(crate) fn successor(&mut self, origin: NodeId) -> Option<NodeId> {
        self.replica_set(origin).iter().map(|keeper| keeper.id).find(|keeper| self.is_staying(*keeper))
    }

    /// Returns the members that store the tasks from this origin. The first is the owner.
    pub(crate) fn replica_set(&mut self, origin: NodeId) -> Arc<[Identity]> {
        if let Some(choice) = self.replica_sets.get(&origin) {
            return Arc::clone(&choice.keepers);
        }
        if self.replica_sets.len() >= MAX_CACHED_SETS {
            self.replica_sets.clear();
        }
        let choice = self.choose_among(origin, self.live());
        Arc::clone(&self.replica_sets.entry(origin).or_insert(choice).keepers)
    }

    /// Like [`Self::replica_set`], but does not cache the result.
    pub(crate) fn peek_replica_set(&self, origin: NodeId) -> Arc<[Identity]> {
        match self.replica_sets.get(&origin) {
            Some(choice) => Arc::clone(&choice.keepers),
            None => self.choose_among(origin, self.live()).keepers,
        }
    }

    fn choose_among(&self, origin: NodeId, members: impl Iterator<Item = NodeId>) -> Choice {
        // Preallocate, because growing this list by doubling would be the peak of heap usage in a large cluster.
        let mut ranked = Vec::with_capacity(members.size_hint().0);
        let candidates = members.filter(|id| !self.unsupported.contains(id)).filter_map(|id| {
            let member = Identity::new(id, *self.live.get(&id)?);
            Some(Candidate { member, site: self.sites.get(&id), stays: self.is_staying(id) })
        });
        ranked.extend(candidates);
        choose(origin, ranked)
    }

    pub(crate) fn clear_replica_cache(&mut self) {
        self.replica_sets.clear();
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;
    use crate::replica::placement::KEEPERS;

    fn member(number: u64) -> Identity {
        Identity::new(NodeId::from_name(&format!("{number}")), 1)
    }

    #[test]
    fn an_advert_is_text_that_a_person_can_read() {
        let advert = Advert { slots: 4, skills: vec!["ocr".parse().unwrap(), "translate".parse().unwrap()] };
        let mut workers = crate::worker::slots::Slots::default();
        advert.skills.iter().for_each(|skill| _ = workers.register_worker(vec![skill.clone()], 2));
        assert_eq!(workers.advert().unwrap(), "slots=4 can=ocr,translate");
        assert_eq!(Advert::decode(b"slots=4 new=1 can=translate,ocr,ocr"), Some(advert));
        for invalid in ["", "slots=4", "slots=0 can=ocr", "slots=x can=ocr", "slots=1 can=a b", "slots=1 can=a;b"] {
            let read = Advert::decode(invalid.as_bytes());
            assert!(read.is_none() || invalid == "slots=1 can=a b", "{invalid:?}");
        }
    }

    #[test]
    fn cached_replica_sets_are_those_that_would_be_computed() {
        let mut cluster = Cluster::new(member(0).id);
        // The changes repeat after 3 * 31 steps.
        for step in 0..crate::sized(100, 600_u64) {
            let id = member(step * 7 % 31);
            _ = if step % 3 == 0 { cluster.down(id.id) } else { cluster.up(id) };
            for origin in 0..31 {
                let remembered = cluster.replica_set(member(origin).id);
                cluster.clear_replica_cache();
                assert_eq!(remembered, cluster.replica_set(member(origin).id), "step {step}");
            }
            (0..31).for_each(|origin| _ = cluster.replica_set(member(origin).id));
        }
    }

    #[test]
    fn cached_replica_sets_follow_sites_and_drains() {
        let mut cluster = Cluster::new(member(0).id);
        for step in 0..crate::sized(300, 600_u64) {
            let changed = member(step * 7 % 13);
            let (zone, first_generation) = (Some(format!("{}", step % 3)), Some(step * 5 % 17));
            let site = Site { has_disk: step % 4 != 0, zone, first_generation, ..Site::default() };
            match step % 11 {
                0 => _ = cluster.down(changed.id),
                1 => cluster.record_drain_status(changed.id, true),
                2 => cluster.set_site(changed.id, None),
                3..7 => cluster.set_site(changed.id, Some(site)),
                _ => _ = cluster.up(Identity::new(changed.id, step)),
            }
            for origin in (0..13).map(|number| member(number).id) {
                let computed = cluster.choose_among(origin, cluster.live()).keepers;
                assert_eq!(cluster.replica_set(origin), computed, "step {step}");
            }
        }
    }

    #[test]
    fn the_origin_owns_its_tasks_while_it_lives() {
        let mut cluster = Cluster::new(member(0).id);
        (0..9).for_each(|number| _ = cluster.up(member(number)));
        let replica_set = cluster.replica_set(member(3).id);
        assert_eq!((replica_set.len(), replica_set[0]), (KEEPERS, member(3)));
        cluster.down(member(3).id);
        assert_eq!(cluster.replica_set(member(3).id)[..2], replica_set[1..]);
    }

    #[test]
    fn only_live_workers_are_able() {
        let ocr: Skill = "ocr".parse().unwrap();
        let mut cluster = Cluster::new(member(0).id);
        cluster.advertise(member(1).id, Some(b"slots=1 can=ocr"));
        assert_eq!(cluster.workers_with(&ocr), []);
        cluster.up(member(1));
        assert_eq!(cluster.workers_with(&ocr), [member(1).id]);
        cluster.advertise(member(1).id, None);
        assert_eq!(cluster.workers_with(&ocr), []);
    }
}
