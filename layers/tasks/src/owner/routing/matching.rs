//! Matches a task's requirements (*needs*) to workers, and places the task in the corresponding queues.
//!
//! Tasks with equal needs form a group, which is matched as a whole. A task is offered to a worker under the subset of
//! its skills that the worker has, so a task with several skills may wait in several queues.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::hash::Hasher as _;
use core::time::Duration;

use gossip_core::{Instant, NodeId};
use siphasher::sip::SipHasher13;

use super::backlogs::{BacklogId, Backlogs};
use super::needs::{FILTER, KEY, Needs};
use super::tags::Tags;
use crate::owner::Hold;
use crate::owner::queue::{SortKey, sort_key};
use crate::replica::drain::is_bound_by_permit;
use crate::task::{Record, Skill, TaskId};
use crate::tasks::Tasks;

/// Head start of the workers with more of a task's skills. It is shorter than a round of offers.
const HEAD_START: Duration = Duration::from_millis(350);

/// Returns a member's rank for a routing key. The highest-ranked member gets the key's tasks (rendezvous hashing;
/// Thaler and Ravishankar 1998).
pub fn rank_for_key(key: &[u8], member: NodeId) -> u64 {
    let mut hasher = SipHasher13::new();
    hasher.write(member.as_bytes());
    hasher.write(key);
    hasher.finish()
}

/// The workers that may take a task with needs from one queue.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Audience {
    /// The workers, in ascending order.
    pub(crate) workers: Arc<[NodeId]>,
    /// The workers of all queues that the task waits in.
    pub(super) capable_workers: Arc<[NodeId]>,
    /// Time for which the task waits for better workers.
    pub(super) delay: Duration,
}

/// Queues, and the workers for each of them. The best match comes first.
type Matches = Arc<[(Skill, Audience)]>;
/// The first skill of a task, and its needs without the key.
type GroupId = (Skill, Arc<[u8]>);

#[derive(Debug)]
struct Group {
    /// `None` if the needs cannot be decoded, in which case no worker meets them.
    needs: Option<Needs>,
    matches: Matches,
    tasks: BTreeSet<TaskId>,
}

#[derive(Debug, Default)]
pub(crate) struct Routing {
    tags: BTreeMap<NodeId, Tags>,
    groups: BTreeMap<GroupId, Group>,
    /// The waiting tasks that have needs, with their queue positions.
    queued: BTreeMap<TaskId, (GroupId, SortKey, Matches)>,
    pub(super) backlogs: Backlogs,
    /// The revisions of the workers and of the scores with which the groups were matched.
    matched: (u64, u64),
    /// Number of starts since an avoided worker had a trial, and the time of the last start.
    pub(super) starts_since_trial: u32,
    pub(super) last_start_at: Instant,
}

impl Tasks {
    /// Sets a member's tags, which [`Needs::tags`] matches against. Waiting tasks are rematched with the next round of
    /// offers.
    pub fn set_tags(&mut self, member: NodeId, tags: BTreeMap<String, String>) {
        self.cluster.revision += 1;
        if tags.is_empty() {
            self.owner.routing.tags.remove(&member);
        } else {
            self.owner.routing.tags.insert(member, Tags::new(tags));
        }
    }

    /// Adds a tag to those of [`Tasks::set_tags`]. If the member has the key already, both values match.
    pub fn add_tag(&mut self, member: NodeId, key: &str, value: &str) {
        self.cluster.revision += 1;
        self.owner.routing.tags.entry(member).or_default().add(key, value);
    }

    /// Returns the live workers that are eligible for a task. With a routing key, returns the best matches in order of
    /// preference for that key.
    pub fn workers_for(&mut self, now: Instant, skill: &Skill, needs: &Needs) -> Vec<NodeId> {
        self.trust.refresh(now);
        let matches = self.find_matches(now, skill, needs);
        let Some(key) = &needs.key else {
            return matches.first().map_or(Vec::new(), |(_, it)| it.capable_workers.to_vec());
        };
        let mut workers: Vec<NodeId> = best(&matches).map(|(_, worker)| worker).collect();
        workers.sort_by_cached_key(|worker| Reverse(rank_for_key(key.as_bytes(), *worker)));
        workers
    }

    /// Returns the live workers that are eligible for a task stored on this member.
    pub fn candidates(&self, id: TaskId) -> Arc<[NodeId]> {
        let Some(record) = self.store.get(id) else { return Arc::default() };
        let matches = match (self.owner.routing.queued.get(&id), record.extras.needs()) {
            (Some((.., matches)), _) => Arc::clone(matches),
            (None, Some(needs)) => narrow(&self.find_matches(self.now, &record.task.skill, &needs), record),
            (None, None) => return self.cluster.workers_with(&record.task.skill).into(),
        };
        matches.first().map(|(_, audience)| Arc::clone(&audience.capable_workers)).unwrap_or_default()
    }

    /// Returns the number of tasks on this member that are waiting for a worker.
    pub fn waiting(&self) -> usize {
        self.owner.queues.values().map(|queue| queue.count_without_audience()).sum::<usize>()
            + self.owner.routing.queued.len()
    }

    /// Whether the backlogs agree with the queues and the records. It visits all queued tasks.
    pub(crate) fn backlogs_agree(&self) -> bool {
        let queues = self.owner.queues.iter();
        let without_needs =
            queues.flat_map(|(skill, it)| it.tasks_without_audience().map(|id| (id, (skill.clone(), None))));
        let queued = self.owner.routing.queued.iter();
        let with_needs = queued.map(|(id, (group_id, _, matches))| (*id, backlog_id(group_id, matches)));

        let mut built = Backlogs::default();
        for (id, backlog_id) in without_needs.chain(with_needs) {
            let Some(record) = self.store.get(id).filter(|_| self.store.owns(id.origin)) else { return false };
            built.insert(backlog_id, record.since);
        }
        built == self.owner.routing.backlogs
    }

    /// Adds a task to its queues. A draining member only queues tasks that a permit binds to it, and leaves the others
    /// to the next owner.
    pub(crate) fn enqueue(&mut self, id: TaskId) {
        self.dequeue(id);
        if !self.store.owns(id.origin) {
            // The takeover will queue it.
            return;
        }
        if !self.may_start(id) {
            return self.hold(id, Hold::Start);
        }
        let Some(record) = self.store.get(id).filter(|it| !self.replica.has_closed_queues() || is_bound_by_permit(it))
        else {
            return;
        };
        let skill = record.task.skill.clone();
        let filter = record.extras.get(FILTER);
        if filter.is_none() && record.extras.get(KEY).is_none() {
            self.owner.routing.backlogs.insert((skill.clone(), None), record.since);
            return self.push(id, skill, None);
        }
        let group_id: GroupId = (skill, filter.unwrap_or_default().into());
        let sort_key = sort_key(id, record);
        self.update_eligible_workers();
        let mut group = self.owner.routing.groups.remove(&group_id).unwrap_or_else(|| {
            let needs = Needs::decode(&group_id.1);
            Group { matches: self.match_group(&group_id.0, needs.as_ref()), needs, tasks: BTreeSet::new() }
        });
        group.tasks.insert(id);
        self.enqueue_matches(id, group_id.clone(), sort_key, &group.matches);
        self.owner.routing.groups.insert(group_id, group);
    }

    /// Takes a task out of its queues.
    pub(crate) fn dequeue(&mut self, id: TaskId) {
        self.cancel_retry(id);
        if let Some((group_id, _)) = self.dequeue_matches(id) {
            if self
                .owner
                .routing
                .groups
                .get_mut(&group_id)
                .is_some_and(|group| group.tasks.remove(&id) && group.tasks.is_empty())
            {
                self.owner.routing.groups.remove(&group_id);
            }
        } else if let Some((skill, sort_key)) = self.store.get(id).map(|it| (it.task.skill.clone(), sort_key(id, it)))
            && let Some(since) = self.remove_from_queue(sort_key, skill.clone(), None)
        {
            self.owner.routing.backlogs.remove((skill, None), since);
        }
    }

    /// Requeues the waiting tasks whose eligible workers have changed.
    pub(crate) fn update_eligible_workers(&mut self) {
        if !self.owner.queues.is_empty() {
            self.trust.refresh(self.now);
        }
        let revisions = (self.cluster.revision, self.trust.revision());
        let before = core::mem::replace(&mut self.owner.routing.matched, revisions);
        if before == revisions {
            return;
        }
        let mut groups = core::mem::take(&mut self.owner.routing.groups);
        for ((skill, _), group) in &mut groups {
            if before.0 == revisions.0 && group.needs.as_ref().is_none_or(|needs| needs.min_trust == 0.0) {
                continue;
            }
            let matches = self.match_group(skill, group.needs.as_ref());
            if matches != group.matches {
                for id in &group.tasks {
                    self.dequeue_matches(*id)
                        .into_iter()
                        .for_each(|(group_id, sort_key)| self.enqueue_matches(*id, group_id, sort_key, &matches));
                }
                group.matches = matches;
            }
        }
        self.owner.routing.groups = groups;
    }

    /// Matches a group. Without a match, its tasks are queued under their first skill with an empty audience, so that
    /// offer rounds continue.
    fn match_group(&mut self, skill: &Skill, needs: Option<&Needs>) -> Matches {
        self.trust.refresh(self.now);
        let matches = needs.map(|needs| self.find_matches(self.now, skill, needs)).filter(|found| !found.is_empty());
        matches.unwrap_or_else(|| [(skill.clone(), Audience::default())].into())
    }

    fn find_matches(&self, now: Instant, skill: &Skill, needs: &Needs) -> Matches {
        let wanted: BTreeSet<&Skill> = needs.skills.iter().chain([skill]).collect();
        let mut found: BTreeMap<(Reverse<usize>, Skill), Vec<NodeId>> = BTreeMap::new();
        let mut capable_workers = Vec::new();
        for (worker, _) in self.cluster.workers() {
            let tags = self.owner.routing.tags.get(&worker);
            let has = |(key, value): (&String, &String)| tags.is_some_and(|tags| tags.has(key, value));
            let skills = self.cluster.best_skill_match(worker, &wanted);
            let is_enough =
                skills.len() == wanted.len() || skills.len() * 100 > wanted.len() * usize::from(needs.share);
            let is_trusted = || needs.min_trust == 0.0 || self.trust.cached_score(now, worker).value >= needs.min_trust;
            if is_enough && needs.tags.iter().all(has) && is_trusted() {
                found.entry((Reverse(skills.len()), Skill::all_of(&skills))).or_default().push(worker);
                capable_workers.push(worker);
            }
        }
        let (capable_workers, counts): (Arc<[NodeId]>, BTreeSet<_>) =
            (capable_workers.into(), found.keys().map(|(count, _)| *count).collect());
        let audience = |((count, skill), workers): ((_, Skill), Vec<NodeId>)| {
            let delay = HEAD_START * counts.range(..count).count() as u32;
            (skill, Audience { workers: workers.into(), capable_workers: Arc::clone(&capable_workers), delay })
        };
        found.into_iter().map(audience).collect()
    }

    fn enqueue_matches(&mut self, id: TaskId, group_id: GroupId, sort_key: SortKey, matches: &Matches) {
        let Some(record) = self.store.get(id) else { return };
        let matches = narrow(matches, record);
        self.owner.routing.backlogs.insert(backlog_id(&group_id, &matches), record.since);
        matches.iter().for_each(|(skill, audience)| self.push(id, skill.clone(), Some(audience.clone())));
        self.owner.routing.queued.insert(id, (group_id, sort_key, matches));
    }

    fn dequeue_matches(&mut self, id: TaskId) -> Option<(GroupId, SortKey)> {
        let (group_id, sort_key, matches) = self.owner.routing.queued.remove(&id)?;
        let mut since = None;
        for (skill, audience) in matches.iter() {
            since = self.remove_from_queue(sort_key, skill.clone(), Some(audience.clone())).or(since);
        }
        if let Some(since) = since {
            self.owner.routing.backlogs.remove(backlog_id(&group_id, &matches), since);
        }
        Some((group_id, sort_key))
    }

    fn push(&mut self, id: TaskId, skill: Skill, audience: Option<Audience>) {
        let Some(record) = self.store.get(id) else { return };
        let is_for_me = audience.as_ref().is_none_or(|audience| audience.workers.contains(&self.me.id));
        self.owner.queues.entry(skill.clone()).or_default().push(id, record, audience);
        if is_for_me {
            self.send_offer(self.me.id, &skill);
        }
        self.owner.skills_needing_offers.insert(skill);
    }

    /// Returns when the task began to wait, if it was in the queue.
    fn remove_from_queue(&mut self, sort_key: SortKey, skill: Skill, audience: Option<Audience>) -> Option<Instant> {
        let queue = self.owner.queues.get_mut(&skill)?;
        let since = queue.remove(sort_key, audience);
        let (Reverse(priority), ..) = sort_key;
        if queue.is_empty() || priority > 0 {
            self.owner.skills_needing_offers.insert(skill);
        }
        since
    }
}

fn backlog_id((skill, _): &GroupId, matches: &Matches) -> BacklogId {
    let workers = matches.first().map(|(_, audience)| Arc::clone(&audience.capable_workers));
    (skill.clone(), Some(workers.unwrap_or_default()))
}

/// The workers with the most skills.
fn best(matches: &Matches) -> impl Iterator<Item = (&Skill, NodeId)> {
    let best = matches.iter().filter(|(_, audience)| audience.delay.is_zero());
    best.flat_map(|(skill, audience)| audience.workers.iter().map(move |worker| (skill, *worker)))
}

/// Narrows a group's matches for one task: with a routing key, to the worker that ranks highest for it.
fn narrow(matches: &Matches, record: &Record) -> Matches {
    let owner =
        record.extras.get(KEY).and_then(|key| best(matches).max_by_key(|(_, worker)| rank_for_key(key, *worker)));
    let Some((skill, worker)) = owner else { return Arc::clone(matches) };
    let workers: Arc<[NodeId]> = [worker].into();
    [(skill.clone(), Audience { capable_workers: Arc::clone(&workers), workers, delay: Duration::ZERO })].into()
}
