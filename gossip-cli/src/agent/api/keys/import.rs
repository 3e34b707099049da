//! Writes many keys in one request.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use gossip_api::current::{ImportKeys, ImportOutcome, Imported, THIS_RUN_MS};
use gossip_core::kv::{KvError, KvMut, Scope, StoredKey, Version, WriteOptions};
use gossip_core::{Instant, Node};
use gossip_member::is_internal_key;
use gossip_mesh::internal::MeshKeysExt as _;
use gossip_mesh::keys::Written;

use super::terms::read_lifetime;
use crate::agent::api::error::{ApiError, of_key};
use crate::agent::api::lists::run_blocking_if_many;
use crate::agent::api::state::State;
use crate::agent::content::replace;
use crate::agent::keyname;
use crate::change::{Change, Stored};

/// Maximum number of entries checked under one lock of the node.
const CHECKED_AT_ONCE: usize = 256;

/// An entry and its place in the store.
struct Entry {
    /// The key as the user wrote it.
    shown: String,
    scope: Scope,
    key: String,
    len: usize,
    values: Vec<Change>,
    /// The entry's deadline, as a Unix time in milliseconds.
    expires_at: Option<u64>,
}

/// The entries to write, and the number of those left out because they have expired or this member cannot write
/// them.
#[derive(Default)]
struct Sorted {
    entries: Vec<Entry>,
    left_out: usize,
    /// Reason for the first one left out.
    why: Option<String>,
}

/// Writes many keys. Every error that can be found beforehand is reported before the first write.
pub(crate) async fn import(state: &State, request: ImportKeys) -> Result<ImportOutcome, ApiError> {
    let ImportKeys { entries, mut expires_at, strict, own, check: before, expires_ms, .. } = request;
    let nothing = |error: ApiError| error.prefixed("nothing was imported: ");
    let count = entries.len();
    if expires_ms.is_some() {
        expires_at.clear();
    }
    let Sorted { entries, left_out, why } =
        run_blocking_if_many(count, || sort(state, entries, &expires_at, own)).map_err(nothing)?;
    if strict && let Some(why) = &why {
        return Err(nothing(ApiError::input(why.clone()).hint("remove that key, and write the others again")));
    }

    let options = WriteOptions { expires: read_lifetime(expires_ms).map_err(nothing)?, ..WriteOptions::default() };
    if expires_ms == Some(THIS_RUN_MS)
        && let Some(shared) = entries.iter().find(|entry| entry.scope == Scope::Shared)
    {
        return Err(nothing(of_key(&shared.shown, KvError::NotOwnKey)));
    }
    let new = run_blocking_if_many(count, || check(state, &entries, before.unwrap_or_default())).map_err(nothing)?;
    if before.is_some() {
        return Ok(ImportOutcome::Checked { new });
    }
    // The last write is on disk only when all before it are.
    let version = match run_blocking_if_many(count, || write_all(state, &entries, &options))? {
        Some(last) => Some(last.saved().await?.to_string()),
        None => None,
    };
    let bytes: usize = entries.iter().map(|entry| entry.len).sum();
    let left_out = (left_out > 0).then_some(left_out);
    Ok(ImportOutcome::Imported(Imported { imported: entries.len(), bytes, version, left_out, why }))
}

/// Finds the place of each key in the store. `@NAME/KEY` is an own key of the member NAME, even with `own`. Other
/// members' own keys are left out, since only they can import them.
fn sort(
    state: &State,
    entries: Vec<(String, Stored)>,
    deadlines: &BTreeMap<String, u64>,
    own: bool,
) -> Result<Sorted, ApiError> {
    check_deadlines(&entries, deadlines)?;
    let unix_ms = state.handle.inspect(|node, now| node.wall_clock(now));

    let mut sorted = Sorted::default();
    for (shown, value) in entries {
        let (scope, key) = keyname::parse(&shown, own && !shown.starts_with('@'), state.me)?;
        let (key, len, values) = (key.to_string(), value.len(), value.into_changes());
        let expires_at = deadlines.get(&shown).copied();
        let why = match scope {
            _ if is_internal_key(scope, key.as_bytes()) => {
                Some(format!("{shown:?} is an internal key, which is managed automatically"))
            }
            Scope::Own(owner) if owner != state.me && state.handle.inspect(|node, _| knows(node, scope)) => {
                Some(format!("{shown:?} is another member's own key, which only that member can import"))
            }
            Scope::Own(owner) if owner != state.me => {
                return Err(ApiError::input(format!("the key {shown:?} belongs to an unknown member"))
                    .hint("@NAME/KEY is an own key of member NAME, and only that member can import it"));
            }
            _ if gossip_member::is_overwritten_key(scope, key.as_bytes()) => {
                Some(format!("{shown:?} lists the skills of this member's workers and is managed automatically"))
            }
            _ if expires_at.is_some_and(|at| at <= unix_ms) => Some(format!("{shown:?} has expired")),
            _ => values.iter().find_map(|value| value.check().err()).map(|why| format!("{shown:?}: {why}")),
        };
        if why.is_some() {
            sorted.left_out += 1;
            sorted.why = sorted.why.or(why);
        } else {
            sorted.entries.push(Entry { shown, scope, key, len, values, expires_at });
        }
    }
    if own {
        let mut keys = BTreeSet::new();
        if let Some(twice) = sorted.entries.iter().find(|entry| !keys.insert(&entry.key)) {
            return Err(ApiError::input(format!(
                "the own key {:?} appears twice, with and without its owner's name",
                twice.key
            )));
        }
    }
    Ok(sorted)
}

/// Rejects a deadline without an entry, because a misspelt key would make its entry permanent.
fn check_deadlines(entries: &[(String, Stored)], deadlines: &BTreeMap<String, u64>) -> Result<(), ApiError> {
    let matched: BTreeSet<&String> =
        entries.iter().map(|(key, _)| key).filter(|key| deadlines.contains_key(*key)).collect();
    match deadlines.keys().find(|key| !matched.contains(key)) {
        Some(key) => Err(ApiError::input(format!("`expires_at` has the key {key:?}, but `entries` does not"))
            .hint("spell each key the same way in both fields")),
        None => Ok(()),
    }
}

/// Whether the owner of the keys in this scope is, or was, a member.
fn knows(node: &Node<SocketAddr>, scope: Scope) -> bool {
    let Scope::Own(owner) = scope else { return true };
    node.members().get(owner).is_some() || node.kv().keys(Some(scope), b"").next().is_some()
}

/// Checks that all entries can be written after `new` new keys. Returns the number of new keys, theirs included.
fn check(state: &State, entries: &[Entry], mut new: usize) -> Result<usize, ApiError> {
    state.mesh.check_writable()?;
    let mut ahead = new as u64;
    for entries in entries.chunks(CHECKED_AT_ONCE) {
        let is_plain = |node: &Node<SocketAddr>, entry: &Entry| {
            node.kv().key(entry.scope, entry.key.as_bytes()).as_ref().map(StoredKey::is_plain)
        };
        let present: Vec<_> = state.handle.inspect(|node, _| entries.iter().map(|it| is_plain(node, it)).collect());
        new += present.iter().filter(|is_plain| is_plain.is_none()).count();
        state.mesh.check_writes(|kv| {
            for (entry, is_plain) in entries.iter().zip(present) {
                ahead +=
                    entry.check(kv, ahead, is_plain.unwrap_or(true)).map_err(|error| of_key(&entry.shown, error))?;
            }
            Ok::<_, ApiError>(())
        })?;
    }
    state.handle.inspect(|node, _| {
        let max = node.config().kv.max_entries;
        // A new key may take the place of a deleted counter with its name.
        let least = node.kv().len() + new.max(node.kv().deleted_counters());
        match entries.first() {
            Some(first) if new > 0 && least > max => {
                Err(of_key(&first.shown, KvError::Full { max })
                    .hint(gossip_member::internal::advice_on_full_store(node)))
            }
            _ => Ok(new),
        }
    })
}

fn write_all(state: &State, entries: &[Entry], options: &WriteOptions) -> Result<Option<Written>, ApiError> {
    let write =
        |node: &mut _, now, entry: &Entry| entry.write(node, now, options).map_err(|error| of_key(&entry.shown, error));
    state.mesh.write_many(entries, write).map_err(|(done, error)| {
        if done == 0 {
            return error.prefixed("nothing was imported: ");
        }
        let so_far = format!("imported {done} of {} entries, then: ", entries.len());
        error.prefixed(&so_far).hint("it is safe to retry the same import")
    })
}

impl Entry {
    /// Checks that the entry can be written after `ahead` other versions, and returns how many versions it would use.
    /// `is_plain` says that the key is new or holds one plain value, of which nothing would remain.
    fn check(&self, kv: &mut KvMut<'_, SocketAddr>, ahead: u64, is_plain: bool) -> Result<u64, KvError> {
        let key = self.key.as_bytes();
        if is_plain && matches!(self.values[..], [Change::Register(_)]) {
            return kv.check(self.scope, key, self.len).map(|()| 1);
        }
        let stamp = kv.stamp();
        kv.check_update(self.scope, key, ahead, |content, pen| replace(content, pen, stamp, &self.values))
    }

    fn write(&self, node: &mut Node<SocketAddr>, now: Instant, options: &WriteOptions) -> Result<Version, KvError> {
        let remaining = self.expires_at.map(|at| Duration::from_millis(at.saturating_sub(node.wall_clock(now))));
        let options = WriteOptions { expires: remaining.or(options.expires), ..*options };
        let (mut kv, key) = (node.kv_mut(now), self.key.as_bytes());
        if let [Change::Register(value)] = &self.values[..] {
            return kv.set_with(self.scope, key, value.as_ref(), &options);
        }
        // An import replaces the key, including its TTL.
        let options = WriteOptions { expires: options.expires.or(Some(WriteOptions::NEVER)), ..options };
        let stamp = kv.stamp();
        kv.update_with(self.scope, key, &options, |content, pen| replace(content, pen, stamp, &self.values))
            .map(|(version, ())| version)
    }
}
