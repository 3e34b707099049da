//! Watches the keys of a map. The change log identifies the changed keys, and their values are read from the store.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use gossip_core::kv::Version;
use gossip_handle::Handle;

use super::{ChangeLog, View};
use crate::error::Result;
use crate::internal::MeshKeysExt as _;
use crate::mesh::Mesh;
use crate::subscription::Source;
use crate::transport::Address;

/// An item of [`Map::watch`](super::Map::watch).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change<T> {
    /// The key has this value.
    Set(String, T),
    /// The key was deleted, or has expired.
    Deleted(String),
}

pub(super) struct Watch<T, P: Address> {
    handle: Handle<P>,
    view: View<T>,
    log: Arc<ChangeLog<P>>,
    /// The revision up to which the log is read. None before the first list.
    after: Option<u64>,
    /// The keys that the reader has, with the write of their value.
    known: BTreeMap<String, Option<Version>>,
    /// Keys that may differ from that.
    unsure: VecDeque<String>,
}

impl<T, P: Address> Watch<T, P> {
    pub(super) fn new(mesh: &Mesh<P>, view: View<T>) -> Self {
        let (handle, log) = (mesh.handle().clone(), Arc::clone(mesh.change_log()));
        Self { handle, view, log, after: None, known: BTreeMap::new(), unsure: VecDeque::new() }
    }

    /// Reads the next page of the log, or all keys if the log lacks changes.
    fn read_log(&mut self) {
        let Self { handle, view, log, after, known, unsure, .. } = self;
        handle.inspect(|node, _| {
            if let Some(page) = after.map(|after| log.page(node, after)).filter(|page| page.missed == 0) {
                let keys = page.changes.iter().filter_map(|(_, change)| view.strip(change.scope, &change.key));
                unsure.extend(keys.map(String::from));
                *after = Some(page.through);
                return;
            }
            unsure.extend(view.keys(node.kv()).chain(known.keys().cloned()).collect::<BTreeSet<_>>());
            *after = Some(log.revision(node));
        });
    }

    fn compare(&mut self, key: String) -> Option<Result<Change<T>>> {
        let Some((version, value)) = self.handle.inspect(|node, _| self.view.read(node.kv(), &key)) else {
            return self.known.remove(&key).map(|_| Ok(Change::Deleted(key)));
        };
        let is_new = self.known.insert(key.clone(), version) != Some(version);
        is_new.then(|| self.view.decode(&key, value).map(|value| Change::Set(key, value)))
    }
}

impl<T: 'static, P: Address> Source for Watch<T, P> {
    type Item = Result<Change<T>>;

    async fn next(&mut self) -> Option<Self::Item> {
        loop {
            while let Some(key) = self.unsure.pop_front() {
                if let Some(change) = self.compare(key) {
                    return Some(change);
                }
            }
            if let Some(after) = &mut self.after {
                *after = self.log.changed(Some(self.view.scope), self.view.prefix.as_bytes(), *after).await?;
            }
            self.read_log();
        }
    }
}
