//! All that is known of a key, and how it is kept in memory.

use alloc::boxed::Box;
use alloc::sync::Arc;
use core::ops::Deref;

use bytes::Bytes;
use gossip_collections::SmallVec;
use gossip_crdt::{Dot, Stamp};

use super::content::{Blob, LONG, winner};
use crate::identity::{Identity, NodeId};
use crate::kv::own;
use crate::time::Instant;

/// All that one replica knows of a key.
pub(crate) type Item = gossip_crdt::Keyed<Identity, Blob, Instant>;

/// Remaining lifetime in milliseconds.
pub(crate) fn expires_in(expires: Option<Instant>, now: Instant) -> Option<u64> {
    expires.map(|at| u64::try_from(at.since(now).as_millis()).unwrap_or(u64::MAX - 1))
}

/// Whether one member made all writes that an item shows.
pub(crate) fn is_of(item: &Item, id: NodeId) -> bool {
    item.dots().iter().all(|dot| dot.writer.id == id)
}

/// An item in memory. The plain form holds a register that was written once, in a quarter of the space.
#[derive(Debug)]
pub(crate) enum Held {
    Plain { writer: Arc<Identity>, counter: u64, stamp: Stamp, value: Value },
    Rich(Box<Item>),
}

/// The value of a plain item.
#[derive(Debug)]
pub(crate) enum Value {
    /// Copied when the item is opened, which saves the counters of a blob.
    Short(Box<[u8]>),
    Long(Box<Blob>),
}

const _: () = assert!(size_of::<Value>() == size_of::<Box<[u8]>>());

impl Value {
    fn new(blob: &Blob) -> Self {
        if blob.len() < LONG { Self::Short(Box::from(&**blob)) } else { Self::Long(Box::new(blob.clone())) }
    }

    /// Replaces the value, in place if possible.
    pub(crate) fn set(&mut self, value: &[u8]) {
        match self {
            Self::Short(held) if held.len() == value.len() => held.copy_from_slice(value),
            _ if value.len() < LONG => *self = Self::Short(value.into()),
            _ => *self = Self::Long(Box::new(value.into())),
        }
    }

    fn to_blob(&self) -> Blob {
        match self {
            Self::Short(bytes) => Blob::from(&**bytes),
            Self::Long(blob) => Blob::clone(blob),
        }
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

impl Held {
    pub(crate) fn new(item: Item, name: impl FnOnce(Identity) -> Arc<Identity>) -> Self {
        match item.as_plain() {
            Some((dot, Some((stamp, value)))) if item.expires.is_none() => {
                Self::Plain { writer: name(dot.writer), counter: dot.counter, stamp, value: Value::new(value) }
            }
            _ => Self::Rich(Box::new(item)),
        }
    }

    pub(crate) fn open(&self) -> Item {
        match self {
            Self::Plain { writer, counter, stamp, value } => {
                Item::value(Dot::new(**writer, *counter), *stamp, value.to_blob())
            }
            Self::Rich(item) => Item::clone(item),
        }
    }

    pub(crate) fn heads(&self) -> SmallVec<[Dot<Identity>; 2]> {
        match self {
            Self::Plain { writer, counter, .. } => SmallVec::from_iter([Dot::new(**writer, *counter)]),
            Self::Rich(item) => SmallVec::from_slice(item.heads()),
        }
    }

    /// Returns the writes that the item shows.
    pub(crate) fn dots(&self) -> SmallVec<[Dot<Identity>; 2]> {
        match self {
            Self::Plain { .. } => self.heads(),
            Self::Rich(item) => item.dots(),
        }
    }

    pub(crate) fn is_visible(&self) -> bool {
        match self {
            Self::Plain { .. } => true,
            Self::Rich(item) => item.is_visible(),
        }
    }

    /// Returns the value of [`Self::value`] without copying a long one.
    pub(crate) fn bytes(&self, own: bool) -> Option<Bytes> {
        let blob = match self {
            Self::Plain { value, .. } => value.to_blob(),
            Self::Rich(item) => winner(item.content().siblings()?, own)?.1.clone(),
        };
        let len = own::seen(own, &blob).len();
        Some(Bytes::from(blob).slice(..len))
    }

    /// Returns the register's value that readers see, and the write that set it. `own` says that the key has an owner.
    pub(crate) fn value(&self, own: bool) -> Option<(Dot<Identity>, &[u8])> {
        match self {
            Self::Plain { writer, counter, value, .. } => Some((Dot::new(**writer, *counter), own::seen(own, value))),
            Self::Rich(item) => {
                winner(item.content().siblings()?, own).map(|(dot, value)| (*dot, own::seen(own, value)))
            }
        }
    }
}
