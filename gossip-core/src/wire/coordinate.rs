//! Wire encoding of network coordinates, which predict the round-trip time between members.

use super::codec::{DecodeError, Item, NoSpace, Reader};
use super::writer::Writer;

/// The sender's network coordinate (Vivaldi, SIGCOMM 2004). The estimated round-trip time between two members is the
/// distance between their positions plus both of their heights.
///
/// Encoding: position (three axes of 2 bytes, two's complement), height (1 byte), error (1 byte).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Coordinate {
    /// The position on each axis, in units of 16 µs.
    pub position: [i16; 3],
    /// The square root of the sender's height. The height is a latency, in units of 8 µs, that is added to each of the
    /// sender's round trips.
    pub height: u8,
    /// The sender's estimate of its relative error, in units of 1/255. A value of 0 is treated as 1.
    pub error: u8,
}

impl Coordinate {
    #[inline]
    pub(crate) fn to_bytes(self) -> [u8; 8] {
        let [[x0, x1], [y0, y1], [z0, z1]] = self.position.map(i16::to_be_bytes);
        [x0, x1, y0, y1, z0, z1, self.height, self.error]
    }
}

impl Item<'_> for Coordinate {
    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let mut axis = || reader.u16().map(|bits| bits as i16);
        Ok(Self { position: [axis()?, axis()?, axis()?], height: reader.u8()?, error: reader.u8()? })
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        writer.bytes(&self.to_bytes())
    }
}
