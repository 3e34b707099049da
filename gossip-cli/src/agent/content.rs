//! Converts the content of keys for the API, and applies changes to it.

use std::collections::BTreeSet;

use gossip_api::current::{self as api, Entry, Sibling, Value, ValueType, millis};
use gossip_core::Identity;
use gossip_core::kv::crdt::{Sketch, Stamp, Value as _};
use gossip_core::kv::{Blob, Content, StoredKey, Typed, Version, VersionAllocator};
use serde_json::Number;

use crate::change::{Change, Edit, MAX_COUNT};
use crate::digits;

/// The quantiles shown for a sketch, in millionths.
const QUANTILES: [(&str, u32); 5] =
    [("min", 0), ("p50", 500_000), ("p90", 900_000), ("p99", 990_000), ("max", 1_000_000)];

/// Everything about a key: its content, its versions, its siblings, and the time until it expires.
pub(super) fn entry(key: String, holding: StoredKey<'_>) -> Entry {
    let version = last_version(holding).map(|version| version.to_string()).unwrap_or_default();
    let mut entry = Entry { key, content: content(holding), version, ..Entry::default() };
    if holding.entry().is_some() && holding.is_plain() {
        return entry;
    }
    let (versions, siblings) = (holding.versions(), siblings(holding));
    if versions.len() > 1 {
        entry.versions = versions.iter().map(Version::to_string).collect();
    }
    if siblings.len() > 1 {
        let sibling = |(version, value): &(Version, Blob)| {
            let (value, value_hex) = digits::split(value);
            Sibling { value, value_hex, version: version.to_string() }
        };
        entry.siblings = siblings.iter().map(sibling).collect();
    }
    entry.expires_ms = if holding.ends_with_run() { Some(api::THIS_RUN_MS) } else { holding.expires_in().map(millis) };
    entry
}

/// The version of the write that the key shows.
pub(super) fn last_version(holding: StoredKey<'_>) -> Option<Version> {
    holding.entry().map(|entry| entry.version).or_else(|| holding.versions().last().copied())
}

/// The type and value of a key. If members wrote different types at the same time, `also` has the others.
pub(super) fn content(holding: StoredKey<'_>) -> api::Typed {
    let Some(entry) = holding.entry() else { return holding.with_content(kinds) };
    let mut register = api::Typed::register(entry.value);
    if !holding.is_plain() {
        register.also = holding.content().kinds().filter(|it| !matches!(it, Typed::Register(_))).map(typed).collect();
    }
    register
}

/// The part of a value that a change names: some fields of a map, some elements of a set, or all of another type.
pub(super) fn changed(content: &Content, change: &Change) -> Option<api::Typed> {
    let held = content.kinds().find(|typed| type_of(typed).name() == change.name())?;
    let value = match (held, change) {
        (Typed::Set(set), Change::Set(edit)) => named_elements(edit, |element| set.contains(element)),
        (Typed::StrictSet(set), Change::StrictSet(edit)) => named_elements(edit, |element| set.contains(element)),
        (Typed::Map(map), Change::Map(changes)) => {
            let field = |(name, change): (&String, &Option<Change>)| {
                Some((name.clone(), changed(map.get(&blob(name))?, change.as_ref()?)?))
            };
            Value::Fields(changes.iter().filter_map(field).collect())
        }
        _ => return Some(typed(held)),
    };
    Some(api::Typed { kind: type_of(held), value: Some(value), ..api::Typed::default() })
}

/// The elements of an edit that a set contains, in ascending order.
fn named_elements(edit: &Edit, contains: impl Fn(&Blob) -> bool) -> Value {
    let named: BTreeSet<Blob> = edit.added().iter().chain(edit.removed()).map(blob).filter(contains).collect();
    Value::Elements(named.iter().map(|element| element.to_vec().into()).collect())
}

/// Estimates the memory of a value in bytes, to limit how much is copied under one lock of the node.
pub(super) fn size(typed: &api::Typed) -> usize {
    const OVERHEAD: usize = 64;
    let value = match &typed.value {
        Some(Value::Text(text)) => text.len(),
        Some(Value::Elements(elements)) => elements.iter().map(|element| OVERHEAD + element.as_ref().len()).sum(),
        Some(Value::Fields(fields)) => fields.iter().map(|(name, field)| name.len() + size(field)).sum(),
        _ => 0,
    };
    OVERHEAD + value + typed.value_hex.as_ref().map_or(0, String::len) + typed.also.iter().map(size).sum::<usize>()
}

/// The values that were set at the same time, with their versions.
pub(super) fn siblings(holding: StoredKey<'_>) -> Vec<(Version, Blob)> {
    holding.with_content(|content| {
        let values = content.siblings().into_iter().flat_map(|register| register.values());
        values.map(|(dot, _, value)| (Version::from(dot), value.clone())).collect()
    })
}

fn kinds(content: &Content) -> api::Typed {
    let mut kinds = content.kinds().map(typed);
    let first = kinds.next().unwrap_or_default();
    api::Typed { also: kinds.collect(), ..first }
}

fn typed(typed: &Typed) -> api::Typed {
    let element = |element: &Blob| element.to_vec().into();
    let none = || Value::Other(serde_json::Value::Null);
    let value = match typed {
        Typed::Register(register) => return api::Typed::register(register.latest().map_or(&[], |value| value)),
        Typed::Counter(counter) => number(counter.get()),
        Typed::Set(set) => Value::Elements(set.iter().map(element).collect()),
        Typed::StrictSet(set) => Value::Elements(set.iter().map(element).collect()),
        Typed::Map(map) => Value::Fields(map.iter().map(|(name, content)| (field(name), kinds(content))).collect()),
        Typed::Flag(flag) => Value::Flag(flag.is_enabled()),
        Typed::StrictFlag(flag) => Value::Flag(flag.is_enabled()),
        Typed::Max(max) => max.get().map_or_else(none, |max| number((*max).into())),
        Typed::Min(min) => min.get().map_or_else(none, |min| number((*min).into())),
        Typed::Sketch(sketch) => quantiles(sketch),
        _ => none(),
    };
    api::Typed { kind: type_of(typed), value: Some(value), ..api::Typed::default() }
}

/// The name of a field as text. It is escaped if it is not UTF-8.
fn field(name: &Blob) -> String {
    std::str::from_utf8(name).map_or_else(|_| name.escape_ascii().to_string(), ToString::to_string)
}

/// A JSON number, or a string of digits if the number is too large for one.
fn number(number: i128) -> Value {
    Number::from_i128(number).map_or_else(|| Value::Text(number.to_string()), Value::Integer)
}

fn quantiles(sketch: &Sketch<Identity>) -> Value {
    let count = u64::try_from(sketch.count()).unwrap_or(u64::MAX);
    let quantiles = QUANTILES.iter().map(|(name, of)| ((*name).to_string(), sketch.quantile(*of)));
    Value::Sketch(quantiles.chain([("count".to_string(), Some(count))]).collect())
}

fn type_of(typed: &Typed) -> ValueType {
    match typed {
        Typed::Register(_) => ValueType::Register,
        Typed::Counter(_) => ValueType::Counter,
        Typed::Set(_) => ValueType::Set,
        Typed::StrictSet(_) => ValueType::StrictSet,
        Typed::Map(_) => ValueType::Map,
        Typed::Flag(_) => ValueType::Flag,
        Typed::StrictFlag(_) => ValueType::StrictFlag,
        Typed::Max(_) => ValueType::Max,
        Typed::Min(_) => ValueType::Min,
        Typed::Sketch(_) => ValueType::Sketch,
        _ => ValueType::Unknown,
    }
}

/// The place where a change meets a value of another type.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Misfit {
    /// Names of the fields that lead there, the innermost last.
    pub(super) path: Vec<String>,
    pub(super) found: &'static str,
    pub(super) wanted: &'static str,
}

/// Finds a place where the content has values, but none of the change's type.
pub(super) fn misfit(content: &Content, change: &Change) -> Option<Misfit> {
    if !content.kinds().any(|typed| type_of(typed).name() == change.name()) {
        let found = content.kinds().next().map(type_of)?.name();
        return Some(Misfit { path: Vec::new(), found, wanted: change.name() });
    }
    let Change::Map(changes) = change else { return None };
    let map = content.kinds().find_map(|typed| if let Typed::Map(map) = typed { Some(map) } else { None })?;
    changes.iter().find_map(|(name, change)| {
        let mut misfit = misfit(map.get(&blob(name))?, change.as_ref()?)?;
        misfit.path.insert(0, name.clone());
        Some(misfit)
    })
}

/// Whether a change that only removes would find nothing to remove.
pub(super) fn has_nothing_for(content: &Content, change: &Change) -> bool {
    let Change::Map(changes) = change else { return content.kinds().next().is_none() };
    let map = content.kinds().find_map(|typed| if let Typed::Map(map) = typed { Some(map) } else { None });
    changes.iter().all(|(name, change)| {
        let inner = map.and_then(|map| map.get(&blob(name)));
        inner.is_none_or(|inner| change.as_ref().is_some_and(|change| has_nothing_for(inner, change)))
    })
}

/// Applies a change to the content of a key.
pub(super) fn apply(content: &mut Content, pen: &mut VersionAllocator<'_>, stamp: Stamp, change: &Change) {
    match change {
        Change::Register(bytes) => content.register().set(pen, stamp, blob(bytes)),
        Change::Counter(amount) => count(content, pen, *amount),
        Change::Set(edit) => edit_set(content, pen, edit),
        Change::StrictSet(edit) => edit_strict_set(content, pen, edit),
        Change::Flag(true) => content.flag().enable(pen),
        Change::Flag(false) => content.flag().disable(),
        Change::StrictFlag(true) => content.strict_flag().enable(),
        Change::StrictFlag(false) => content.strict_flag().disable(pen),
        Change::Max(number) => _ = content.max().set(pen, *number),
        Change::Min(number) => _ = content.min().set(pen, *number),
        Change::Sketch(number) => content.sketch().record(pen, *number, 1),
        Change::Map(changes) => changes.iter().for_each(|(name, change)| match change {
            Some(change) => content.map().update(pen, blob(name), |inner, pen| apply(inner, pen, stamp, change)),
            None => _ = content.map().remove(pen, &blob(name)),
        }),
    }
}

/// Replaces the content of a key by these values.
pub(super) fn replace(content: &mut Content, pen: &mut VersionAllocator<'_>, stamp: Stamp, values: &[Change]) {
    content.reset(pen);
    values.iter().for_each(|value| apply(content, pen, stamp, value));
}

/// Adds to the counter in steps of 64 bits. There is at least one step, even for 0.
fn count(content: &mut Content, pen: &mut VersionAllocator<'_>, amount: i128) {
    let mut left = amount.clamp(-MAX_COUNT, MAX_COUNT);
    loop {
        let step = i64::try_from(left).unwrap_or(if left < 0 { i64::MIN } else { i64::MAX });
        content.counter().add(pen, step);
        left -= i128::from(step);
        if left == 0 {
            return;
        }
    }
}

fn edit_set(content: &mut Content, pen: &mut VersionAllocator<'_>, edit: &Edit) {
    edit.added().iter().for_each(|text| content.set().add(pen, blob(text)));
    edit.removed().iter().for_each(|text| _ = content.set().remove(&blob(text)));
}

fn edit_strict_set(content: &mut Content, pen: &mut VersionAllocator<'_>, edit: &Edit) {
    edit.added().iter().for_each(|text| content.strict_set().add(pen, blob(text)));
    edit.removed().iter().for_each(|text| _ = content.strict_set().remove(pen, blob(text)));
}

fn blob(bytes: impl AsRef<[u8]>) -> Blob {
    Blob::from(bytes.as_ref())
}

#[cfg(test)]
mod tests {
    use gossip_api::current::Json as _;
    use gossip_core::kv::Scope;
    use gossip_core::{Config, Instant, Node, NodeId};
    use serde_json::json;

    use super::*;

    fn node_with(changes: &[Change]) -> Node<u64> {
        let me = Identity::new(NodeId::from_name("a"), 1);
        let mut node = Node::new(me, 1, Config::local(), [1; 32], Instant::ZERO).unwrap();
        let mut kv = node.kv_mut(Instant::ZERO);
        let stamp = kv.stamp();
        let change = |content: &mut Content, pen: &mut VersionAllocator<'_>| {
            changes.iter().for_each(|one| apply(content, pen, stamp, one));
        };
        kv.update(Scope::Shared, b"k", change).unwrap();
        node
    }

    fn row(node: &Node<u64>) -> serde_json::Value {
        content(node.kv().key(Scope::Shared, b"k").unwrap()).to_json()
    }

    #[test]
    fn what_is_shown_is_what_makes_it() {
        let changes = [
            json!({ "type": "counter", "value": -5 }),
            json!({ "type": "strict-set", "value": ["a", "b"] }),
            json!({ "type": "map", "value": { "f": { "type": "register", "value": "x" }, "g": { "type": "min", "value": 1 } } }),
            json!({ "type": "strict-flag", "value": false }),
        ];
        for expected in changes {
            assert_eq!(row(&node_with(&[serde_json::from_value(expected.clone()).unwrap()])), expected);
        }
    }

    #[test]
    fn other_types_stand_beside_the_first_and_can_be_changed() {
        let changes = [Change::Counter(2), Change::Flag(true), Change::Register("x".to_string().into())];
        let node = node_with(&changes);
        let row = row(&node);
        assert_eq!((&row["type"], &row["value"]), (&"register".into(), &"x".into()));
        assert_eq!(row["also"], json!([{ "type": "counter", "value": 2 }, { "type": "flag", "value": true }]));
        let content = node.kv().content(Scope::Shared, b"k").unwrap();
        assert!(changes.iter().all(|change| misfit(&content, change).is_none()));
        assert_eq!(misfit(&content, &Change::Max(1)).unwrap().found, "register");
    }

    #[test]
    fn a_field_of_another_type_is_found_in_a_map() {
        let field = |change| Change::of_field(Some(change), &["a".into(), "b".into()]).unwrap();
        let content = node_with(&[field(Change::Max(1))]).kv().content(Scope::Shared, b"k").unwrap();
        let expected = Misfit { path: vec!["a".into(), "b".into()], found: "max", wanted: "min" };
        assert_eq!(misfit(&content, &field(Change::Min(1))), Some(expected));
        assert_eq!(misfit(&content, &field(Change::Max(2))), None);
    }
}
