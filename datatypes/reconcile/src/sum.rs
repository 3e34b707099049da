//! The item count and additive fingerprint of a key range.

use crate::cell::Cell;

/// The sum of the items of a range.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Sum {
    /// Number of items.
    pub(crate) items: u32,
    pub(crate) cell: Cell,
}

impl Sum {
    pub(crate) fn add(&mut self, other: Self) {
        self.items += other.items;
        self.cell.add(other.cell);
    }

    pub(crate) fn minus(self, other: Self) -> Self {
        Self { items: self.items.saturating_sub(other.items), cell: self.cell.minus(other.cell) }
    }
}
