//! Workload for keys with a TTL. No key may outlive its TTL, whether its member was running, suspended or stopped. No
//! key may expire early at its writer, regardless of other members' wall clocks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gossip_core::Instant;
use gossip_core::kv::{Scope, WriteOptions};
use gossip_member::Output;

use super::{Check, Cx, Reached, Workload};
use crate::scenario::spec::Work;

/// Allowance for replication delay: a key may expire this much later on another member.
const DELAY: Duration = Duration::from_secs(4);
/// The share by which two clocks may differ in speed.
const DRIFT: f64 = 0.02;
/// Time after its end for which a key is watched.
const WATCHED: Duration = Duration::from_secs(600);

#[derive(Default)]
pub(super) struct ExpiringKeys {
    keys: BTreeMap<String, Key>,
}

struct Key {
    /// The writer and its life.
    writer: (usize, usize),
    at: Instant,
    lasts: Duration,
    /// The members that got it without a delay. A delayed packet makes a key last longer.
    holders: BTreeSet<usize>,
}

fn has(cx: &mut Cx<'_>, node: usize, name: &str) -> Option<bool> {
    let is_running = !cx.hosts[node].is_halted();
    cx.with(node, |_, core, _| core.kv().get(Scope::Shared, name.as_bytes()).is_some()).filter(|_| is_running)
}

impl Workload for ExpiringKeys {
    fn act(&mut self, cx: &mut Cx<'_>, node: usize, work: &Work) -> bool {
        let name = format!("x{}", cx.serial());
        let lasts = cx.facts.random.between(work.lasts / 4, work.lasts);
        let options = WriteOptions { expires: Some(lasts), ..WriteOptions::default() };
        let written = cx.with(node, |services, core, now| {
            let is_accepted = services.disk_refusal().is_none();
            is_accepted && core.kv_mut(now).set_with(Scope::Shared, name.as_bytes(), b"x", &options).is_ok()
        });
        if written != Some(true) {
            return false;
        }
        let key = Key { writer: (node, cx.life(node)), at: cx.stage.now, lasts, holders: BTreeSet::new() };
        self.keys.insert(name, key);
        true
    }

    fn hear(&mut self, _: &mut Cx<'_>, _: usize, _: &Output<u64>) -> Check {
        Ok(())
    }

    fn opened(&mut self, cx: &mut Cx<'_>, node: usize) -> Check {
        let has_missed = |key: &Key| key.holders.contains(&node) && key.at + key.lasts < cx.stage.now;
        cx.facts.count_if(self.keys.values().any(has_missed), Reached::KeyExpiredAway);
        self.watch(cx)
    }

    fn watch(&mut self, cx: &mut Cx<'_>) -> Check {
        let now = cx.stage.now;
        self.keys.retain(|_, key| now < key.at + key.lasts + WATCHED);
        for (name, key) in &mut self.keys {
            let age = now.since(key.at);
            let (writer, life) = key.writer;
            let is_early = age + DELAY < key.lasts.mul_f64(1.0 - DRIFT);
            if is_early && cx.runs(writer, life) && has(cx, writer, name) == Some(false) {
                return Err(format!("expiry: {name} of {:?} is gone at its writer n{writer} after {age:?}", key.lasts));
            }
            let is_late = age > key.lasts.mul_f64(1.0 + DRIFT) + DELAY;
            for node in cx.live() {
                let knows_its_age = key.holders.contains(&node) && !cx.facts.wrong_dates.contains(&node);
                match has(cx, node, name) {
                    Some(true) if age < DELAY / 2 => _ = key.holders.insert(node),
                    Some(true) if is_late && knows_its_age => {
                        return Err(format!("expiry: n{node} has {name} of {:?} after {age:?}", key.lasts));
                    }
                    Some(false) => _ = key.holders.remove(&node),
                    _ => {}
                }
            }
        }
        Ok(())
    }

    fn pending(&mut self, _: &mut Cx<'_>) -> Option<String> {
        None
    }
}
