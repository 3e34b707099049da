//! Performs the writes of a churn run, and tracks the expected contents of the store.

use std::collections::BTreeSet;

use gossip_core::kv::{KvError, Scope};
use gossip_core::{Instant, Node};

const COUNTER: &[u8] = b"count";
const PREFIX: u8 = b'k';

#[derive(Debug, Default)]
pub(super) struct Oracle {
    additions: u64,
    /// The values that no write has replaced. Each value is written once.
    values: BTreeSet<Vec<u8>>,
}

impl Oracle {
    /// Sets a key, and adds one to the counter.
    pub(super) fn write(&mut self, node: &mut Node<u64>, now: Instant, key: u8) -> Result<(), KvError> {
        self.note_replaced(node, key);
        let value = self.additions.to_be_bytes();
        node.kv_mut(now).set(Scope::Shared, [PREFIX, key], &value)?;
        node.kv_mut(now).update(Scope::Shared, COUNTER, |content, pen| content.counter().add(pen, 1))?;
        self.values.insert(value.into());
        self.additions += 1;
        Ok(())
    }

    pub(super) fn delete(&mut self, node: &mut Node<u64>, now: Instant, key: u8) -> Result<(), KvError> {
        self.note_replaced(node, key);
        match node.kv_mut(now).delete(Scope::Shared, [PREFIX, key]) {
            Ok(_) | Err(KvError::NotFound) => Ok(()),
            Err(error) => Err(error),
        }
    }

    fn note_replaced(&mut self, node: &Node<u64>, key: u8) {
        for (_, value) in node.kv().siblings(Scope::Shared, [PREFIX, key]) {
            self.values.remove(&value);
        }
    }

    /// Checks a node that has all writes except those on `disks` offline disks, each of which holds one increment.
    pub(super) fn check(&self, node: &Node<u64>, disks: usize) -> Result<(), String> {
        let count = node.kv().content(Scope::Shared, COUNTER).unwrap_or_default().counter().get();
        let expected = self.additions - disks as u64;
        if count != expected.into() {
            return Err(format!("the counter is {count}, not {expected}"));
        }

        let keys = node.kv().keys(Some(Scope::Shared), [PREFIX]);
        let siblings = keys.flat_map(|held| node.kv().siblings(Scope::Shared, held.key()));
        let values: BTreeSet<Vec<u8>> = siblings.map(|(_, value)| value).collect();
        if let Some(value) = values.difference(&self.values).next() {
            return Err(format!("the deleted value {value:?} has reappeared"));
        }
        if values.len() + disks != self.values.len() {
            return Err(format!("found {} values, expected {}", values.len(), self.values.len() - disks));
        }
        if node.writers().missed_horizon_at.is_some() {
            return Err("a member reports that it was absent for longer than the horizon".into());
        }
        Ok(())
    }
}
