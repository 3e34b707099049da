//! Registers: a single value, or all values written concurrently.

use crate::clock::Stamp;
use crate::codec::{Codec, DecodeError, Reader};
use crate::context::Context;
use crate::dot::{Dot, DotAllocator, Writer};
use crate::internal::RegisterExt;
use crate::store::Dots;
use crate::value::{Value, kept_in};

/// A register that keeps all values written concurrently: a dotted version vector set (Preguiça et al., "Dotted Version
/// Vectors", 2012) with stamps.
///
/// [`Self::values`] reads it as a multi-value register, [`Self::latest`] as a last-writer-wins register. Stamps only
/// decide between concurrent writes: a writer that has seen a value replaces it, whatever the clocks say.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Register<W: Writer, T> {
    written: Dots<W, (Stamp, T)>,
}

impl<W: Writer, T: Clone> Register<W, T> {
    /// Replaces all values seen here.
    pub fn set(&mut self, allocator: &mut DotAllocator<'_, W>, stamp: Stamp, value: T) {
        self.set_at(&allocator.dot(), stamp, value);
    }

    /// Like `set`, for a write that already has a dot.
    pub(crate) fn set_at(&mut self, dot: &Dot<W>, stamp: Stamp, value: T) {
        self.written.replace(dot, (stamp, value));
    }

    /// Replaces, in place, each value for which `change` returns `Some`.
    pub fn replace(&mut self, mut change: impl FnMut(&T) -> Option<T>) {
        for (_, value) in self.written.iter_mut() {
            if let Some(other) = change(value) {
                *value = other;
            }
        }
    }

    /// The value with the latest stamp. The highest dot breaks ties.
    pub fn latest(&self) -> Option<&T> {
        let latest = self.written.iter().max_by(|(a, (a_stamp, _)), (b, (b_stamp, _))| (a_stamp, a).cmp(&(b_stamp, b)));
        latest.map(|(_, (_, value))| value)
    }

    /// The concurrent values, ascending by dot: usually one, none if the register was never set or was reset.
    pub fn values(&self) -> impl Iterator<Item = (&Dot<W>, Stamp, &T)> {
        self.written.iter().map(|(dot, (stamp, value))| (dot, *stamp, value))
    }
}

impl<W: Writer, T: Clone> Default for Register<W, T> {
    fn default() -> Self {
        Self { written: Dots::default() }
    }
}

impl<W: Writer, T: Clone + Codec + core::fmt::Debug + PartialEq> Value<W> for Register<W, T> {
    kept_in!(written);

    fn reset(&mut self, _: &mut DotAllocator<'_, W>) {
        self.written.clear();
    }
}

impl<W: Writer, T: Codec> Codec for Register<W, T> {
    fn encode(&self, to: &mut dyn FnMut(&[u8])) {
        self.written.encode(to, |(stamp, value), to| {
            to(&stamp.to_u64().to_be_bytes());
            value.encode(to);
        });
    }

    fn decode(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let written = Dots::decode(from, |from| {
            let stamp = from.bytes(8)?.iter().fold(0, |stamp, byte| stamp << 8 | u64::from(*byte));
            Ok((Stamp::from_u64(stamp), T::decode(from)?))
        })?;
        Ok(Self { written })
    }
}

impl<W: Writer, T: Clone> RegisterExt<W> for Register<W, T> {
    fn renew(&mut self, allocator: &mut DotAllocator<'_, W>) {
        for (_, written) in core::mem::take(&mut self.written).iter() {
            self.written.insert(&allocator.dot(), || written.clone());
        }
    }
}
