//! Iterates over a tree, or over the differences between two trees.

use alloc::vec::Vec;
use core::cmp::Ordering;

use super::{Items, Node, Tree};

/// A position in a tree.
pub(super) struct Cursor<'a, K, V, const SLOTS: usize> {
    /// The rest of the current leaf.
    entries: &'a [(K, V)],
    /// The subtrees that follow the current leaf, the next one last.
    subtrees: Vec<&'a Node<K, V, SLOTS>>,
}

impl<'a, K, V, const SLOTS: usize> Cursor<'a, K, V, SLOTS> {
    const END: Self = Self { entries: &[], subtrees: Vec::new() };

    pub(super) fn new(tree: &'a Tree<K, V, SLOTS>) -> Self {
        let mut cursor = Self::END;
        if let Some(root) = &tree.0 {
            cursor.open(root);
        }
        cursor
    }

    /// Starts at the first key for which `is_before` is false.
    pub(super) fn seek(tree: &'a Tree<K, V, SLOTS>, is_before: impl Fn(&K) -> bool) -> Self {
        let mut cursor = Self::END;
        let mut next = tree.0.as_deref();
        while let Some(node) = next.take() {
            match &node.items {
                Items::Leaf(entries) => cursor.entries = &entries[entries.partition_point(|(key, _)| is_before(key))..],
                Items::Branch(children) => {
                    let at = children[1..].partition_point(|(bound, _)| is_before(bound));
                    cursor.subtrees.extend(children[at + 1..].iter().rev().map(|(_, child)| &**child));
                    next = Some(&children[at].1);
                }
            }
        }
        cursor
    }

    fn open(&mut self, node: &'a Node<K, V, SLOTS>) {
        match &node.items {
            Items::Leaf(entries) => self.entries = entries,
            Items::Branch(children) => self.subtrees.extend(children.iter().rev().map(|(_, child)| &**child)),
        }
    }

    /// Returns the subtree that comes next, unless the current leaf has more entries.
    fn next_subtree(&self) -> Option<&'a Node<K, V, SLOTS>> {
        self.subtrees.last().copied().filter(|_| self.entries.is_empty())
    }

    fn descend(&mut self) {
        if let Some(node) = self.subtrees.pop() {
            self.open(node);
        }
    }
}

impl<'a, K, V, const SLOTS: usize> Iterator for Cursor<'a, K, V, SLOTS> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        while self.next_subtree().is_some() {
            self.descend();
        }
        self.entries.split_off_first().map(|(key, value)| (key, value))
    }
}

impl<K, V, const SLOTS: usize> Node<K, V, SLOTS> {
    fn height(&self) -> usize {
        match &self.items {
            Items::Leaf(_) => 0,
            Items::Branch(children) => 1 + children[0].1.height(),
        }
    }
}

impl<K: Ord, V: PartialEq, const SLOTS: usize> Tree<K, V, SLOTS> {
    /// Returns each key whose entry differs between the two trees, with its value here and its value in `other`.
    pub(crate) fn differences<'a>(
        &'a self,
        other: &'a Self,
    ) -> impl Iterator<Item = (&'a K, Option<&'a V>, Option<&'a V>)> {
        let is_same = self.0.as_deref().zip(other.0.as_deref()).is_some_and(|(a, b)| core::ptr::eq(a, b));
        let (mut here, mut there) =
            if is_same { (Cursor::END, Cursor::END) } else { (Cursor::new(self), Cursor::new(other)) };
        let pairs = core::iter::from_fn(move || {
            skip_shared(&mut here, &mut there);
            let order = match (here.entries.first(), there.entries.first()) {
                (Some((a, _)), Some((b, _))) => a.cmp(b),
                (Some(_), None) => Ordering::Less,
                (None, _) => Ordering::Greater,
            };
            let ours = if order.is_le() { here.next() } else { None };
            let theirs = if order.is_ge() { there.next() } else { None };
            let (key, _) = ours.or(theirs)?;
            Some((key, ours.map(|(_, value)| value), theirs.map(|(_, value)| value)))
        });
        pairs.filter(|(_, ours, theirs)| ours != theirs)
    }
}

/// Advances each cursor to an entry or to its end, and skips the subtrees that come next in both.
fn skip_shared<K, V, const SLOTS: usize>(here: &mut Cursor<'_, K, V, SLOTS>, there: &mut Cursor<'_, K, V, SLOTS>) {
    loop {
        match (here.next_subtree(), there.next_subtree()) {
            (None, None) => return,
            (Some(ours), Some(theirs)) if core::ptr::eq(ours, theirs) => {
                here.subtrees.pop();
                there.subtrees.pop();
            }
            // The taller subtree may contain the other one.
            (Some(ours), Some(theirs)) if ours.height() < theirs.height() => there.descend(),
            (Some(_), _) => here.descend(),
            (None, Some(_)) => there.descend(),
        }
    }
}
