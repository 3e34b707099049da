//! Zero-copy packet decoding. The entire packet is validated before any of its sections is processed.

mod raw;

pub(crate) use self::raw::RawSection;
use super::codec::{DecodeError, Ids, NoSpace, Reader};
use super::{
    ClusterKey, FLAG_FRAMES, FLAG_FULL, FLAG_SEALED, VERSION, Writer, broadcast, bulk, direct, kv, membership, tag,
};
use crate::error::PacketError;
use crate::identity::{Identity, NodeId};
use crate::peer::Peer;

/// How a packet identifies its sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sender {
    /// The sender's id and generation.
    Full(Identity),
    /// The sender's [short name](ClusterKey::short), which the receiver resolves through its member table.
    Short(u32),
}

impl Sender {
    /// Reads the sender without validating the packet. Returns `None` if the packet is truncated, sealed or of another
    /// version.
    pub fn peek(packet: &[u8]) -> Option<Self> {
        let [first, _, _, _, _, rest @ ..] = packet else { return None };
        (first >> 4 == VERSION && first & FLAG_SEALED == 0)
            .then(|| Self::read(*first, &mut Reader::plain(rest)).ok())
            .flatten()
    }

    #[inline]
    pub(crate) fn read(flags: u8, reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(if flags & FLAG_FULL != 0 {
            Self::Full(Identity { id: reader.raw_id()?, generation: reader.varint()? })
        } else {
            Self::Short(reader.u32()?)
        })
    }
}

/// A fully validated packet.
#[derive(Clone, Copy, Debug)]
pub struct Packet<'a> {
    sender: Sender,
    takes_frames: bool,
    is_detoured: bool,
    sections: &'a [u8],
    listed: &'a [u8],
}

/// A section of a packet.
#[derive(Clone, Copy, Debug)]
pub enum Section<'a, P> {
    /// A membership section.
    Membership(membership::Section<'a, P>),
    /// A broadcast section.
    Broadcast(broadcast::Section<'a>),
    /// A section for transferring large payloads in parts.
    Bulk(bulk::Section<'a>),
    /// A key-value store section.
    Kv(kv::Section<'a>),
    /// A direct message section.
    Direct(direct::Section<'a>),
    /// A section that the decoder skips, such as one from a newer release or from a protocol that is not compiled in.
    Unknown(u8, &'a [u8]),
}

impl<P: Peer> Section<'_, P> {
    /// Writes the section, including its tag and length.
    pub fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        match self {
            Self::Membership(section) => writer.section(section.tag(), |w| section.write(w)),
            Self::Broadcast(section) => writer.section(section.tag(), |w| section.write(w)),
            Self::Bulk(section) => writer.section(section.tag(), |w| section.write(w)),
            Self::Kv(section) => writer.section(section.tag(), |w| section.write(w)),
            Self::Direct(section) => writer.section(section.tag(), |w| section.write(w)),
            Self::Unknown(tag, body) => writer.section(*tag, |w| w.bytes(body)),
        }
    }
}

impl<'a> Packet<'a> {
    /// Decodes and validates an entire packet.
    pub fn decode<P: Peer>(key: &ClusterKey, bytes: &'a [u8]) -> Result<Self, PacketError> {
        let malformed = PacketError::Malformed;
        let [first, c0, c1, c2, c3, rest @ ..] = bytes else { return Err(malformed(DecodeError::Truncated)) };
        if first >> 4 != VERSION {
            return Err(PacketError::Version(first >> 4));
        }
        if key.checksum(bytes) != u32::from_be_bytes([*c0, *c1, *c2, *c3]) {
            return Err(PacketError::Checksum);
        }
        if first & FLAG_SEALED != 0 {
            return Err(PacketError::Sealed);
        }
        if first & 0b1000 != 0 {
            return Err(malformed(DecodeError::NonCanonical));
        }
        Self::decode_sections::<P>(*first, rest).map_err(malformed)
    }

    /// Validates the part of a packet that starts at the sender field.
    pub(crate) fn decode_sections<P: Peer>(flags: u8, bytes: &'a [u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::plain(bytes);
        let sender = Sender::read(flags, &mut reader)?;
        let (sections, listed, plain) = split_ids(reader)?;
        let mut packet = Self { sender, takes_frames: flags & FLAG_FRAMES != 0, is_detoured: false, sections, listed };
        // Most probes have only fixed-size sections and no id list, so they need no further validation.
        if !plain || !listed.is_empty() {
            packet.check_sections::<P>()?;
        }
        Ok(packet)
    }

    fn check_sections<P: Peer>(&mut self) -> Result<(), DecodeError> {
        let ids = self.ids(match self.sender {
            Sender::Full(sender) => sender.id,
            Sender::Short(_) => placeholder_id(self.listed),
        });
        check_ids(ids)?;
        let mut referred = 0;
        let mut unknown = false;
        let mut conversation = false;
        let mut reader = Reader::new(self.sections, ids);
        while !reader.is_empty() {
            let (tag, body) = next_section(&mut reader)?;
            let mut body = reader.over(body);
            if tag::is_conversation(tag) && core::mem::replace(&mut conversation, true) {
                return Err(DecodeError::Repeated);
            }
            match read_section::<P>(tag, &mut body)? {
                Section::Unknown(..) => {
                    unknown = true;
                    self.is_detoured |= matches!(tag, tag::RELAY..=tag::VIA);
                }
                _ if !body.is_empty() => return Err(DecodeError::TrailingBytes),
                _ => referred = body.referred(),
            }
            reader = body.over(reader.rest());
        }
        // Every listed id must be referenced. Skip this check if there are unknown sections, whose references cannot be
        // counted.
        if !unknown && referred != ids.len() {
            return Err(DecodeError::IdReference);
        }
        Ok(())
    }

    /// Whether the sender accepts frames (packets that may be larger than a datagram) over a stream transport.
    pub fn takes_frames(&self) -> bool {
        self.takes_frames
    }

    /// Returns the sender as given in the header.
    pub fn sender(&self) -> Sender {
        self.sender
    }

    /// Returns an iterator that decodes the sections lazily, in packet order. Id reference 0 resolves to `sender`.
    pub fn sections<P: Peer>(&self, sender: NodeId) -> impl Iterator<Item = Section<'a, P>> + use<'a, P> {
        let reader = Reader::checked(&[], self.ids(sender));
        self.bodies().map_while(move |(tag, body)| read_section(tag, &mut reader.over(body)).ok())
    }

    /// Returns the tag and raw body of each section.
    #[inline]
    fn bodies(&self) -> impl Iterator<Item = (u8, &'a [u8])> + use<'a> {
        let mut reader = Reader::plain(self.sections);
        core::iter::from_fn(move || next_section(&mut reader).ok())
    }

    /// Returns the body of the first section with this tag.
    pub(crate) fn find(&self, tag: u8) -> Option<&'a [u8]> {
        self.find_any(&[tag]).map(|(_, body)| body)
    }

    /// The tag and the body of the first section with one of these tags.
    pub(crate) fn find_any(&self, tags: &[u8]) -> Option<(u8, &'a [u8])> {
        self.bodies().find(|(of, _)| tags.contains(of))
    }

    /// Whether the packet contains a [relay](super::relay) section.
    pub(crate) fn is_detoured(&self) -> bool {
        self.is_detoured
    }

    fn ids(&self, sender: NodeId) -> Ids<'a> {
        Ids { sender, listed: self.listed }
    }
}

/// Separates the sections from the trailing id list, if there is one. The returned flag is true if all sections are
/// [`PLAIN`] and at most one is a request or response, in which case they need no further validation.
fn split_ids(reader: Reader<'_>) -> Result<(&[u8], &[u8], bool), DecodeError> {
    let all = reader.rest();
    let mut reader = reader;
    let (mut plain, mut conversation) = (true, false);
    while !reader.is_empty() {
        let before = all.len() - reader.rest().len();
        let (tag, body) = next_section(&mut reader)?;
        if tag == tag::IDS {
            if !reader.is_empty() || body.is_empty() || body.len() % 16 != 0 {
                return Err(DecodeError::IdReference);
            }
            return Ok((&all[..before], body, plain));
        }
        let repeated = tag::is_conversation(tag) && core::mem::replace(&mut conversation, true);
        plain &= !repeated && PLAIN.iter().any(|(of, len)| *of == tag && *len == body.len());
    }
    Ok((all, &[], plain))
}

/// The tags and lengths of fixed-size sections for which every bit pattern is valid.
const PLAIN: [(u8, usize); 5] =
    [(tag::PING, 10), (tag::ACK, 8), (tag::MESSAGE_FINGERPRINT, 4), (tag::KV_SUMMARY, 8), (tag::COORDINATE, 8)];

/// Returns an id that is not in the list, as a placeholder for a sender that is identified only by its short name.
/// Validation only compares ids with each other, so it does not need the sender's real id.
fn placeholder_id(listed: &[u8]) -> NodeId {
    let mut id = 0_u128;
    while listed.as_chunks().0.contains(&id.to_be_bytes()) {
        id += 1;
    }
    NodeId::from_bytes(id.to_be_bytes())
}

/// Verifies that the id list has no duplicates and does not contain the sender. This takes quadratic time, as does
/// writing the list on the sender.
fn check_ids(ids: Ids<'_>) -> Result<(), DecodeError> {
    for at in (0..ids.listed.len()).step_by(16) {
        let (before, id) = (&ids.listed[..at], &ids.listed[at..at + 16]);
        if id == ids.sender.as_bytes() || before.as_chunks::<16>().0.iter().any(|other| other == id) {
            return Err(DecodeError::NonCanonical);
        }
    }
    Ok(())
}

#[inline]
fn next_section<'a>(reader: &mut Reader<'a>) -> Result<(u8, &'a [u8]), DecodeError> {
    Ok((reader.u8()?, reader.blob(usize::MAX)?))
}

/// Decodes one section. Sections of protocols that are not compiled in are returned as unknown.
#[cfg_attr(feature = "fast", inline(always))]
#[cfg_attr(not(feature = "fast"), inline(never))]
fn read_section<'a, P: Peer>(tag: u8, body: &mut Reader<'a>) -> Result<Section<'a, P>, DecodeError> {
    let section = match tag {
        ..tag::MESSAGES | tag::COORDINATE..tag::RUMOURS => {
            membership::Section::read(tag, body)?.map(Section::Membership)
        }
        #[cfg(feature = "broadcast")]
        tag::MESSAGES..tag::KV_ENTRIES | tag::RUMOURS..tag::IDS => {
            broadcast::Section::read(tag, body)?.map(Section::Broadcast)
        }
        #[cfg(feature = "broadcast")]
        tag::BODY_WANT..tag::DIRECT => bulk::Section::read(tag, body)?.map(Section::Bulk),
        #[cfg(feature = "kv")]
        tag::KV_ENTRIES..tag::BODY_WANT | tag::KV_QUESTION..=tag::KV_FETCH => {
            kv::Section::read(tag, body)?.map(Section::Kv)
        }
        #[cfg(feature = "direct")]
        tag::DIRECT.. => direct::Section::read(tag, body)?.map(Section::Direct),
        #[allow(unreachable_patterns, reason = "unless all of them are read")]
        _ => None,
    };
    Ok(section.unwrap_or_else(|| Section::Unknown(tag, body.rest())))
}

/// Returns the tag and encoded size of each section, including its header. The packet is not validated, so iteration
/// stops at the first section that cannot be read. A sealed packet yields nothing.
pub fn section_sizes(packet: &[u8]) -> impl Iterator<Item = (u8, usize)> + '_ {
    let mut reader = Reader::plain(packet.get(5..).unwrap_or(&[]));
    let full = packet.first().is_some_and(|first| first & FLAG_FULL != 0);
    let header =
        if full { reader.bytes(16).and_then(|_| reader.varint()).map(|_| ()) } else { reader.u32().map(|_| ()) };
    if header.is_err() || packet[0] & FLAG_SEALED != 0 {
        reader = reader.over(&[]);
    }
    core::iter::from_fn(move || {
        let before = reader.rest().len();
        let (tag, _) = next_section(&mut reader).ok()?;
        Some((tag, before - reader.rest().len()))
    })
}

#[cfg(test)]
mod tests {
    use alloc::vec;
    use alloc::vec::Vec;

    use super::*;

    const SENDER: Identity = Identity { id: NodeId::from_bytes([7; 16]), generation: 1 };

    /// Builds a packet with a valid header and checksum, followed by `bytes`.
    fn packet(full: bool, bytes: &[u8]) -> Vec<u8> {
        let (key, mut ids, mut buf) = (ClusterKey::new(""), Vec::new(), vec![0; 600]);
        let mut writer = Writer::new(&mut buf, &mut ids, &key, SENDER, full).unwrap();
        writer.bytes(bytes).unwrap();
        let len = writer.finish(&key);
        buf.truncate(len);
        buf
    }

    fn decoded(full: bool, bytes: &[u8]) -> Result<(), DecodeError> {
        match Packet::decode::<u64>(&ClusterKey::new(""), &packet(full, bytes)) {
            Ok(_) => Ok(()),
            Err(PacketError::Malformed(error)) => Err(error),
            Err(other) => unreachable!("{other}"),
        }
    }

    #[test]
    fn second_request_or_response_is_rejected() {
        assert_eq!(decoded(true, &[tag::WHO_ARE_YOU, 0]), Ok(()));
        assert_eq!(decoded(true, &[tag::WHO_ARE_YOU, 0, tag::PING_REPLY, 4, 0, 0, 0, 1]), Err(DecodeError::Repeated));
    }

    #[test]
    fn plain_sections_accept_any_body_of_the_right_length() {
        for (tag, len) in PLAIN {
            for fill in [0_u8, 0x7f, 0x80, 0xff] {
                let bytes = vec![fill; len];
                let mut body = Reader::plain(&bytes);
                let section = read_section::<u64>(tag, &mut body).unwrap();
                assert!(!matches!(section, Section::Unknown(..)) && body.is_empty(), "tag {tag} of {fill}");
            }
            assert_ne!(decoded(true, &[&[tag, len as u8 - 1][..], &[0; 7]].concat()), Ok(()), "tag {tag}, too short");
        }
    }

    #[test]
    fn fast_path_rejects_repeated_responses_and_unused_ids() {
        let ping = [tag::ACK, 8, 0, 0, 0, 0, 0, 0, 0, 0];
        assert_eq!(decoded(true, &ping), Ok(()));
        assert_eq!(decoded(true, &[ping, ping].concat()), Err(DecodeError::Repeated));
        let unused = [&ping[..], &[tag::IDS, 16], &[1; 16]].concat();
        assert_eq!(decoded(true, &unused), Err(DecodeError::IdReference), "no section refers to this id");
    }

    #[test]
    fn id_list_rejects_duplicates_and_the_sender() {
        let asks_for = |listed: &[[u8; 16]]| {
            let mut bytes = vec![tag::PROFILE_REQUEST, listed.len() as u8];
            bytes.extend(1..=listed.len() as u8);
            bytes.extend([tag::IDS, (listed.len() * 16) as u8]);
            bytes.extend(listed.as_flattened());
            bytes
        };
        assert_eq!(decoded(true, &asks_for(&[[1; 16], [2; 16]])), Ok(()));
        assert_eq!(decoded(true, &asks_for(&[[1; 16], [2; 16], [1; 16]])), Err(DecodeError::NonCanonical));
        assert_eq!(decoded(true, &asks_for(&[*SENDER.id.as_bytes()])), Err(DecodeError::NonCanonical));
        assert_eq!(decoded(false, &asks_for(&[[0; 16]])), Ok(()), "a short name stands for no id in the list");
    }
}
