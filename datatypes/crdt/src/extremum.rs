//! Max and min registers: CRDTs that keep the largest or smallest value written.

use core::fmt::Debug;

use crate::codec::{Codec, DecodeError, Reader};
use crate::context::Context;
use crate::dot::{DotAllocator, Writer};
use crate::store::Dots;
use crate::value::{Value, kept_in};

macro_rules! extremum {
    ($name:ident, $best:ident, $beats:tt, $doc:literal) => {
        #[doc = $doc]
        ///
        /// Concurrent writes are kept side by side, at most one per writer, until a writer that has seen them replaces
        /// them.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub struct $name<W: Writer, T> {
            written: Dots<W, T>,
        }

        impl<W: Writer, T: Clone + Ord> $name<W, T> {
            /// Writes a value if it is better than all values seen here. Returns whether it was written.
            pub fn set(&mut self, allocator: &mut DotAllocator<'_, W>, value: T) -> bool {
                let is_better = self.get().is_none_or(|best| value $beats *best);
                if is_better {
                    self.written.replace(&allocator.dot(), value);
                }
                is_better
            }

            /// The best value. None if nothing was written since the last reset.
            pub fn get(&self) -> Option<&T> {
                self.written.iter().map(|(_, value)| value).$best()
            }
        }

        impl<W: Writer, T: Clone> Default for $name<W, T> {
            fn default() -> Self {
                Self { written: Dots::default() }
            }
        }

        impl<W: Writer, T: Clone + Codec + Debug + Ord> Value<W> for $name<W, T> {
            kept_in!(written);

            fn reset(&mut self, _: &mut DotAllocator<'_, W>) {
                self.written.clear();
            }
        }

        impl<W: Writer, T: Codec> Codec for $name<W, T> {
            fn encode(&self, to: &mut dyn FnMut(&[u8])) {
                self.written.encode(to, T::encode);
            }

            fn decode(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
                Ok(Self { written: Dots::decode(from, T::decode)? })
            }
        }
    };
}

extremum!(Max, max, >, "The largest value that was written.");
extremum!(Min, min, <, "The smallest value that was written.");
