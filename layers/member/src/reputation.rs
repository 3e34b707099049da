//! Shares worker reputation between members. Each member publishes its ratings (*opinions*) under its own key, and the
//! resulting scores also weight the choice of gossip peers.
//!
//! This module also passes members' tags and placement to the task layer.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_core::kv::{Scope, WriteOptions};
use gossip_core::reserved::key::OPINIONS;
use gossip_core::{Event, Instant, Node, NodeId, Peer};
use gossip_tasks::{Score, Site, Tasks};

use crate::placement::Placement;
use crate::profile::Profile;

/// TTL of the key. The remaining TTL gives the key's age without relying on synchronised clocks.
const OPINIONS_TTL: Duration = Duration::from_secs(24 * 3600);
/// Space reserved in a value for its signature.
const SIGNATURE_BYTES: usize = 128;
/// Delay before non-urgent observations are published, so that they are batched.
const BATCH_DELAY: Duration = Duration::from_secs(10);
/// Minimum interval between writes, multiplied by the number of members, so that a member's incoming traffic does not
/// grow with the cluster.
const WRITE_INTERVAL_PER_MEMBER: Duration = Duration::from_secs(10);
const URGENT_WRITE_INTERVAL_PER_MEMBER: Duration = Duration::from_millis(100);
/// Delay between a change in scores and the update of weights.
const WEIGHT_UPDATE_DELAY: Duration = Duration::from_secs(2);
/// Interval at which lowered weights are updated as scores decay.
const WEIGHT_UPDATE_INTERVAL: Duration = Duration::from_secs(60);
/// The node's default weight. A score below neutral lowers it in steps of a quarter, to a minimum of one quarter.
const FULL_WEIGHT: u16 = 100;

#[derive(Debug, Default)]
pub(crate) struct Reputation {
    /// When each other member was first seen. `joined` is the earliest of these times.
    first_seen: BTreeMap<NodeId, Instant>,
    joined: Option<Instant>,
    written: Option<Instant>,
    write_at: Option<Instant>,
    /// The lowered weights. `weights_revision` is the score revision that they reflect.
    weights: BTreeMap<NodeId, u16>,
    weights_revision: u64,
    update_weights_at: Option<Instant>,
}

impl Reputation {
    /// Loads all members, the opinions of former members, and this member's own opinions from before its restart.
    pub(crate) fn read_all<P: Peer>(&mut self, tasks: &mut Tasks, node: &Node<P>, now: Instant) {
        let ids: Vec<NodeId> =
            node.members().iter().map(|member| member.id).chain(self.first_seen.keys().copied()).collect();
        ids.into_iter().for_each(|id| self.read_member(tasks, node, now, id));

        // A member's keys outlive its entry in the member table.
        let first_owner = Scope::Own(NodeId::from_bytes([0; 16]));
        for held in node.kv().keys_after(None, b"", (first_owner, b"")).filter(|held| held.key() == OPINIONS) {
            match held.scope() {
                Scope::Own(id) if node.members().get(id).is_none() => self.read_opinions(tasks, node, now, id),
                _ => {}
            }
        }
    }

    /// Handles an event. Returns true if it concerns opinions, which are hidden from the application.
    pub(crate) fn handle_event<P: Peer>(
        &mut self,
        tasks: &mut Tasks,
        node: &Node<P>,
        now: Instant,
        event: &Event<P>,
    ) -> bool {
        match event {
            Event::Members(changes) => {
                changes.iter().for_each(|change| self.read_member(tasks, node, now, change.id));
                if self.first_seen.len() > 2 * node.members().len() {
                    self.first_seen.retain(|id, _| node.members().get(*id).is_some());
                }
            }
            Event::Kv(change) if &*change.key == OPINIONS => {
                let Scope::Own(id) = change.scope else { return false };
                self.read_opinions(tasks, node, now, id);
                return true;
            }
            Event::Lagged(_) => self.read_all(tasks, node, now),
            _ => {}
        }
        false
    }

    fn read_member<P: Peer>(&mut self, tasks: &mut Tasks, node: &Node<P>, now: Instant, id: NodeId) {
        let live = node.members().get(id).filter(|member| member.status.is_live());
        describe_member(tasks, node, id);
        if live.is_some() && id != node.identity().id {
            self.first_seen.entry(id).or_insert(now);
            self.joined.get_or_insert(now);
        }
        self.read_opinions(tasks, node, now, id);
    }

    fn read_opinions<P: Peer>(&self, tasks: &mut Tasks, node: &Node<P>, now: Instant, id: NodeId) {
        let held = node.kv().key(Scope::Own(id), OPINIONS);
        let found = held.and_then(|held| Some((held.entry()?.value, OPINIONS_TTL.saturating_sub(held.expires_in()?))));
        let Some((bytes, age)) = found else { return tasks.trust_mut().forget(id) };
        if id == node.identity().id {
            return tasks.trust_mut().restore(now, bytes, age);
        }

        // An author that this member never saw must have been a member when it wrote.
        let written = Instant::ZERO + now.since(Instant::ZERO).saturating_sub(age);
        let first_seen = self.first_seen.get(&id).copied().unwrap_or(written);
        tasks.trust_mut().hear(now, id, bytes, age, first_seen, self.joined.unwrap_or(now));
        if !node.members().get(id).is_some_and(|member| member.status.is_live()) {
            tasks.trust_mut().note_gone(now, id);
        }
    }

    /// Whether the scores have changed since [`Self::plan`].
    pub(crate) fn is_behind(&self, tasks: &Tasks) -> bool {
        self.weights_revision != tasks.trust().revision()
    }

    /// Sets the deadlines after a change of the scores.
    pub(crate) fn plan<P: Peer>(&mut self, tasks: &Tasks, node: &Node<P>, now: Instant) {
        if !self.is_behind(tasks) {
            return;
        }
        self.weights_revision = tasks.trust().revision();
        self.update_weights_at =
            Some(self.update_weights_at.map_or(now + WEIGHT_UPDATE_DELAY, |at| at.min(now + WEIGHT_UPDATE_DELAY)));
        self.write_at = tasks.trust().unpublished().map(|(since, is_urgent)| {
            let (delay, interval) = if is_urgent {
                (Duration::ZERO, URGENT_WRITE_INTERVAL_PER_MEMBER)
            } else {
                (BATCH_DELAY, WRITE_INTERVAL_PER_MEMBER)
            };
            let members = u32::try_from(node.members().len()).unwrap_or(u32::MAX);
            self.written.map_or(since, |at| at + interval * members).max(since + delay)
        });
    }

    pub(crate) fn handle_timeout<P: Peer>(&mut self, tasks: &mut Tasks, node: &mut Node<P>, now: Instant) {
        self.plan(tasks, node, now);
        if self.write_at.is_some_and(|at| at <= now) {
            self.write(tasks, node, now);
        }
        if self.update_weights_at.is_some_and(|at| at <= now) {
            self.update_weights(tasks, node, now);
        }
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.write_at.into_iter().chain(self.update_weights_at).min()
    }

    /// Publishes this member's opinions if it has new observations.
    pub(crate) fn write<P: Peer>(&mut self, tasks: &mut Tasks, node: &mut Node<P>, now: Instant) {
        self.write_at = None;
        if tasks.trust().unpublished().is_some() {
            let bytes = tasks.trust_mut().publish(now, node.config().kv.max_value.saturating_sub(SIGNATURE_BYTES));
            let options = WriteOptions { expires: Some(OPINIONS_TTL), ..WriteOptions::default() };
            let me = Scope::Own(node.identity().id);
            // A full store is reported separately, and the next write includes all observations again.
            _ = node.kv_mut(now).set_with(me, OPINIONS, &bytes, &options);
            self.written = Some(now);
        }
    }

    /// Lowers the weights of members with a low score. Other weights keep the values that the application set.
    fn update_weights<P: Peer>(&mut self, tasks: &mut Tasks, node: &mut Node<P>, now: Instant) {
        let before = std::mem::take(&mut self.weights);
        for id in self.first_seen.keys() {
            let quarters = (tasks.trust_mut().score(now, *id).value / Score::NEUTRAL * 4.0).round().clamp(1.0, 4.0);
            let weight = FULL_WEIGHT / 4 * quarters as u16;
            let is_known =
                weight == before.get(id).copied().unwrap_or(FULL_WEIGHT) || node.set_weight(*id, weight).is_ok();
            if is_known && weight < FULL_WEIGHT {
                self.weights.insert(*id, weight);
            }
        }
        self.weights_revision = tasks.trust().revision();
        self.update_weights_at = (!self.weights.is_empty()).then(|| now + WEIGHT_UPDATE_INTERVAL);
    }
}

/// Passes a member's tags and placement to the task layer.
fn describe_member<P: Peer>(tasks: &mut Tasks, node: &Node<P>, id: NodeId) {
    let Some(member) = node.members().get(id).filter(|member| member.status.is_live()) else {
        tasks.set_tags(id, BTreeMap::new());
        return tasks.set_site(id, None);
    };
    let placement = Placement::of(&member);
    let mut site = Site::default();
    site.has_disk = placement.has_disk == Some(true);
    site.first_generation = placement.first_generation;
    site.host = placement.host;
    site.zone = Some(placement.zone).filter(|zone| !zone.is_empty());
    site.is_draining = placement.is_draining;

    tasks.set_tags(id, Profile::decode(id, member.metadata).tags);
    if let Some(zone) = &site.zone {
        tasks.add_tag(id, "zone", zone);
    }

    // Without a site, a new member would be chosen for replicas by rank alone until its metadata arrives.
    let has_site = placement.has_disk.is_some() || node.members().awaits_metadata(id);
    tasks.set_site(id, has_site.then_some(site));
}
