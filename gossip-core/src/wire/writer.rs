//! Writes packets into the caller's slice.

use alloc::vec::Vec;

use gossip_collections::varint;

use super::codec::{Item, NoSpace};
use super::{ClusterKey, FLAG_FRAMES, FLAG_FULL, Sender, VERSION, tag};
use crate::identity::{Identity, NodeId};
use crate::peer::Peer;

/// Writes one packet: header, sections, list of ids. Items that do not fit leave no trace.
#[derive(Debug)]
pub struct Writer<'b> {
    buf: &'b mut [u8],
    at: usize,
    limit: usize,
    /// Preferred maximum length. Only the first item may exceed it.
    soft_limit: usize,
    /// Whether the packet has content.
    begun: bool,
    sender: NodeId,
    ids: &'b mut Vec<NodeId>,
    /// Number of bytes at the end of `buf` that hold the body of SIGNATURES.
    behind: usize,
    /// Length of SIGNATURES and of the list of ids in bytes.
    kept: usize,
}

impl<'b> Writer<'b> {
    /// Starts a packet of at most `buf.len()` bytes. `ids` is scratch memory, so that no packet needs an allocation.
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

    /// Like [`Self::new`], for a sender whose name in the packet is already computed.
    pub(crate) fn from_sender(
        buf: &'b mut [u8],
        ids: &'b mut Vec<NodeId>,
        id: NodeId,
        name: Sender,
    ) -> Result<Self, NoSpace> {
        ids.clear();
        let limit = buf.len();
        let (soft_limit, begun) = (usize::MAX, false);
        let mut writer = Self { buf, at: 0, limit, soft_limit, begun, sender: id, ids, behind: 0, kept: 0 };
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

    /// Starts a packet that will be sealed: `header` and the sender. A full name follows the upper half of the number.
    #[cfg(feature = "sealed")]
    pub(crate) fn sealed(
        buf: &'b mut [u8],
        ids: &'b mut Vec<NodeId>,
        sender: Identity,
        (header, high): ([u8; 10], u32),
    ) -> Result<Self, NoSpace> {
        ids.clear();
        let limit = buf.len();
        let (soft_limit, begun) = (usize::MAX, false);
        let mut writer = Self { buf, at: 0, limit, soft_limit, begun, sender: sender.id, ids, behind: 0, kept: 0 };
        writer.bytes(&header)?;
        if header[0] & FLAG_FULL != 0 {
            writer.varint(high.into())?;
            writer.bytes(sender.id.as_bytes())?;
            writer.varint(sender.generation)?;
        }
        Ok(writer)
    }

    /// Limits the packet to `len` bytes if possible. A single item that is longer goes alone.
    pub(crate) fn keep_below(&mut self, len: usize) {
        self.soft_limit = len;
    }

    /// Sets the header flag that says that the sender accepts frames over a stream lane.
    pub fn take_frames(&mut self) {
        self.buf[0] |= FLAG_FRAMES;
    }

    /// Bytes written so far, header, signatures and list of ids included.
    #[allow(clippy::len_without_is_empty, reason = "it begins with a header")]
    #[inline]
    pub fn len(&self) -> usize {
        self.at + self.kept
    }

    /// Number of bytes left.
    #[inline]
    pub fn room(&self) -> usize {
        let limit = if self.begun { self.limit.min(self.soft_limit) } else { self.limit };
        limit.saturating_sub(self.len())
    }

    /// Runs `write` with at most `share` more bytes.
    pub fn with_share(&mut self, share: usize, write: impl FnOnce(&mut Self)) {
        let limit = self.limit;
        self.limit = limit.min(self.len() + share);
        write(self);
        self.limit = limit;
    }

    /// Writes a whole section or nothing.
    #[inline]
    pub fn section(&mut self, tag: u8, body: impl FnOnce(&mut Self) -> Result<(), NoSpace>) -> Result<(), NoSpace> {
        if cfg!(feature = "fast") {
            return self.section_of(tag, body);
        }
        // On a small device all sections share one copy of the code.
        let mut body = Some(body);
        let shared: &mut dyn FnMut(&mut Self) -> _ = &mut |writer| body.take().map_or(Ok(()), |body| body(writer));
        self.section_of(tag, shared)
    }

    #[inline]
    fn section_of(&mut self, tag: u8, body: impl FnOnce(&mut Self) -> Result<(), NoSpace>) -> Result<(), NoSpace> {
        let mark = self.mark();
        let limit = self.limit;
        let begun = self.begun;
        let written = self.open(tag).and_then(|open| body(self).map(|()| self.close(open)));
        self.begun = begun || written.is_ok();
        if written.is_err() {
            self.undo(mark);
            self.limit = limit;
        }
        written
    }

    /// Writes a section whose body is short and at hand, or nothing.
    #[inline]
    pub(crate) fn short_section<const N: usize>(&mut self, tag: u8, body: [u8; N]) -> Result<(), NoSpace> {
        const { assert!(N < 0x80, "its length takes one byte") };
        if N + 2 > self.room() {
            return Err(NoSpace);
        }
        let section = &mut self.buf[self.at..self.at + N + 2];
        [section[0], section[1]] = [tag, N as u8];
        section[2..].copy_from_slice(&body);
        (self.at, self.begun) = (self.at + N + 2, true);
        Ok(())
    }

    /// Writes a section with as many items of `next` as fit; see [`Self::items`]. Without any item there is no section.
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

    /// Writes as many items of `next` as fit, and returns their number. `next` writes one item and returns whether it
    /// did. If it returns [`NoSpace`], its bytes are removed and the list ends.
    pub fn items(&mut self, mut next: impl FnMut(&mut Self) -> Result<bool, NoSpace>) -> usize {
        self.items_of(&mut next)
    }

    /// Shared by all lists: a copy for each would be larger and no faster.
    fn items_of(&mut self, next: &mut dyn FnMut(&mut Self) -> Result<bool, NoSpace>) -> usize {
        let mut items = 0;
        loop {
            let mark = self.mark();
            match next(self) {
                Ok(true) => {
                    items += 1;
                    self.begun = true;
                }
                Ok(false) => return items,
                Err(NoSpace) => {
                    self.undo(mark);
                    return items;
                }
            }
        }
    }

    /// The position of the next byte. It is valid until the current section ends.
    pub fn position(&self) -> usize {
        self.at
    }

    /// Replaces bytes of the current section.
    pub fn patch(&mut self, at: usize, bytes: &[u8]) {
        self.buf[at..at + bytes.len()].copy_from_slice(bytes);
    }

    /// Writes the list of ids and the checksum, and returns the packet's length.
    pub fn finish(mut self, key: &ClusterKey) -> usize {
        if self.kept > 0 {
            self.finish_ids();
        }
        let packet = &mut self.buf[..self.at];
        let checksum = key.checksum(packet);
        packet[1..5].copy_from_slice(&checksum.to_be_bytes());
        self.at
    }

    /// Writes the signatures and the list of ids, and returns the length of the packet so far.
    pub(crate) fn finish_ids(&mut self) -> usize {
        self.soft_limit = usize::MAX;
        // Room for both was reserved.
        self.kept = 0;
        let behind = core::mem::take(&mut self.behind);
        if behind > 0 {
            let written = self.section(tag::SIGNATURES, |w| {
                w.buf.copy_within(w.buf.len() - behind.., w.at);
                w.at += behind;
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

    /// Writes an integer in LEB128.
    #[inline]
    pub fn varint(&mut self, value: u64) -> Result<(), NoSpace> {
        // Most integers are small.
        if value < 0x80 {
            return self.u8(value as u8);
        }
        varint::encode(value).try_for_each(|byte| self.u8(byte))
    }

    /// Writes bytes as they are.
    #[inline]
    pub fn bytes(&mut self, bytes: &[u8]) -> Result<(), NoSpace> {
        if bytes.len() > self.room() {
            return Err(NoSpace);
        }
        self.buf[self.at..self.at + bytes.len()].copy_from_slice(bytes);
        self.at += bytes.len();
        Ok(())
    }

    /// Writes bytes after their length.
    pub fn blob(&mut self, bytes: &[u8]) -> Result<(), NoSpace> {
        self.varint(bytes.len() as u64)?;
        self.bytes(bytes)
    }

    /// Writes a reference to an id. The 16 bytes of the id follow once, at the end of the packet. If there is no room,
    /// the section removes the id again.
    pub fn id(&mut self, id: NodeId) -> Result<(), NoSpace> {
        if id == self.sender {
            return self.varint(0);
        }
        let index = match self.ids.iter().position(|known| *known == id) {
            Some(index) => index,
            None => {
                self.ids.push(id);
                self.count_kept();
                self.ids.len() - 1
            }
        };
        self.varint(index as u64 + 1)
    }

    /// Writes an address after its length.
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

    /// Writes bytes in front of those that wait at the end of the buffer. Without room, the section removes them.
    #[cfg(feature = "identities")]
    pub(super) fn put_behind(&mut self, bytes: &[u8]) -> Result<(), NoSpace> {
        self.behind += bytes.len();
        self.count_kept();
        if self.len() > self.limit {
            return Err(NoSpace);
        }
        let at = self.buf.len() - self.behind;
        self.buf[at..at + bytes.len()].copy_from_slice(bytes);
        Ok(())
    }

    /// Updates the length of the sections that [`Self::finish_ids`] writes.
    fn count_kept(&mut self) {
        self.kept = section_len(self.behind) + section_len(self.ids.len() * 16);
    }

    fn mark(&self) -> (usize, usize, usize) {
        (self.at, self.ids.len(), self.behind)
    }

    fn undo(&mut self, (at, ids, behind): (usize, usize, usize)) {
        self.at = at;
        if (self.ids.len(), self.behind) != (ids, behind) {
            self.ids.truncate(ids);
            self.behind = behind;
            self.count_kept();
        }
    }

    /// Writes the tag and one byte for the length, which is enough for most bodies, and reserves room for a longer one.
    #[inline]
    fn open(&mut self, tag: u8) -> Result<Open, NoSpace> {
        self.bytes(&[tag, 0])?;
        let kept = varint_len(self.room()) - 1;
        self.limit -= kept;
        Ok(Open { body: self.at, kept })
    }

    /// Writes the body's length in its shortest form. The body is moved if that takes more than one byte.
    #[inline]
    fn close(&mut self, open: Open) {
        self.limit += open.kept;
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

/// A section whose length is not known yet: the start of its body, and the bytes reserved for a longer length.
#[derive(Clone, Copy)]
struct Open {
    body: usize,
    kept: usize,
}

/// Length of a section with this body, which is left out if it is empty.
#[inline]
fn section_len(body: usize) -> usize {
    if body == 0 { 0 } else { 1 + varint_len(body) + body }
}

/// Length of a varint in bytes.
pub(super) fn varint_len(value: usize) -> usize {
    (usize::BITS - (value | 1).leading_zeros()).div_ceil(7) as usize
}
