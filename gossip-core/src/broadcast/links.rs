//! The links of a node to its neighbours.

use core::time::Duration;

use gossip_collections::SmallVec;

use super::estimate::PathEstimate;
use super::interests::Interests;
use super::load::Burden;
use super::outbox::Outbox;
use super::slots::{LinkSlot, MAX_LINKS, Slots};
use super::spacing::Spacing;
use super::tries::Tries;
use crate::identity::Identity;
use crate::membership::MemberIndex;
use crate::time::Instant;
use crate::wire::overlay::Advert;

/// Least time between two measurements of a path that seems longer than before.
const MEASURED_FOR: Duration = Duration::from_secs(10);

/// Reason why this node wants a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Choice {
    /// The path is short.
    Near,
    /// Any member will do. Links between near members alone would not hold the cluster together.
    Random,
}

/// A link to a neighbour.
#[derive(Debug)]
pub(super) struct Link<P> {
    pub(super) row: MemberIndex,
    pub(super) member: Identity,
    pub(super) addr: P,
    /// Reason why this node wants the link, if it does.
    pub(super) mine: Option<Choice>,
    /// Whether the neighbour wants the link.
    pub(super) theirs: bool,
    pub(super) way: PathEstimate,
    pub(super) heard: Instant,
    /// When the path was last measured by a short packet.
    pub(super) measured: Instant,
    /// The open question whether the link still exists.
    pub(super) check: Option<Tries>,
    /// Last advert of the neighbour, and when it came.
    pub(super) advert: Option<Advert>,
    pub(super) advert_at: Instant,
    /// Last advert sent to the neighbour. `None`: a new one has to be sent.
    pub(super) told: Option<Advert>,
    /// Minimum time between adverts to the neighbour.
    pub(super) adverts: Spacing,
    /// Whether this node is the neighbour's parent in the tree.
    pub(super) child: bool,
    pub(super) burden: Burden,
    pub(super) outbox: Outbox,
    /// Topics wanted behind the link, and those announced to the neighbour. `None`: nothing announced, which means all.
    pub(super) wanted: Interests,
    pub(super) told_wanted: Option<Interests>,
}

impl<P> Link<P> {
    /// Creates a link that neither side wants yet.
    pub(super) fn new(now: Instant, row: MemberIndex, member: Identity, addr: P, way: PathEstimate) -> Self {
        Self {
            row,
            member,
            addr,
            mine: None,
            theirs: false,
            way,
            heard: now,
            measured: now,
            check: None,
            advert: None,
            advert_at: now,
            told: None,
            adverts: Spacing::default(),
            child: false,
            burden: Burden::default(),
            outbox: Outbox::default(),
            wanted: Interests::All,
            told_wanted: None,
        }
    }

    /// Whether the last messages made the path seem longer than it was when measured.
    pub(super) fn is_in_doubt(&self, now: Instant, last_message: Instant) -> bool {
        self.way.seems_longer() && last_message > self.measured && now >= self.measured + MEASURED_FOR
    }
}

/// All links of a node.
#[derive(Debug)]
pub(super) struct Links<P> {
    slots: SmallVec<[Option<Link<P>>; 0]>,
}

impl<P: Eq> Links<P> {
    pub(super) fn new() -> Self {
        Self { slots: SmallVec::new() }
    }

    pub(super) fn get(&self, slot: LinkSlot) -> Option<&Link<P>> {
        self.slots.get(usize::from(slot))?.as_ref()
    }

    pub(super) fn get_mut(&mut self, slot: LinkSlot) -> Option<&mut Link<P>> {
        self.slots.get_mut(usize::from(slot))?.as_mut()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (LinkSlot, &Link<P>)> {
        self.slots.iter().enumerate().filter_map(|(slot, link)| Some((slot as LinkSlot, link.as_ref()?)))
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (LinkSlot, &mut Link<P>)> {
        self.slots.iter_mut().enumerate().filter_map(|(slot, link)| Some((slot as LinkSlot, link.as_mut()?)))
    }

    pub(super) fn len(&self) -> usize {
        self.slots.iter().flatten().count()
    }

    /// Returns the timeout of the slowest neighbour. Waits for news from the neighbours are multiples of it.
    pub(super) fn patience(&self) -> Duration {
        self.iter().map(|(_, link)| link.way.timeout()).max().unwrap_or_default()
    }

    pub(super) fn all(&self) -> Slots {
        self.iter().map(|(slot, _)| slot).collect()
    }

    pub(super) fn find(&self, row: MemberIndex) -> Option<LinkSlot> {
        self.iter().find(|(_, link)| link.row == row).map(|(slot, _)| slot)
    }

    /// Adds a link. Returns `None` if there is no room.
    pub(super) fn insert(&mut self, link: Link<P>) -> Option<LinkSlot> {
        let free = self.slots.iter().position(Option::is_none);
        let at = free.unwrap_or(self.slots.len());
        if at >= MAX_LINKS {
            return None;
        }
        if at == self.slots.len() {
            self.slots.push(None);
        }
        self.slots[at] = Some(link);
        Some(at as LinkSlot)
    }

    pub(super) fn remove(&mut self, slot: LinkSlot) -> Option<Link<P>> {
        self.slots.get_mut(usize::from(slot))?.take()
    }
}
