//! Health checks for the key-value store's capacity: its limits, the resulting problems, and advice on freeing space.

use gossip_core::internal::NodeKeysExt as _;
use gossip_core::{Node, Peer};

use super::limit::Limit;
use super::{Kind, Problem};

/// A memory budget lowers `kv.max_entries` to one key per this many bytes of the store's share.
const BUDGET_BYTES_PER_KEY: usize = 24 * size_of::<usize>();
/// Local writes are rejected once this many sixteenths of the store's share are used.
const WRITABLE_SIXTEENTHS: usize = 14;
/// Deleted counters are reported as the cause if they make up at least one in this many keys.
const KEYS_PER_DELETED_COUNTER: usize = 4;

const RAISE_MEMORY: &str = "delete keys, or raise extra.memory on this member";
const RAISE_MAX_ENTRIES: &str = "delete keys, or raise kv.max_entries in the configuration of every member";
const FREE_COUNTERS: &str = "deleted counters take up space until their writers have confirmed the deletion: start \
                             any writers that are down or run `gossip force-leave NAME`; counters with forgotten or \
                             retired writers are kept for 30 days";

/// Returns the number of keys that count towards `kv.max_entries`.
fn used_keys<P: Peer>(node: &Node<P>) -> usize {
    node.kv().len() + node.kv().deleted_counters()
}

/// Returns advice for a store with too many keys, naming the setting that limits their number.
pub fn advice_on_full_store<P: Peer>(node: &Node<P>) -> &'static str {
    let max = node.config().kv.max_entries;
    let is_lowered = node.memory_of_keys().is_some_and(|(_, share)| max >= share / BUDGET_BYTES_PER_KEY);
    if is_lowered { RAISE_MEMORY } else { RAISE_MAX_ENTRIES }
}

fn has_many_deleted_counters<P: Peer>(node: &Node<P>) -> bool {
    node.kv().deleted_counters() * KEYS_PER_DELETED_COUNTER >= used_keys(node).max(1)
}

fn advice<P: Peer>(node: &Node<P>, usual: &'static str) -> &'static str {
    if has_many_deleted_counters(node) { FREE_COUNTERS } else { usual }
}

pub(super) fn count_limit<P: Peer>(node: &Node<P>) -> Limit {
    Limit::new("keys", "keys, deleted counters included", (used_keys(node), node.config().kv.max_entries))
        .with_effect("new keys are refused")
        .with_way_back(advice(node, advice_on_full_store(node)))
        .with_failure(Kind::KeysFull)
}

/// The warning for the `keys` limit always triggers first, and implies this one.
pub(super) fn deleted_counter_limit<P: Peer>(node: &Node<P>) -> Limit {
    Limit::new("deleted_counters", "keys", (node.kv().deleted_counters(), node.config().kv.max_entries))
        .with_effect("new keys are refused")
        .with_way_back(FREE_COUNTERS)
        .with_failure(Kind::Limit)
}

/// The total size of keys is only limited if there is a memory budget.
pub(crate) fn byte_limit<P: Peer>(node: &Node<P>) -> Option<Limit> {
    node.memory_of_keys().map(|(used, share)| {
        Limit::new("key_bytes", "bytes of the key-value store", (used, share / 16 * WRITABLE_SIXTEENTHS))
            .with_effect("local writes are refused, and soon afterwards so are keys from other members")
            .with_way_back(advice(node, RAISE_MEMORY))
            .with_failure(Kind::KeysFull)
    })
}

pub(super) fn full<P: Peer>(node: &Node<P>) -> Option<Problem> {
    let max = node.config().kv.max_entries;
    let (message, next) = if node.lacks_memory_for_keys() {
        ("the key-value store has used up its share of the memory budget and refuses new keys".to_owned(), RAISE_MEMORY)
    } else if used_keys(node) >= max {
        (format!("the key-value store is full: it has {max} keys"), advice_on_full_store(node))
    } else {
        return None;
    };
    if has_many_deleted_counters(node) {
        let message = format!("{message}; {} of its keys are deleted counters", node.kv().deleted_counters());
        return Some(Problem::failure(Kind::KeysFull, None, message, format!("{next}; {FREE_COUNTERS}")));
    }
    Some(Problem::failure(Kind::KeysFull, None, message, next))
}

pub(super) fn partial_view<P: Peer>(node: &Node<P>) -> Option<Problem> {
    node.has_refused_keys().then(|| {
        let next = if full(node).is_some() {
            "free up space in its key-value store; until then, read keys and save backups on another member"
        } else if node.memory_of_keys().is_some() {
            "if this persists, raise extra.memory, and give this member the same limits under [kv] as the others"
        } else {
            "if this persists, give this member the same kv.max_entries, kv.max_value and kv.max_writers as the \
             others"
        };
        let message =
            "this agent has refused keys from other members, so a key that is missing here may exist elsewhere";
        Problem::warning(Kind::PartialView, None, message, next)
    })
}
