//! Encodes and decodes values of all types so that each value shows which writes it includes.
//!
//! Write number `n` adds 2^n to a count, or stores `n` as an element or value. Flags, maxima and minima do not show
//! concurrent writes, so their writes are identified by dots (pairs of a writer and its counter).

use gossip_core::Identity;
use gossip_core::kv::crdt::{Stamp, Value as _};
use gossip_core::kv::{Blob, Content, Typed, VersionAllocator};

/// A set of writes of one key. Bit `n` stands for write number `n`.
pub(super) type Bits = u64;

/// A writer and its counter.
pub(super) type Dot = (Identity, u64);

pub(super) fn numbers(bits: Bits) -> impl Iterator<Item = usize> {
    (0..Bits::BITS as usize).filter(move |number| bits & (1 << number) != 0)
}

pub(super) fn list(bits: Bits) -> String {
    format!("{:?}", numbers(bits).collect::<Vec<_>>())
}

/// The type of a key, or of a map's field. A map has one field for each of its types.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Register,
    Counter,
    Set,
    StrictSet,
    Flag,
    StrictFlag,
    Max,
    Min,
    Sketch,
}

impl Kind {
    pub(super) const ALL: [Self; 9] = [
        Self::Register,
        Self::Counter,
        Self::Set,
        Self::StrictSet,
        Self::Flag,
        Self::StrictFlag,
        Self::Max,
        Self::Min,
        Self::Sketch,
    ];

    /// Whether the value is made of a running total for each writer.
    pub(super) fn is_count(self) -> bool {
        matches!(self, Self::Counter | Self::Sketch)
    }

    pub(super) fn is_set(self) -> bool {
        matches!(self, Self::Set | Self::StrictSet)
    }

    /// Whether a write replaces the writes that its writer sees.
    pub(super) fn replaces(self) -> bool {
        !self.is_count() && !self.is_set()
    }

    pub(super) fn field(self) -> Blob {
        blob(self as usize)
    }

    /// Adds write `number` to the content. Returns its dot, if it replaces the earlier writes.
    pub(super) fn add(
        self,
        content: &mut Content,
        pen: &mut VersionAllocator<'_>,
        stamp: Stamp,
        number: usize,
    ) -> Option<Dot> {
        match self {
            Self::Register => content.register().set(pen, stamp, blob(number)),
            Self::Counter => content.counter().add(pen, 1 << number),
            Self::Set => content.set().add(pen, blob(number)),
            Self::StrictSet => content.strict_set().add(pen, blob(number)),
            Self::Flag => content.flag().enable(pen),
            Self::StrictFlag => content.strict_flag().disable(pen),
            Self::Max => _ = content.max().set(pen, number as i64),
            Self::Min => _ = content.min().set(pen, -(number as i64)),
            Self::Sketch => content.sketch().record(pen, number as u64 % 2, 1 << number),
        }
        dots(content).pop().filter(|_| self.replaces())
    }

    /// Removes the element of write `number` from a set.
    pub(super) fn remove(self, content: &mut Content, pen: &mut VersionAllocator<'_>, number: usize) {
        if self == Self::StrictSet {
            content.strict_set().remove(pen, blob(number));
        } else {
            content.set().remove(&blob(number));
        }
    }
}

pub(super) fn blob(number: usize) -> Blob {
    Blob::from([number as u8].as_slice())
}

fn dots(content: &Content) -> Vec<Dot> {
    let mut dots = Vec::new();
    content.dots(&mut |writer, counter| dots.push((*writer, counter)));
    dots
}

/// Returns the writes that the content includes, or describes a part that no write explains.
pub(super) fn decode(content: &Content, write_of: &dyn Fn(Dot) -> Option<usize>) -> Result<Bits, String> {
    let with_element = |bits: Bits, element: &Blob| bits | (1 << element[0]);
    let mut bits = 0;
    for typed in content.kinds() {
        match typed {
            Typed::Register(register) => bits = register.values().map(|(_, _, value)| value).fold(bits, with_element),
            Typed::Set(set) => bits = set.iter().fold(bits, with_element),
            Typed::StrictSet(set) => bits = set.iter().fold(bits, with_element),
            Typed::Counter(counter) => {
                bits |= Bits::try_from(counter.get()).map_err(|_| format!("the count {}", counter.get()))?;
            }
            Typed::Sketch(sketch) => {
                bits |= Bits::try_from(sketch.count()).map_err(|_| format!("the count {}", sketch.count()))?;
            }
            Typed::Map(map) => {
                for (_, field) in map.iter() {
                    bits |= decode(field, write_of)?;
                }
            }
            _ => {
                for dot in dots(content) {
                    bits |= 1 << write_of(dot).ok_or_else(|| format!("an unknown write in {typed:?}"))?;
                }
            }
        }
    }
    Ok(bits)
}
