//! A CRDT value paired with its causal context, the set of writes that the replica has seen.

use crate::codec::{Codec, DecodeError, Reader};
use crate::context::Context;
use crate::dot::{Dot, DotAllocator, Writer};
use crate::value::Value;

/// A replica of one value, or a delta of it: both have the same form.
///
/// To share one context among many values, apply the same steps as this type does to each value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Causal<W: Writer, V> {
    value: V,
    context: Context<W>,
}

impl<W: Writer, V: Value<W>> Causal<W, V> {
    /// A replica that has seen nothing.
    pub fn new() -> Self {
        Self { value: V::default(), context: Context::new() }
    }

    /// Changes the value as `writer` and returns the result of `change`. None if the writer has no dots left.
    pub fn write<R>(&mut self, writer: W, change: impl FnOnce(&mut V, &mut DotAllocator<'_, W>) -> R) -> Option<R> {
        let mut allocator = DotAllocator::new(writer, &mut self.context)?;
        let result = change(&mut self.value, &mut allocator);
        self.value.tidy();
        Some(result)
    }

    /// Merges the state of another replica, or a delta.
    pub fn join(&mut self, other: &Self) {
        self.value.join(&self.context, &other.value, &other.context);
        self.context.join(&other.context);
    }

    /// The changes missing from a replica that has seen at least `known`. Deltas may be lost, repeated, delayed or
    /// reordered.
    pub fn delta(&self, known: &Context<W>) -> Self {
        let mut context = self.context.clone();
        // The delta omits values that the peer already has. Omit their dots too, or it would treat them as removed.
        self.value.dots(&mut |writer, counter| {
            let dot = Dot::new(writer.clone(), counter);
            if known.contains(&dot) {
                context.remove(&dot);
            }
        });
        Self { value: self.value.delta(known), context }
    }

    /// The value.
    pub fn value(&self) -> &V {
        &self.value
    }

    /// The dots seen so far.
    pub fn context(&self) -> &Context<W> {
        &self.context
    }
}

impl<W: Writer, V: Value<W>> Default for Causal<W, V> {
    fn default() -> Self {
        Self::new()
    }
}

/// The context, then the value. The context contains all dots of the value.
impl<W: Writer, V: Value<W>> Codec for Causal<W, V> {
    fn encode(&self, to: &mut dyn FnMut(&[u8])) {
        self.context.encode(to);
        self.value.encode(to);
    }

    fn decode(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let (context, value) = (Context::decode(from)?, V::decode(from)?);
        if value.covered_by(&context) { Ok(Self { value, context }) } else { Err(DecodeError::OutOfRange) }
    }
}
