//! The *item* of a key, which is a replica's complete state of that key. See [`crate::kv`] for dots and heads.
//!
//! The store keeps each item as a [`StoredItem`], which is compact in the common case of a single plain value.

use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::sync::Arc;
use core::ops::Deref;

use bytes::Bytes;
use gossip_collections::SmallVec;
#[cfg(feature = "values")]
use gossip_crdt::internal::RetireExt as _;
use gossip_crdt::{Codec as _, Dot, Stamp};

use super::content::{Blob, MIN_ZERO_COPY_LEN, winner};
use crate::identity::{Identity, NodeId};
use crate::kv::own;
use crate::time::Instant;

/// A replica's complete state of one key.
pub(crate) type Item = gossip_crdt::Keyed<Identity, Blob, Instant>;

/// Returns the number of milliseconds from `now` until `expires`, or `None` if there is no expiry time.
pub(crate) fn expires_in(expires: Option<Instant>, now: Instant) -> Option<u64> {
    expires.map(|at| u64::try_from(at.since(now).as_millis()).unwrap_or(u64::MAX - 1))
}

/// Whether member `id` made all of the writes that the item references.
pub(crate) fn is_of(item: &Item, id: NodeId) -> bool {
    // The heads and the past cover every write in the content.
    item.heads().iter().copied().chain(item.past()).all(|dot| dot.writer.id == id)
        || item.dots().iter().all(|dot| dot.writer.id == id)
}

/// Returns the size of the item's ledgers, which hold the totals of retired writers in counters and sketches.
/// Ledgers do not count towards `kv.max_value`.
#[cfg(feature = "values")]
pub(crate) fn ledger_bytes(item: &Item) -> usize {
    item.heads().first().map_or(0, |head| item.content().census(&head.writer).ledger_bytes)
}

#[cfg(not(feature = "values"))]
pub(crate) const fn ledger_bytes(_: &Item) -> usize {
    0
}

/// Returns the number of the item's bytes that count towards `max_value`.
///
/// If the content exceeds the limit, its metadata is not counted, so that a counter at the size limit can still be
/// deleted or replaced. Deleting a counter can make it larger, because the deletion records each per-writer total that
/// it removes, and versions up to 0.1.4 also keep the total itself.
#[cfg_attr(not(feature = "values"), expect(unused_variables, reason = "there are no counters"))]
pub(crate) fn counted_size(item: &Item, max_value: usize) -> usize {
    let size = item.content().size();
    #[cfg(feature = "values")]
    if let Some(head) = item.heads().first().filter(|_| size > max_value) {
        let census = item.content().census(&head.writer);
        return size.saturating_sub(census.ledger_bytes + census.start_bytes + 2 * census.removed_bytes.min(max_value));
    }
    size
}

/// The in-memory representation of an item.
///
/// - `Plain` is a single value from a single write, without a TTL. It takes a quarter of the space of the general
///   form.
/// - `Successor` is a `Plain` value that also records the writes of other writers that it has superseded.
/// - `Rich` is any other item.
#[derive(Debug)]
pub(crate) enum StoredItem {
    Plain { writer: Arc<Identity>, counter: u64, stamp: Stamp, value: Value },
    Successor(Box<Successor>),
    Rich(Box<Item>),
}

#[derive(Debug)]
pub(crate) struct Successor {
    plain: StoredItem,
    past: Box<[Dot<Identity>]>,
}

/// Returns the dot, timestamp and value of an item that consists of a single plain value without a TTL.
pub(super) fn permanent_value(item: &Item) -> Option<(Dot<Identity>, Stamp, &Blob)> {
    let mut values = item.content().as_register().filter(|_| item.expires.is_none())?.values();
    let (dot, stamp, value) = values.next()?;
    (values.next().is_none() && item.heads() == [*dot]).then_some((*dot, stamp, value))
}

/// The bytes of a [`StoredItem::Plain`] item.
#[derive(Debug)]
pub(crate) enum Value {
    /// A short value. Each reader gets a copy, which avoids the memory overhead of reference counts.
    Short(Box<[u8]>),
    /// A long value. Readers share it without copying.
    Long(Box<Blob>),
}

const _: () = assert!(size_of::<Value>() == size_of::<Box<[u8]>>());

impl Value {
    fn new(blob: &Blob) -> Self {
        if blob.len() < MIN_ZERO_COPY_LEN {
            Self::Short(Box::from(&**blob))
        } else {
            Self::Long(Box::new(blob.clone()))
        }
    }

    /// Replaces the value, reusing the allocation if possible.
    pub(crate) fn set(&mut self, value: &[u8]) {
        match self {
            Self::Short(stored) if stored.len() == value.len() => stored.copy_from_slice(value),
            _ => *self = value.into(),
        }
    }

    fn to_blob(&self) -> Blob {
        match self {
            Self::Short(bytes) => Blob::from(&**bytes),
            Self::Long(blob) => Blob::clone(blob),
        }
    }
}

impl From<&[u8]> for Value {
    fn from(value: &[u8]) -> Self {
        if value.len() < MIN_ZERO_COPY_LEN { Self::Short(value.into()) } else { Self::Long(Box::new(value.into())) }
    }
}

impl Deref for Value {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Self::Short(bytes) => bytes,
            Self::Long(blob) => blob,
        }
    }
}

impl StoredItem {
    /// Converts an item to its stored form. `intern_writer` returns the shared copy of a writer's identity.
    pub(crate) fn new(item: Item, intern_writer: impl FnOnce(Identity) -> Arc<Identity>) -> Self {
        let Some((dot, stamp, value)) = permanent_value(&item) else { return Self::Rich(Box::new(item)) };
        let plain =
            Self::Plain { writer: intern_writer(dot.writer), counter: dot.counter, stamp, value: Value::new(value) };
        let past: Box<[_]> = item.past().collect();
        if past.is_empty() { plain } else { Self::Successor(Box::new(Successor { plain, past })) }
    }

    /// Returns an owned copy of the item in its general form, which can be modified or merged.
    pub(crate) fn open(&self) -> Item {
        match self {
            Self::Plain { writer, counter, stamp, value } => {
                Item::value(Dot::new(**writer, *counter), *stamp, value.to_blob())
            }
            Self::Successor(successor) => {
                let mut item = successor.plain.open();
                successor.past.iter().for_each(|dot| item.outlived(dot));
                item
            }
            Self::Rich(item) => Item::clone(item),
        }
    }

    /// Returns the item in its general form for reading, without copying a set or map.
    pub(crate) fn view(&self) -> Cow<'_, Item> {
        match self {
            Self::Rich(item) => Cow::Borrowed(item),
            _ => Cow::Owned(self.open()),
        }
    }

    pub(crate) fn heads(&self) -> SmallVec<Dot<Identity>, 2> {
        match self {
            Self::Plain { writer, counter, .. } => SmallVec::from_iter([Dot::new(**writer, *counter)]),
            Self::Successor(successor) => successor.plain.heads(),
            Self::Rich(item) => SmallVec::from(item.heads()),
        }
    }

    /// Returns the key's latest writes, and all earlier ones that still contribute to its content.
    pub(crate) fn dots(&self) -> SmallVec<Dot<Identity>, 2> {
        match self {
            Self::Plain { .. } | Self::Successor(_) => self.heads(),
            Self::Rich(item) => item.dots(),
        }
    }

    pub(crate) fn is_visible(&self) -> bool {
        match self {
            Self::Plain { .. } | Self::Successor(_) => true,
            Self::Rich(item) => item.is_visible(),
        }
    }

    /// Returns the same value as [`Self::value`], as owned bytes. A long value is not copied.
    pub(crate) fn bytes(&self, own: bool) -> Option<Bytes> {
        let blob = match self {
            Self::Plain { value, .. } => value.to_blob(),
            Self::Successor(successor) => return successor.plain.bytes(own),
            Self::Rich(item) => winner(item.content().siblings()?, own)?.1.clone(),
        };
        let len = own::payload(own, &blob).len();
        Some(Bytes::from(blob).slice(..len))
    }

    /// Returns the value that readers see and the write that set it, or `None` if the key has no plain value. If
    /// `own` is true, the key has an owner and any trailing signature is stripped from the value.
    pub(crate) fn value(&self, own: bool) -> Option<(Dot<Identity>, &[u8])> {
        match self {
            Self::Plain { writer, counter, value, .. } => {
                Some((Dot::new(**writer, *counter), own::payload(own, value)))
            }
            Self::Successor(successor) => successor.plain.value(own),
            Self::Rich(item) => {
                winner(item.content().siblings()?, own).map(|(dot, value)| (*dot, own::payload(own, value)))
            }
        }
    }
}
