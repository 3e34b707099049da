//! An oracle for the key-value map. It knows every accepted write, and the earlier writes of the key that its writer
//! had seen. It shares no code and no concepts with the protocol, and relies only on the order of observations.
//!
//! A write is *causally overwritten* by a later write of its key from a node that had seen it. If both change only a
//! piece of the key, it must be the same piece. A node that applies a write has thereby seen everything of the key that
//! its writer had seen.

use std::collections::{BTreeMap, BTreeSet};

use gossip_core::Instant;

use super::Cluster;
use crate::trace::Piece;

#[derive(Debug)]
pub(super) struct Oracle {
    nodes: usize,
    writes: Vec<Write>,
    by_key: BTreeMap<usize, Vec<usize>>,
    /// By key and piece.
    by_piece: BTreeMap<(usize, Option<usize>), Vec<usize>>,
    /// By node: time since when its memory has been unbroken.
    remembers_since: Vec<Instant>,
    /// By node: the writes that it holds as live entries at the end.
    contents: BTreeMap<usize, Vec<usize>>,
}

#[derive(Debug)]
pub(super) struct Write {
    key: usize,
    /// The piece of the key that it changes. `None` for the whole key.
    piece: Option<usize>,
    pub(super) at: Instant,
    /// Whether it removed the key or the piece.
    removed: bool,
    /// Earlier writes of the key that its writer had seen, ascending.
    past: Vec<usize>,
    /// By node: time since when its present memory includes this write or a successor.
    seen: Vec<Option<Instant>>,
}

impl Oracle {
    pub(super) fn new(nodes: usize) -> Self {
        Self {
            nodes,
            writes: Vec::new(),
            by_key: BTreeMap::new(),
            by_piece: BTreeMap::new(),
            remembers_since: vec![Instant::ZERO; nodes],
            contents: BTreeMap::new(),
        }
    }

    /// Clears a node's memory. From now on it knows only the writes that it applies.
    pub(super) fn forget(&mut self, at: Instant, node: usize) {
        self.remembers_since[node] = at;
        self.writes.iter_mut().for_each(|write| write.seen[node] = None);
    }

    /// Records an accepted write. Writes are numbered from 0 in this order.
    pub(super) fn written(&mut self, at: Instant, node: usize, key: usize, deleted: bool, piece: Option<Piece>) {
        let write = self.writes.len();
        let siblings = self.by_key.entry(key).or_default();
        let past = siblings.iter().copied().filter(|sibling| self.writes[*sibling].seen[node].is_some()).collect();
        siblings.push(write);
        let (removed, piece) = (piece.map_or(deleted, |piece| piece.removed), piece.map(|piece| piece.number));
        self.by_piece.entry((key, piece)).or_default().push(write);
        self.writes.push(Write { key, piece, at, removed, past, seen: vec![None; self.nodes] });
        self.applied(at, node, write);
    }

    pub(super) fn applied(&mut self, at: Instant, node: usize, write: usize) {
        let past = std::mem::take(&mut self.writes[write].past);
        for seen in past.iter().chain([&write]) {
            self.writes[*seen].seen[node].get_or_insert(at);
        }
        self.writes[write].past = past;
    }

    pub(super) fn hold(&mut self, node: usize, writes: &[usize]) {
        self.contents.insert(node, writes.to_vec());
    }

    pub(super) fn writes(&self) -> &[Write] {
        &self.writes
    }

    /// Number of keys, or pieces of them, that are live on some node at the end although deletes that are not forgotten
    /// had seen all their writes.
    pub(super) fn resurrected(&self, cluster: &Cluster) -> usize {
        let alive = self.held_at_the_end(cluster);
        let is_resurrected = |siblings: &&Vec<usize>| {
            let covers = |delete: &usize, write: &usize| self.writes[*delete].past.contains(write);
            let deletes = || siblings.iter().filter(|w| self.writes[**w].removed && self.is_remembered(**w, cluster));
            let mut sets = siblings.iter().filter(|write| !self.writes[**write].removed);
            siblings.iter().any(|write| alive.contains(write)) && sets.all(|set| deletes().any(|d| covers(d, set)))
        };
        self.by_piece.values().filter(is_resurrected).count()
    }

    /// Number of writes, except removals, that a live node remembers and nothing overwrote, but none holds at the end.
    pub(super) fn lost(&self, cluster: &Cluster) -> usize {
        let alive = self.held_at_the_end(cluster);
        let same = |write: &Write, past: &usize| self.writes[*past].piece == write.piece;
        let overwrites =
            |write: &'_ Write| write.past.iter().copied().filter(|past| same(write, past)).collect::<Vec<_>>();
        let overwritten = self.writes.iter().flat_map(overwrites).collect::<BTreeSet<_>>();
        let is_lost = |write: &usize| {
            !self.writes[*write].removed
                && !overwritten.contains(write)
                && !alive.contains(write)
                && self.is_remembered(*write, cluster)
        };
        (0..self.writes.len()).filter(is_lost).count()
    }

    /// Number of live nodes outside the largest group with the same entries.
    pub(super) fn diverged(&self, cluster: &Cluster) -> usize {
        let mut groups = BTreeMap::<&[usize], usize>::new();
        for (_, contents) in self.contents.iter().filter(|(node, _)| cluster.is_live(**node)) {
            *groups.entry(contents).or_default() += 1;
        }
        groups.values().sum::<usize>() - groups.values().max().copied().unwrap_or(0)
    }

    fn held_at_the_end(&self, cluster: &Cluster) -> BTreeSet<usize> {
        let live = self.contents.iter().filter(|(node, _)| cluster.is_live(**node));
        live.flat_map(|(_, writes)| writes.iter().copied()).collect()
    }

    /// Whether a node that is live at the end has seen the write and kept its memory since.
    fn is_remembered(&self, write: usize, cluster: &Cluster) -> bool {
        let seen = self.writes[write].seen.iter().enumerate();
        seen.filter_map(|(node, seen)| seen.map(|at| (node, at)))
            .any(|(node, at)| cluster.is_live(node) && self.remembers_since[node] <= at)
    }

    /// Whether the key has a concurrent write: one that neither saw this write nor was seen by it.
    pub(super) fn has_rival(&self, write: usize) -> bool {
        let sees = |a: usize, b: usize| self.writes[a].past.contains(&b);
        let siblings = self.by_key[&self.writes[write].key].iter().copied();
        siblings.filter(|other| *other != write).any(|other| !sees(write, other) && !sees(other, write))
    }
}

impl Write {
    /// Earlier writes of the key that its writer had seen, ascending.
    pub(super) fn past(&self) -> &[usize] {
        &self.past
    }

    /// First arrivals at the nodes that are live from the write to the end. `None` if it never arrived.
    pub(super) fn arrivals(&self, cluster: &Cluster) -> Vec<Option<Instant>> {
        let live = (0..self.seen.len()).filter(|node| cluster.live_since(*node, self.at));
        live.map(|node| self.seen[node]).collect()
    }
}
