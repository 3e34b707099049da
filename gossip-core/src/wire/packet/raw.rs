//! Access to sections before they are decoded. The node uses the tag to check that the sender is trusted to send the
//! section, and to select the protocol that decodes it.

use super::Packet;
use crate::identity::NodeId;
use crate::peer::Peer;
use crate::wire;
use crate::wire::codec::Reader;

/// A section of a validated packet.
///
/// Each decoding method returns `None` if the tag does not belong to its protocol.
#[derive(Clone, Copy)]
pub(crate) struct RawSection<'a> {
    pub(crate) tag: u8,
    reader: Reader<'a>,
}

impl<'a> Packet<'a> {
    /// Returns the sections in order, without decoding them. `sender` is the id that reference 0 stands for.
    #[inline]
    pub(crate) fn raw_sections(&self, sender: NodeId) -> impl Iterator<Item = RawSection<'a>> + use<'a> {
        let ids = self.ids(sender);
        self.bodies().map(move |(tag, body)| RawSection { tag, reader: Reader::checked(body, ids) })
    }
}

impl<'a> RawSection<'a> {
    /// Returns the section's bytes, without its tag and length.
    #[inline]
    pub(crate) fn body(&self) -> &'a [u8] {
        self.reader.rest()
    }

    #[cfg_attr(feature = "fast", inline(always))]
    pub(crate) fn membership<P: Peer>(mut self) -> Option<wire::membership::Section<'a, P>> {
        wire::membership::Section::read(self.tag, &mut self.reader).ok()?
    }

    #[cfg(feature = "direct")]
    #[cfg_attr(feature = "fast", inline(always))]
    pub(crate) fn direct(mut self) -> Option<wire::direct::Section<'a>> {
        wire::direct::Section::read(self.tag, &mut self.reader).ok()?
    }

    #[cfg(feature = "broadcast")]
    #[cfg_attr(feature = "fast", inline(always))]
    pub(crate) fn broadcast(mut self) -> Option<wire::broadcast::Section<'a>> {
        wire::broadcast::Section::read(self.tag, &mut self.reader).ok()?
    }

    #[cfg(feature = "broadcast")]
    #[cfg_attr(feature = "fast", inline(always))]
    pub(crate) fn bulk(mut self) -> Option<wire::bulk::Section<'a>> {
        wire::bulk::Section::read(self.tag, &mut self.reader).ok()?
    }

    #[cfg(feature = "kv")]
    #[cfg_attr(feature = "fast", inline(always))]
    pub(crate) fn kv(mut self) -> Option<wire::kv::Section<'a>> {
        wire::kv::Section::read(self.tag, &mut self.reader).ok()?
    }

    /// Decodes a section of any protocol, as [`Packet::sections`] does.
    #[cfg(any(feature = "broadcast", feature = "kv"))]
    #[cold]
    pub(crate) fn decode<P: Peer>(mut self) -> Option<wire::Section<'a, P>> {
        super::read_section(self.tag, &mut self.reader).ok()
    }
}
