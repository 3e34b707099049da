//! A test harness for broadcast in isolation. Tests link nodes explicitly, bypassing packet encoding and membership.

use alloc::vec::Vec;
use core::time::Duration;

use gossip_collections::VecDeque;

use super::overlay::estimate::PathEstimate;
use super::overlay::links::{Link, LinkReason};
use super::overlay::slots::LinkSlot;
use super::{Broadcast, Intent};
use crate::config::Config;
use crate::identity::{Identity, NodeId};
use crate::lane::Lane;
use crate::node::Node;
use crate::protocol::{Cx, Protocol as _, Source};
use crate::time::Instant;
use crate::wire::ClusterKey;
use crate::wire::broadcast::Section;
use crate::wire::overlay::Advert;

pub(super) struct Harness {
    pub(super) now: Instant,
    pub(super) nodes: Vec<Node<u64>>,
    /// Adverts in flight, with their sender and receiver.
    pub(super) in_flight: VecDeque<(usize, usize, Advert)>,
    pub(super) dead: Vec<bool>,
}

fn identity(at: usize) -> Identity {
    let mut id = [0; 16];
    id[0] = at as u8 + 1;
    Identity::new(NodeId::from_bytes(id), 1)
}

impl Harness {
    /// Creates `count` nodes. The address of each is its index.
    pub(super) fn new(count: usize) -> Self {
        let now = Instant::from_micros(1_000_000);
        let node = |at: usize| {
            let me = identity(at);
            let mut node = Node::new(me, at as u64, Config::lan(), [at as u8; 32], now).expect("a valid configuration");
            let others: Vec<_> = (0..count).filter(|of| *of != at).map(|of| (identity(of), of as u64)).collect();
            node.assume(now, others.into_iter());
            node
        };
        Self { now, nodes: (0..count).map(node).collect(), in_flight: VecDeque::new(), dead: alloc::vec![false; count] }
    }

    pub(super) fn short(at: usize) -> u32 {
        ClusterKey::new("").short(identity(at))
    }

    /// Returns the live node with the lowest short name.
    pub(super) fn lowest(&self) -> usize {
        (0..self.nodes.len()).filter(|at| !self.dead[*at]).min_by_key(|at| Self::short(*at)).expect("a node")
    }

    pub(super) fn parts(&mut self, at: usize) -> (&mut Broadcast<u64>, Cx<'_, u64>) {
        self.nodes[at].broadcast_parts(self.now)
    }

    /// Links two nodes without a handshake.
    pub(super) fn link(&mut self, a: usize, b: usize, rtt: Duration) {
        for (at, other) in [(a, b), (b, a)] {
            let (broadcast, cx) = self.parts(at);
            let row = cx.table.find(identity(other).id).expect("a member");
            let link = Link::new(cx.now, row, identity(other), other as u64, PathEstimate::new(rtt));
            let link = Link { local_reason: Some(LinkReason::Near), is_wanted_by_peer: true, ..link };
            broadcast.links.insert(link).expect("room for a link");
            broadcast.tree.dirty = true;
        }
    }

    pub(super) fn slot(&mut self, at: usize, of: usize) -> Option<LinkSlot> {
        let (broadcast, cx) = self.parts(at);
        let row = cx.table.find(identity(of).id)?;
        broadcast.links.find(row)
    }

    /// Returns the node at the other end of a link.
    pub(super) fn other(&mut self, at: usize, slot: LinkSlot) -> usize {
        self.parts(at).0.links.get(slot).expect("a link").addr as usize
    }

    /// Runs a node's tree update.
    pub(super) fn update(&mut self, at: usize) {
        let (broadcast, mut cx) = self.parts(at);
        broadcast.update_tree(&mut cx);
        self.collect(at);
    }

    /// Delivers the advert at a position in the queue.
    pub(super) fn deliver(&mut self, position: usize) {
        let Some((from, to, advert)) = self.in_flight.remove(position) else { return };
        self.deliver_advert(from, to, advert);
    }

    pub(super) fn deliver_advert(&mut self, from: usize, to: usize, advert: Advert) {
        if self.dead[to] {
            return;
        }
        let (broadcast, mut cx) = self.parts(to);
        let row = cx.table.find(identity(from).id);
        let addr = from as u64;
        let source = Source { addr: &addr, sender: identity(from), row, max_answer: None, lane: Lane::Datagram };
        broadcast.handle(&mut cx, &source, Section::Advert(advert));
        self.collect(to);
    }

    fn collect(&mut self, at: usize) {
        while let Some((to, intent)) = self.parts(at).0.poll_intent(Lane::Datagram) {
            if let Intent::Advert(advert) = intent {
                self.in_flight.push_back((at, to.addr as usize, advert));
            }
        }
    }

    /// Runs for a while in steps of 5 ms. `arrives` decides for each advert whether it is delivered.
    pub(super) fn run(&mut self, time: Duration, mut arrives: impl FnMut() -> bool) {
        let end = self.now + time;
        while self.now < end {
            self.now += Duration::from_millis(5);
            for at in 0..self.nodes.len() {
                if !self.dead[at] {
                    self.update(at);
                }
            }
            for _ in 0..self.in_flight.len() {
                if arrives() {
                    self.deliver(0);
                } else {
                    self.in_flight.pop_front();
                }
            }
        }
    }

    /// Kills a node, removing its links and marking it as down in all member tables.
    pub(super) fn kill(&mut self, gone: usize) {
        self.dead[gone] = true;
        for at in 0..self.nodes.len() {
            if let Some(slot) = self.slot(at, gone) {
                self.parts(at).0.remove_link(slot);
            }
            if at != gone {
                let (_, cx) = self.parts(at);
                cx.table.mark_left(identity(gone).id);
            }
        }
    }
}
