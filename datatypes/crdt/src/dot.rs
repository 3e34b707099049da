//! Dots, which uniquely identify a write by its writer and sequence number, and the `DotAllocator` that allocates them.

use core::fmt::Debug;

use crate::codec::Codec;
use crate::context::Context;
use crate::internal::DotAllocatorExt;

/// The id of a writer. It must never be used by two writers at a time, nor again after its state was lost. A node that
/// lost its state is a new writer, so include the node's generation in the id.
pub trait Writer: Clone + Codec + Debug + Ord {}

impl<T: Clone + Codec + Debug + Ord> Writer for T {}

/// The identity of a write: its writer and its number among that writer's writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Dot<W> {
    /// The writer.
    pub writer: W,
    /// The number of the write, from 1.
    pub counter: u64,
}

impl<W> Dot<W> {
    /// The write of `writer` with this number, from 1.
    pub fn new(writer: W, counter: u64) -> Self {
        Self { writer, counter }
    }
}

/// Gives each change of one writer its own dot. If two changes shared a dot, neither could be removed alone.
#[derive(Debug)]
pub struct DotAllocator<'a, W: Writer> {
    writer: W,
    last: u64,
    context: &'a mut Context<W>,
    /// See [`DotAllocatorExt::allow_forgetting`].
    pub(crate) may_forget: bool,
}

impl<'a, W: Writer> DotAllocator<'a, W> {
    /// An allocator that records its dots in `context`. None if the writer has fewer than about 2^32 counters left.
    pub fn new(writer: W, context: &'a mut Context<W>) -> Option<Self> {
        let last = context.last(&writer);
        (last < u64::MAX - (1 << 32)).then_some(Self { writer, last, context, may_forget: false })
    }

    #[cfg(feature = "values")]
    pub(crate) fn writer(&self) -> &W {
        &self.writer
    }

    /// A dot that was never used before.
    pub fn dot(&mut self) -> Dot<W> {
        self.last = self.last.saturating_add(1);
        let dot = Dot::new(self.writer.clone(), self.last);
        self.context.insert(&dot);
        dot
    }
}

impl<W: Writer> DotAllocatorExt for DotAllocator<'_, W> {
    fn allow_forgetting(&mut self) {
        self.may_forget = true;
    }
}
