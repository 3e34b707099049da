//! The section in which members advertise their topic subscriptions.
//!
//! ```text
//! flags (1 byte) | topic hashes (4 bytes each)
//! ```

use super::Writer;
use super::codec::{DecodeError, Item, List, NoSpace, Reader};

/// Maximum number of topics in an advertised subscription list. A member whose list would be longer receives all topics
/// instead.
pub const MAX_INTERESTS: usize = 64;

/// Flag: a topic list follows. Otherwise the sender wants all topics.
const SOME: u8 = 1;
/// Flag: the subscriptions apply only to the response to this packet.
const OF_ANSWER: u8 = 2;

/// A topic's 4-byte hash; see [`ClusterKey::topic`](super::ClusterKey::topic). If two topics have the same hash, a
/// subscriber to either one is sent the messages of both.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicHash(pub u32);

impl Item<'_> for TopicHash {
    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        reader.u32().map(Self)
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        writer.u32(self.0)
    }
}

/// The topics that the sender wants to receive, either over an overlay link (for itself and the members downstream of
/// it) or in the response to a request.
///
/// Encoding: a flags byte, then the topics. Flag 1 means that up to [`MAX_INTERESTS`] [`TopicHash`]es follow in
/// ascending order. Flag 2 means that the topics apply only to the response to this packet.
#[derive(Clone, Copy, Debug)]
pub struct Interests<'a> {
    /// If true, the topics filter only the response to this packet. Otherwise they filter the messages sent over the
    /// overlay link.
    pub of_answer: bool,
    /// The topics, or `None` for all.
    pub topics: Option<List<'a, TopicHash>>,
}

impl Interests<'_> {
    /// Writes the section's body.
    pub fn tell(of_answer: bool, topics: Option<&[TopicHash]>, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        writer.u8(flags(of_answer, topics.is_some()))?;
        topics.unwrap_or_default().iter().try_for_each(|topic| topic.write(writer))
    }
}

fn flags(of_answer: bool, some: bool) -> u8 {
    let flag = |set: bool, flag: u8| if set { flag } else { 0 };
    flag(some, SOME) | flag(of_answer, OF_ANSWER)
}

impl<'a> Item<'a> for Interests<'a> {
    fn read(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let flags = reader.u8()?;
        if flags & !(SOME | OF_ANSWER) != 0 {
            return Err(DecodeError::OutOfRange);
        }
        let of_answer = flags & OF_ANSWER != 0;
        if flags & SOME == 0 {
            return Ok(Self { of_answer, topics: None });
        }
        let topics = List::<TopicHash>::read(reader)?;
        if topics.iter().count() > MAX_INTERESTS {
            return Err(DecodeError::OutOfRange);
        }
        if !topics.iter().is_sorted_by(|a, b| a < b) {
            return Err(DecodeError::NonCanonical);
        }
        Ok(Self { of_answer, topics: Some(topics) })
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        writer.u8(flags(self.of_answer, self.topics.is_some()))?;
        self.topics.map_or(Ok(()), |topics| topics.write(writer))
    }
}
