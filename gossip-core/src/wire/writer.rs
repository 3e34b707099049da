//! Encodes packets into a buffer supplied by the caller.

use alloc::vec::Vec;

use gossip_collections::varint;

use super::codec::{Item, NoSpace};
use super::{ClusterKey, FLAG_FRAMES, FLAG_FULL, Sender, VERSION, tag};
use crate::identity::{Identity, NodeId};
use crate::peer::Peer;

/// Encodes one packet: its header, sections and id list. An item that does not fit is rolled back completely.
#[derive(Debug)]
pub struct Writer<'b> {
    buf: &'b mut [u8],
    at: usize,
    limit: usize,
    /// The preferred maximum length of the packet. Only the packet's first item may exceed it.
    soft_limit: usize,
    /// Whether any section or item has been written.
    has_content: bool,
    sender: NodeId,
    ids: &'b mut Vec<NodeId>,
    /// Number of bytes at the end of `buf` that hold the body of SIGNATURES.
    signatures_len: usize,
    /// Number of bytes reserved for the SIGNATURES section and the id list.
    reserved: usize,
}

impl<'b> Writer<'b> {
    /// Starts a packet of at most `buf.len()` bytes. `ids` is a reusable scratch buffer, which avoids an allocation per
    /// packet.
    pub fn new(
        buf: &'b mut [u8],
        ids: &'b mut Vec<NodeId>,
        key: &ClusterKey,
        sender: Identity,
        full: bool,
    ) -> Result<Self, NoSpace> {
        let name = if full { Sender::Full(sender) } else { Sender::Short(key.short(sender)) };
        Self::from_sender(buf, ids, sender.id, name)
    }

    /// Like [`Self::new`], but with a precomputed sender field.
    pub(crate) fn from_sender(
        buf: &'b mut [u8],
        ids: &'b mut Vec<NodeId>,
        id: NodeId,
        name: Sender,
    ) -> Result<Self, NoSpace> {
        ids.clear();
        let limit = buf.len();
        let (soft_limit, has_content) = (usize::MAX, false);
        let mut writer =
            Self { buf, at: 0, limit, soft_limit, has_content, sender: id, ids, signatures_len: 0, reserved: 0 };
        writer.u8(VERSION << 4 | if matches!(name, Sender::Full(_)) { FLAG_FULL } else { 0 })?;
        writer.u32(0)?;
        match name {
            Sender::Full(sender) => {
                writer.bytes(sender.id.as_bytes())?;
                writer.varint(sender.generation)?;
            }
            Sender::Short(short) => writer.u32(short)?,
        }
        Ok(writer)
    }

    /// Starts a packet that will be encrypted. If `FLAG_FULL` is set in `header`, the header is followed by `high` (the
    /// upper half of the packet number) and the sender's full identity.
    #[cfg(feature = "sealed")]
    pub(crate) fn sealed(
        buf: &'b mut [u8],
        ids: &'b mut Vec<NodeId>,
        sender: Identity,
        (header, high): ([u8; 10], u32),
    ) -> Result<Self, NoSpace> {
        ids.clear();
        let limit = buf.len();
        let (soft_limit, has_content) = (usize::MAX, false);
        let mut writer =
            Self { buf, at: 0, limit, soft_limit, has_content, sender: sender.id, ids, signatures_len: 0, reserved: 0 };
        writer.bytes(&header)?;
        if header[0] & FLAG_FULL != 0 {
            writer.varint(high.into())?;
            writer.bytes(sender.id.as_bytes())?;
            writer.varint(sender.generation)?;
        }
        Ok(writer)
    }

    /// Sets a soft limit of `len` bytes on the packet's length. Only the packet's first item may exceed this limit.
    pub(crate) fn set_soft_limit(&mut self, len: usize) {
        self.soft_limit = len;
    }

    /// Sets the header flag that tells the receiver that this node accepts frames (packets larger than a datagram) over
    /// a stream transport.
    pub fn take_frames(&mut self) {
        self.buf[0] |= FLAG_FRAMES;
    }

    /// Returns the packet's length so far, including the header, signatures and id list.
    #[allow(clippy::len_without_is_empty, reason = "it begins with a header")]
    #[inline]
    pub fn len(&self) -> usize {
        self.at + self.reserved
    }

    /// Returns the remaining capacity in bytes.
    #[inline]
    pub fn room(&self) -> usize {
        let limit = if self.has_content { self.limit.min(self.soft_limit) } else { self.limit };
        limit.saturating_sub(self.len())
    }

    /// Calls `write`, allowing it to add at most `share` bytes.
    pub fn with_share(&mut self, share: usize, write: impl FnOnce(&mut Self)) {
        let limit = self.limit;
        self.limit = limit.min(self.len() + share);
        write(self);
        self.limit = limit;
    }

    /// Writes a section. If it does not fit, nothing is written.
    #[inline]
    pub fn section(&mut self, tag: u8, body: impl FnOnce(&mut Self) -> Result<(), NoSpace>) -> Result<(), NoSpace> {
        if cfg!(feature = "fast") {
            return self.section_of(tag, body);
        }
        // Use dynamic dispatch to keep the code small on embedded targets.
        let mut body = Some(body);
        let shared: &mut dyn FnMut(&mut Self) -> _ = &mut |writer| body.take().map_or(Ok(()), |body| body(writer));
        self.section_of(tag, shared)
    }

    #[inline]
    fn section_of(&mut self, tag: u8, body: impl FnOnce(&mut Self) -> Result<(), NoSpace>) -> Result<(), NoSpace> {
        let mark = self.mark();
        let limit = self.limit;
        let has_content = self.has_content;
        let written = self.open(tag).and_then(|open| body(self).map(|()| self.close(open)));
        self.has_content = has_content || written.is_ok();
        if written.is_err() {
            self.undo(mark);
            self.limit = limit;
        }
        written
    }

    /// Writes a section with a short, fixed-size body. If it does not fit, nothing is written.
    #[inline]
    pub(crate) fn short_section<const N: usize>(&mut self, tag: u8, body: [u8; N]) -> Result<(), NoSpace> {
        const { assert!(N < 0x80, "its length takes one byte") };
        if N + 2 > self.room() {
            return Err(NoSpace);
        }
        let section = &mut self.buf[self.at..self.at + N + 2];
        [section[0], section[1]] = [tag, N as u8];
        section[2..].copy_from_slice(&body);
        (self.at, self.has_content) = (self.at + N + 2, true);
        Ok(())
    }

    /// Writes a section with as many items from `next` as fit; see [`Self::items`]. An empty section is omitted.
    pub fn list(&mut self, tag: u8, mut next: impl FnMut(&mut Self) -> Result<bool, NoSpace>) -> usize {
        self.list_of(tag, &mut next)
    }

    fn list_of(&mut self, tag: u8, next: &mut dyn FnMut(&mut Self) -> Result<bool, NoSpace>) -> usize {
        let mut items = 0;
        _ = self.section(tag, |w| {
            items = w.items_of(next);
            if items == 0 { Err(NoSpace) } else { Ok(()) }
        });
        items
    }

    /// Writes as many items from `next` as fit, and returns how many were written. Each call of `next` either writes
    /// one item and returns true, or returns false if no items remain. If a call returns [`NoSpace`], its output is
    /// discarded and the list ends.
    pub fn items(&mut self, mut next: impl FnMut(&mut Self) -> Result<bool, NoSpace>) -> usize {
        self.items_of(&mut next)
    }

    /// The non-generic implementation of [`Self::items`]. Monomorphising it would increase code size without a speedup.
    fn items_of(&mut self, next: &mut dyn FnMut(&mut Self) -> Result<bool, NoSpace>) -> usize {
        let mut items = 0;
        loop {
            let mark = self.mark();
            match next(self) {
                Ok(true) => {
                    items += 1;
                    self.has_content = true;
                }
                Ok(false) => return items,
                Err(NoSpace) => {
                    self.undo(mark);
                    return items;
                }
            }
        }
    }

    /// Returns the offset of the next byte, which stays valid until the current section ends.
    pub fn position(&self) -> usize {
        self.at
    }

    /// Overwrites bytes in the current section.
    pub fn patch(&mut self, at: usize, bytes: &[u8]) {
        self.buf[at..at + bytes.len()].copy_from_slice(bytes);
    }

    /// Writes the id list and the checksum, and returns the packet's length.
    pub fn finish(mut self, key: &ClusterKey) -> usize {
        if self.reserved > 0 {
            self.finish_ids();
        }
        let packet = &mut self.buf[..self.at];
        let checksum = key.checksum(packet);
        packet[1..5].copy_from_slice(&checksum.to_be_bytes());
        self.at
    }

    /// Writes the signatures and the id list, and returns the packet's length so far.
    pub(crate) fn finish_ids(&mut self) -> usize {
        self.soft_limit = usize::MAX;
        // Release the space that was reserved for the signatures and the id list.
        self.reserved = 0;
        let signatures_len = core::mem::take(&mut self.signatures_len);
        if signatures_len > 0 {
            let written = self.section(tag::SIGNATURES, |w| {
                w.buf.copy_within(w.buf.len() - signatures_len.., w.at);
                w.at += signatures_len;
                Ok(())
            });
            debug_assert_eq!(written, Ok(()), "room for the signatures was kept");
        }
        if !self.ids.is_empty() {
            let ids = core::mem::take(self.ids);
            let written = self.section(tag::IDS, |w| ids.iter().try_for_each(|id| w.bytes(id.as_bytes())));
            debug_assert_eq!(written, Ok(()), "room for the ids was kept");
            *self.ids = ids;
        }
        self.at
    }

    /// Writes one byte.
    #[inline]
    pub fn u8(&mut self, value: u8) -> Result<(), NoSpace> {
        self.bytes(&[value])
    }

    /// Writes four bytes, big-endian.
    #[inline]
    pub fn u32(&mut self, value: u32) -> Result<(), NoSpace> {
        self.bytes(&value.to_be_bytes())
    }

    /// Writes eight bytes, big-endian.
    #[inline]
    pub fn u64(&mut self, value: u64) -> Result<(), NoSpace> {
        self.bytes(&value.to_be_bytes())
    }

    /// Writes an unsigned LEB128 integer.
    #[inline]
    pub fn varint(&mut self, value: u64) -> Result<(), NoSpace> {
        // Fast path: most integers fit in one byte.
        if value < 0x80 {
            return self.u8(value as u8);
        }
        varint::encode(value).try_for_each(|byte| self.u8(byte))
    }

    /// Writes raw bytes.
    #[inline]
    pub fn bytes(&mut self, bytes: &[u8]) -> Result<(), NoSpace> {
        if bytes.len() > self.room() {
            return Err(NoSpace);
        }
        self.buf[self.at..self.at + bytes.len()].copy_from_slice(bytes);
        self.at += bytes.len();
        Ok(())
    }

    /// Writes a length-prefixed byte string.
    pub fn blob(&mut self, bytes: &[u8]) -> Result<(), NoSpace> {
        self.varint(bytes.len() as u64)?;
        self.bytes(bytes)
    }

    /// Writes a reference to an id. The id itself is written once, in the id list at the end of the packet. If the
    /// section does not fit, the id is removed from the list.
    pub fn id(&mut self, id: NodeId) -> Result<(), NoSpace> {
        if id == self.sender {
            return self.varint(0);
        }
        let index = match self.ids.iter().position(|known| *known == id) {
            Some(index) => index,
            None => {
                self.ids.push(id);
                self.update_reserved();
                self.ids.len() - 1
            }
        };
        self.varint(index as u64 + 1)
    }

    /// Writes a length-prefixed address.
    pub fn peer<P: Peer>(&mut self, peer: &P) -> Result<(), NoSpace> {
        let mut encoded = [0; 255];
        let len = peer.encode(&mut encoded);
        self.u8(len as u8)?;
        self.bytes(&encoded[..len])
    }

    /// Writes an item.
    pub fn item<'a>(&mut self, item: &impl Item<'a>) -> Result<(), NoSpace> {
        item.write(self)
    }

    /// Prepends `bytes` to the signatures staged at the end of the buffer. Returns `NoSpace` if `bytes` does not fit,
    /// in which case the enclosing call to `section` releases the reserved space.
    #[cfg(feature = "identities")]
    pub(super) fn stage_signature_bytes(&mut self, bytes: &[u8]) -> Result<(), NoSpace> {
        self.signatures_len += bytes.len();
        self.update_reserved();
        if self.len() > self.limit {
            return Err(NoSpace);
        }
        let at = self.buf.len() - self.signatures_len;
        self.buf[at..at + bytes.len()].copy_from_slice(bytes);
        Ok(())
    }

    /// Recomputes the space reserved for the sections that [`Self::finish_ids`] writes.
    fn update_reserved(&mut self) {
        self.reserved = section_len(self.signatures_len) + section_len(self.ids.len() * 16);
    }

    fn mark(&self) -> (usize, usize, usize) {
        (self.at, self.ids.len(), self.signatures_len)
    }

    fn undo(&mut self, (at, ids, signatures_len): (usize, usize, usize)) {
        self.at = at;
        if (self.ids.len(), self.signatures_len) != (ids, signatures_len) {
            self.ids.truncate(ids);
            self.signatures_len = signatures_len;
            self.update_reserved();
        }
    }

    /// Starts a section by writing its tag and a one-byte length field, which suffices for most bodies. Also reserves
    /// space in case the length needs more bytes.
    #[inline]
    fn open(&mut self, tag: u8) -> Result<OpenSection, NoSpace> {
        self.bytes(&[tag, 0])?;
        let reserved = varint_len(self.room()) - 1;
        self.limit -= reserved;
        Ok(OpenSection { body: self.at, reserved })
    }

    /// Writes the body's length as a minimal varint, and shifts the body if the length needs more than one byte.
    #[inline]
    fn close(&mut self, open: OpenSection) {
        self.limit += open.reserved;
        let len = self.at - open.body;
        if len < 0x80 {
            self.buf[open.body - 1] = len as u8;
            return;
        }
        let longer = varint_len(len) - 1;
        self.buf.copy_within(open.body..self.at, open.body + longer);
        self.at = open.body - 1;
        let written = self.varint(len as u64);
        debug_assert_eq!(written, Ok(()), "room for the length was kept");
        self.at += len;
    }
}

/// A section that has been started but not finished.
#[derive(Clone, Copy)]
struct OpenSection {
    /// The offset of the section's body in the buffer.
    body: usize,
    /// Number of bytes reserved in case the length field needs more than one byte.
    reserved: usize,
}

/// Returns the encoded size of a section with a body of this length. Empty sections are omitted, so their size is 0.
#[inline]
fn section_len(body: usize) -> usize {
    if body == 0 { 0 } else { 1 + varint_len(body) + body }
}

/// Length of a varint in bytes.
pub(super) fn varint_len(value: usize) -> usize {
    (usize::BITS - (value | 1).leading_zeros()).div_ceil(7) as usize
}
