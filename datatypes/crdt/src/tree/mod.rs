//! An ordered map whose copies share their memory (a persistent B-tree). Sets and maps keep their entries in it.
//!
//! Cloning a tree takes constant time, and a modification copies only the path to one leaf. Comparing two copies skips
//! the nodes that they share, and each node caches sums over its entries. All of these therefore cost what has changed.

mod cursor;
mod measure;
#[cfg(test)]
mod tests;

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

use self::cursor::Cursor;
use self::measure::Cache;
pub(crate) use self::measure::{FIRST_FREE_SLOT, Measure};
use crate::codec::{Codec, DecodeError, Reader};

/// Maximum number of entries in a leaf, and of children in a branch.
const MAX_WIDTH: usize = 16;

/// `SLOTS` is the number of sums that each node can cache.
pub(crate) struct Tree<K, V, const SLOTS: usize = FIRST_FREE_SLOT>(Option<Arc<Node<K, V, SLOTS>>>);

/// A node is never empty, and all leaves have the same depth.
#[derive(Clone)]
struct Node<K, V, const SLOTS: usize> {
    items: Items<K, V, SLOTS>,
    cache: Cache<SLOTS>,
}

#[derive(Clone)]
enum Items<K, V, const SLOTS: usize> {
    Leaf(Vec<(K, V)>),
    Branch(Vec<Child<K, V, SLOTS>>),
}

/// A node with a lower bound of its keys. The bound of a branch's first child is not used, and may be outdated.
type Child<K, V, const SLOTS: usize> = (K, Arc<Node<K, V, SLOTS>>);

/// One of the two variants of [`Items`].
type Wrap<K, V, T, const SLOTS: usize> = fn(Vec<(K, T)>) -> Items<K, V, SLOTS>;

impl<K: Ord, V, const SLOTS: usize> Tree<K, V, SLOTS> {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    pub(crate) fn get(&self, key: &K) -> Option<&V> {
        let mut node = self.0.as_ref()?;
        loop {
            match &node.items {
                Items::Leaf(entries) => return position(entries, key).ok().map(|at| &entries[at].1),
                Items::Branch(children) => node = &children[child_for(children, key)].1,
            }
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        Cursor::new(self)
    }

    /// Iterates from the first key for which `is_before` is false.
    pub(crate) fn iter_from<F: Fn(&K) -> bool>(
        &self,
        is_before: F,
    ) -> impl Iterator<Item = (&K, &V)> + use<'_, K, V, SLOTS, F> {
        Cursor::seek(self, is_before)
    }
}

impl<K: Clone + Ord, V: Clone, const SLOTS: usize> Tree<K, V, SLOTS> {
    /// Builds a tree from entries whose keys are strictly ascending.
    pub(crate) fn from_sorted(entries: Vec<(K, V)>) -> Self {
        let mut level = group(entries, Items::Leaf);
        while level.len() > 1 {
            level = group(level, Items::Branch);
        }
        Self(level.pop().map(|(_, root)| root))
    }

    pub(crate) fn insert(&mut self, key: K, value: V) {
        let Some(root) = &mut self.0 else {
            self.0 = Some(Node::new(Items::Leaf(alloc::vec![(key, value)])));
            return;
        };
        if let Some(sibling) = Node::edit(root).insert(key, value) {
            let first = (sibling.0.clone(), Arc::clone(root));
            *root = Node::new(Items::Branch(alloc::vec![first, sibling]));
        }
    }

    pub(crate) fn remove(&mut self, key: &K) -> Option<V> {
        // Do not copy shared nodes for a key that is absent.
        self.get(key)?;
        let value = Node::edit(self.0.as_mut()?).remove(key);
        while let Some(root) = &self.0 {
            self.0 = match &root.items {
                Items::Branch(children) if children.len() == 1 => Some(Arc::clone(&children[0].1)),
                items if items.width() == 0 => None,
                _ => break,
            };
        }
        value
    }

    /// Replaces each value by the result of `change`, or removes its entry if that is `None`.
    pub(crate) fn filter_map(&self, mut change: impl FnMut(&V) -> Option<V>) -> Self {
        Self::from_sorted(self.iter().filter_map(|(key, value)| Some((key.clone(), change(value)?))).collect())
    }

    /// Replaces each entry that differs from `other` by the result of `join`, which receives the value here and the
    /// value there. `None` stands for an absent entry.
    pub(crate) fn merge(&mut self, other: &Self, join: impl Fn(Option<&V>, Option<&V>) -> Option<V>)
    where
        V: PartialEq,
    {
        if self.is_empty() {
            *self = other.filter_map(|there| join(None, Some(there)));
            return;
        }
        let before = self.clone();
        for (key, here, there) in before.differences(other) {
            let joined = join(here, there);
            if joined.as_ref() != here {
                self.set(key, joined);
            }
        }
    }

    /// Inserts a value, or removes the entry for `None`.
    pub(crate) fn set(&mut self, key: &K, value: Option<V>) {
        match value {
            Some(value) => self.insert(key.clone(), value),
            None => _ = self.remove(key),
        }
    }
}

impl<K: Clone + Codec + Ord, V: Clone, const SLOTS: usize> Tree<K, V, SLOTS> {
    /// Encodes the number of entries, and then each key and value in ascending order.
    pub(crate) fn encode(&self, to: &mut dyn FnMut(&[u8]), write: impl Fn(&V, &mut dyn FnMut(&[u8]))) {
        (self.len() as u64).encode(to);
        for (key, value) in self.iter() {
            key.encode(to);
            write(value, to);
        }
    }

    pub(crate) fn decode(
        from: &mut Reader<'_>,
        read: impl Fn(&mut Reader<'_>) -> Result<V, DecodeError>,
    ) -> Result<Self, DecodeError> {
        let mut entries: Vec<(K, V)> = Vec::new();
        for _ in 0..u64::decode(from)? {
            let key = K::decode(from)?;
            if entries.last().is_some_and(|(last, _)| *last >= key) {
                return Err(DecodeError::NonCanonical);
            }
            entries.push((key, read(from)?));
        }
        Ok(Self::from_sorted(entries))
    }
}

impl<K: Clone + Ord, V: Clone, const SLOTS: usize> Node<K, V, SLOTS> {
    fn new(items: Items<K, V, SLOTS>) -> Arc<Self> {
        Arc::new(Self { items, cache: Cache::default() })
    }

    /// Opens a node for modification, and copies it first if it is shared.
    fn edit(node: &mut Arc<Self>) -> &mut Items<K, V, SLOTS> {
        let node = Arc::make_mut(node);
        node.cache = Cache::default();
        &mut node.items
    }
}

impl<K: Clone + Ord, V: Clone, const SLOTS: usize> Items<K, V, SLOTS> {
    fn width(&self) -> usize {
        match self {
            Self::Leaf(entries) => entries.len(),
            Self::Branch(children) => children.len(),
        }
    }

    /// Returns the upper half of the node if it has to be split.
    fn insert(&mut self, key: K, value: V) -> Option<Child<K, V, SLOTS>> {
        match self {
            Self::Leaf(entries) => match position(entries, &key) {
                Ok(at) => {
                    entries[at].1 = value;
                    None
                }
                Err(at) => insert_and_split(entries, at, (key, value), Self::Leaf),
            },
            Self::Branch(children) => {
                let at = child_for(children, &key);
                let sibling = Node::edit(&mut children[at].1).insert(key, value)?;
                insert_and_split(children, at + 1, sibling, Self::Branch)
            }
        }
    }

    fn remove(&mut self, key: &K) -> Option<V> {
        let children = match self {
            Self::Leaf(entries) => return Some(remove_at(entries, position(entries, key).ok()?).1),
            Self::Branch(children) => children,
        };
        let at = child_for(children, key);
        let value = Node::edit(&mut children[at].1).remove(key);
        if children[at].1.items.width() == 0 {
            remove_at(children, at);
        } else {
            merge_if_sparse(children, at + 1);
            merge_if_sparse(children, at);
        }
        value
    }
}

/// Merges the child at `at` into its predecessor if the two are less than half full.
fn merge_if_sparse<K: Clone + Ord, V: Clone, const SLOTS: usize>(children: &mut Vec<Child<K, V, SLOTS>>, at: usize) {
    if at == 0
        || at >= children.len()
        || children[at - 1].1.items.width() + children[at].1.items.width() > MAX_WIDTH / 2
    {
        return;
    }
    let (bound, upper) = remove_at(children, at);
    match (Node::edit(&mut children[at - 1].1), Arc::unwrap_or_clone(upper).items) {
        (Items::Leaf(lower), Items::Leaf(upper)) => append(lower, upper),
        (Items::Branch(lower), Items::Branch(mut upper)) => {
            upper[0].0 = bound;
            append(lower, upper);
        }
        _ => unreachable!("all leaves have the same depth"),
    }
}

fn position<K: Ord, V>(entries: &[(K, V)], key: &K) -> Result<usize, usize> {
    entries.binary_search_by(|(known, _)| known.cmp(key))
}

fn child_for<K: Ord, V>(children: &[(K, V)], key: &K) -> usize {
    children[1..].partition_point(|(bound, _)| bound <= key)
}

// Nodes have no spare capacity, so that a small set takes little memory.

fn insert_and_split<K: Clone + Ord, V: Clone, T, const SLOTS: usize>(
    items: &mut Vec<(K, T)>,
    at: usize,
    item: (K, T),
    wrap: Wrap<K, V, T, SLOTS>,
) -> Option<Child<K, V, SLOTS>> {
    items.reserve_exact(1);
    items.insert(at, item);
    if items.len() <= MAX_WIDTH {
        return None;
    }
    let upper = items.split_off(MAX_WIDTH / 2);
    items.shrink_to_fit();
    Some((upper[0].0.clone(), Node::new(wrap(upper))))
}

fn remove_at<T>(items: &mut Vec<T>, at: usize) -> T {
    let item = items.remove(at);
    items.shrink_to_fit();
    item
}

fn append<T>(lower: &mut Vec<T>, upper: Vec<T>) {
    lower.reserve_exact(upper.len());
    lower.extend(upper);
}

/// Packs sorted items into full nodes.
fn group<K: Clone + Ord, V: Clone, T, const SLOTS: usize>(
    items: Vec<(K, T)>,
    wrap: Wrap<K, V, T, SLOTS>,
) -> Vec<Child<K, V, SLOTS>> {
    let mut nodes = Vec::with_capacity(items.len().div_ceil(MAX_WIDTH));
    let mut items = items.into_iter();
    while items.len() > 0 {
        let mut node = Vec::with_capacity(items.len().min(MAX_WIDTH));
        node.extend(items.by_ref().take(MAX_WIDTH));
        nodes.push((node[0].0.clone(), Node::new(wrap(node))));
    }
    nodes
}

impl<K, V, const SLOTS: usize> Default for Tree<K, V, SLOTS> {
    fn default() -> Self {
        Self(None)
    }
}

impl<K, V, const SLOTS: usize> Clone for Tree<K, V, SLOTS> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<K: Ord, V: PartialEq, const SLOTS: usize> PartialEq for Tree<K, V, SLOTS> {
    fn eq(&self, other: &Self) -> bool {
        self.differences(other).next().is_none()
    }
}

impl<K: Ord, V: Eq, const SLOTS: usize> Eq for Tree<K, V, SLOTS> {}

impl<K: fmt::Debug + Ord, V: fmt::Debug, const SLOTS: usize> fmt::Debug for Tree<K, V, SLOTS> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}
