//! Splits a packet into its sections and assembles it again, with a valid checksum or encryption.

use gossip_collections::varint;
use gossip_core::internal::wire::{FLAG_ADDRESSED, FLAG_FRAMES, FLAG_FULL, FLAG_SEALED, VERSION, tag};
use gossip_core::{Identity, Lane};

use super::keys::{ACCESS_BYTE, HASHES, Seal};
use crate::fix_checksum;

/// A message of the access protocol is treated as one section, whose tag is this number plus the message's kind.
const ACCESS_TAGS: u8 = 110;

#[derive(Clone)]
pub(super) struct Packet {
    pub(super) sender: Identity,
    /// Whether the header has the sender's identity instead of its short name.
    pub(super) is_full: bool,
    pub(super) takes_frames: bool,
    pub(super) seal: Option<Seal>,
    pub(super) sections: Vec<(u8, Vec<u8>)>,
}

impl Packet {
    /// Returns `None` if the packet cannot be decrypted.
    pub(super) fn parse(bytes: &[u8], lane: Lane, sender: Identity, receiver: Identity) -> Option<Self> {
        let first = *bytes.first()?;
        let is_full = first & FLAG_FULL != 0;
        let mut packet = Self { sender, is_full, takes_frames: first & FLAG_FRAMES != 0, seal: None, sections: vec![] };
        if first != ACCESS_BYTE && first & FLAG_SEALED == 0 {
            packet.read(bytes.get(if is_full { 5 } else { 9 }..)?)?;
            return Some(packet);
        }

        let (seal, text) = Seal::open(bytes, lane, receiver)?;
        if seal.is_access() {
            let (kind, fields) = text.split_first()?;
            packet.sections.push((ACCESS_TAGS + kind, fields.to_vec()));
        } else {
            // A full header begins with the high bits of the packet number.
            packet.read(if is_full { text.strip_prefix(&[0])? } else { &text })?;
        }
        Some(Self { seal: Some(seal), ..packet })
    }

    fn read(&mut self, mut rest: &[u8]) -> Option<()> {
        if self.is_full {
            let (id, after) = rest.split_first_chunk()?;
            let (generation, after) = varint::decode(after).ok()?;
            self.sender = Identity::new(gossip_core::NodeId::from_bytes(*id), generation);
            rest = after;
        }
        while let Some((tag, after)) = rest.split_first() {
            let (len, after) = varint::decode(after).ok()?;
            let (body, after) = after.split_at_checked(len as usize)?;
            self.sections.push((*tag, body.to_vec()));
            rest = after;
        }
        Some(())
    }

    pub(super) fn encode(&self, lane: Lane, receiver: Identity) -> Vec<u8> {
        if let Some(seal) = self.seal.as_ref().filter(|seal| seal.is_access()) {
            let (tag, fields) = &self.sections[0];
            return seal.close([&[tag.wrapping_sub(ACCESS_TAGS)], &fields[..]].concat(), lane, receiver);
        }

        let first = VERSION << 4 | (u8::from(self.is_full) * FLAG_FULL) | (u8::from(self.takes_frames) * FLAG_FRAMES);
        let short = HASHES.short(self.sender).to_be_bytes();
        let Some(mut seal) = self.seal.clone() else {
            let mut bytes = vec![first, 0, 0, 0, 0];
            bytes.extend(short.iter().filter(|_| !self.is_full));
            self.write(&mut bytes);
            fix_checksum(&HASHES, &mut bytes);
            return bytes;
        };
        seal.header[0] = first | FLAG_SEALED | seal.header[0] & FLAG_ADDRESSED;
        seal.header[6..].copy_from_slice(&short);
        let mut text = Vec::from_iter(self.is_full.then_some(0));
        self.write(&mut text);
        seal.close(text, lane, receiver)
    }

    fn write(&self, out: &mut Vec<u8>) {
        if self.is_full {
            out.extend(self.sender.id.as_bytes());
            out.extend(varint::encode(self.sender.generation));
        }
        for (tag, body) in &self.sections {
            out.push(*tag);
            out.extend(varint::encode(body.len() as u64));
            out.extend_from_slice(body);
        }
    }

    /// Turns all other sections into padding, so that they do not undo the effect of this one.
    pub(super) fn isolate(&mut self, place: usize) {
        let others = self.sections.iter_mut().enumerate().filter(|(at, (tag, _))| *at != place && *tag != tag::IDS);
        others.for_each(|(_, section)| *section = (tag::PADDING, Vec::new()));
    }

    /// Returns a bit for the tag of each section.
    pub(super) fn tags(&self) -> u128 {
        self.sections.iter().fold(0, |tags, (tag, _)| tags | 1 << (tag % 128))
    }
}
