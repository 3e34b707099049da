//! The links of a node to its neighbours.

use core::time::Duration;

use gossip_collections::SmallVec;

use super::estimate::PathEstimate;
use super::slots::{LinkSlot, MAX_LINKS, Slots};
use super::spacing::Spacing;
use super::tries::Tries;
use crate::broadcast::push::outbox::Outbox;
use crate::broadcast::topics::interests::Interests;
use crate::broadcast::tree::load::Burden;
use crate::identity::Identity;
use crate::membership::MemberIndex;
use crate::time::Instant;
use crate::wire::overlay::Advert;

/// Least time between two measurements of a path that seems longer than before.
const MEASURED_FOR: Duration = Duration::from_secs(10);
/// Number of adverts on a new link that say whether this node confirms and streams payloads.
pub(crate) const GREETINGS: u8 = 6;

/// Reason why this node wants a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Choice {
    /// The path is short.
    Near,
    /// Any member will do. Links between near members alone would not hold the cluster together.
    Random,
}

/// A link to a neighbour.
#[derive(Debug)]
pub(crate) struct Link<P> {
    pub(crate) row: MemberIndex,
    pub(crate) member: Identity,
    pub(crate) addr: P,
    /// Reason why this node wants the link, if it does.
    pub(crate) mine: Option<Choice>,
    /// Whether the neighbour wants the link.
    pub(crate) theirs: bool,
    pub(crate) path: PathEstimate,
    pub(crate) heard: Instant,
    /// When the path was last measured by a short packet.
    pub(crate) measured: Instant,
    /// The open question whether the link still exists.
    pub(crate) check: Option<Tries>,
    /// Last advert of the neighbour, and when it came.
    pub(crate) advert: Option<Advert>,
    pub(crate) advert_at: Instant,
    /// Last advert sent to the neighbour. `None`: a new one has to be sent.
    pub(crate) told: Option<Advert>,
    /// Minimum time between adverts to the neighbour.
    pub(crate) adverts: Spacing,
    /// Number of further adverts that get a greeting.
    pub(crate) greetings: u8,
    /// Whether this node is the neighbour's parent in the tree.
    pub(crate) child: bool,
    pub(crate) burden: Burden,
    pub(crate) outbox: Outbox,
    /// Topics wanted behind the link, and those announced to the neighbour. `None`: nothing announced, which means all.
    pub(crate) wanted: Interests,
    pub(crate) told_wanted: Option<Interests>,
}

impl<P> Link<P> {
    /// Creates a link that neither side wants yet.
    pub(crate) fn new(now: Instant, row: MemberIndex, member: Identity, addr: P, path: PathEstimate) -> Self {
        Self {
            row,
            member,
            addr,
            mine: None,
            theirs: false,
            path,
            heard: now,
            measured: now,
            check: None,
            advert: None,
            advert_at: now,
            told: None,
            adverts: Spacing::default(),
            greetings: GREETINGS,
            child: false,
            burden: Burden::default(),
            outbox: Outbox::default(),
            wanted: Interests::All,
            told_wanted: None,
        }
    }

    /// Whether the last messages made the path seem longer than it was when measured.
    pub(crate) fn is_in_doubt(&self, now: Instant, last_message: Instant) -> bool {
        self.path.seems_longer() && last_message > self.measured && now >= self.measured + MEASURED_FOR
    }
}

/// All links of a node.
#[derive(Debug)]
pub(crate) struct Links<P> {
    slots: SmallVec<[Option<Link<P>>; 0]>,
}

impl<P: Eq> Links<P> {
    pub(crate) fn new() -> Self {
        Self { slots: SmallVec::new() }
    }

    pub(crate) fn get(&self, slot: LinkSlot) -> Option<&Link<P>> {
        self.slots.get(usize::from(slot))?.as_ref()
    }

    pub(crate) fn get_mut(&mut self, slot: LinkSlot) -> Option<&mut Link<P>> {
        self.slots.get_mut(usize::from(slot))?.as_mut()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (LinkSlot, &Link<P>)> {
        self.slots.iter().enumerate().filter_map(|(slot, link)| Some((slot as LinkSlot, link.as_ref()?)))
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (LinkSlot, &mut Link<P>)> {
        self.slots.iter_mut().enumerate().filter_map(|(slot, link)| Some((slot as LinkSlot, link.as_mut()?)))
    }

    pub(crate) fn len(&self) -> usize {
        self.slots.iter().flatten().count()
    }

    /// Returns the timeout of the slowest neighbour. Waits for news from the neighbours are multiples of it.
    pub(crate) fn patience(&self) -> Duration {
        self.iter().map(|(_, link)| link.path.timeout()).max().unwrap_or_default()
    }

    pub(crate) fn all(&self) -> Slots {
        self.iter().map(|(slot, _)| slot).collect()
    }

    pub(crate) fn find(&self, row: MemberIndex) -> Option<LinkSlot> {
        self.iter().find(|(_, link)| link.row == row).map(|(slot, _)| slot)
    }

    /// Adds a link. Returns `None` if there is no room.
    pub(crate) fn insert(&mut self, link: Link<P>) -> Option<LinkSlot> {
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

    pub(crate) fn remove(&mut self, slot: LinkSlot) -> Option<Link<P>> {
        self.slots.get_mut(usize::from(slot))?.take()
    }
}
