//! Indices (*slots*) that identify the links to neighbours, and bit sets of them.

/// Maximum number of links of a node.
pub(crate) const MAX_LINKS: usize = 12;

/// The index of a link, which may be reused after the link is removed.
pub(crate) type LinkSlot = u8;

/// A set of links, one bit each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Slots(u16);

impl Slots {
    pub(crate) fn contains(self, slot: LinkSlot) -> bool {
        self.0 >> slot & 1 == 1
    }

    pub(crate) fn insert(&mut self, slot: LinkSlot) {
        self.0 |= 1 << slot;
    }

    pub(crate) fn remove(&mut self, slot: LinkSlot) {
        self.0 &= !(1 << slot);
    }

    pub(crate) fn without(self, others: Self) -> Self {
        Self(self.0 & !others.0)
    }

    pub(crate) fn union(self, others: Self) -> Self {
        Self(self.0 | others.0)
    }

    pub(crate) fn len(self) -> usize {
        self.0.count_ones() as usize
    }

    pub(crate) fn iter(self) -> impl DoubleEndedIterator<Item = LinkSlot> {
        (0..MAX_LINKS as LinkSlot).filter(move |slot| self.contains(*slot))
    }
}

impl FromIterator<LinkSlot> for Slots {
    fn from_iter<I: IntoIterator<Item = LinkSlot>>(slots: I) -> Self {
        slots.into_iter().fold(Self::default(), |mut all, slot| {
            all.insert(slot);
            all
        })
    }
}
