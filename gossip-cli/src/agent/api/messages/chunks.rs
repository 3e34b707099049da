//! Queues and serialises events for a streaming client. For throughput, messages are written without an intermediate
//! JSON tree, and large payloads that need no escaping are not copied. Other large payloads are encoded
//! chunk by chunk, as the client reads, unless it has asked for raw payloads.

use std::collections::VecDeque;

use gossip_mesh::Bytes;
use gossip_mesh::internal::StoredMessage;

use crate::agent::api::parts::prefix;
use crate::agent::feed::Item;
use crate::digits;

/// Maximum weight of the waiting events. Readers share the payloads of messages.
const MAX_WEIGHT: usize = 64 << 20;
/// Least weight of a message, so that at most 65 536 wait.
const MESSAGE_WEIGHT: usize = 1 << 10;
/// Weight of any other event, so that at most 64 wait.
const LINE_WEIGHT: usize = 1 << 20;
/// Weight of each byte of such a line. Readers do not share the line of a key, which has its value, so at most 256 KiB wait.
const LINE_BYTE_WEIGHT: usize = 256;
/// Length at which a chunk ends, and from which a payload is a chunk of its own.
const CHUNK: usize = 64 << 10;
/// Maximum number of bytes that are scanned for one chunk of a payload that needs no escaping.
const MAX_PLAIN_CHUNK: usize = 1 << 20;
/// Length of the chunks of a raw payload. A client's buffer for one should fit in its CPU cache.
const RAW_CHUNK: usize = 256 << 10;

#[derive(Default)]
pub(super) struct Chunks {
    /// Each item with its weight.
    items: VecDeque<(Queued, usize)>,
    weight: usize,
    /// The message that the next chunks continue.
    begun: Option<LongMessage>,
    /// Whether a long payload follows its line, instead of being encoded in it.
    is_raw: bool,
}

enum Queued {
    Messages { from: String, messages: Vec<StoredMessage> },
    Line(String),
}

impl Queued {
    fn weight(&self) -> usize {
        match self {
            Self::Messages { messages, .. } => {
                messages.iter().map(|message| message.payload().len().max(MESSAGE_WEIGHT)).sum()
            }
            Self::Line(line) => LINE_WEIGHT.max(line.len() * LINE_BYTE_WEIGHT),
        }
    }
}

#[derive(Clone, Copy, Debug)]
enum Encoding {
    Text,
    Hex,
    Raw,
}

/// The unsent part of a long payload, and the rest of its line.
struct LongMessage {
    payload: Bytes,
    encoding: Encoding,
    rest: Vec<u8>,
}

impl LongMessage {
    /// Encodes the next chunk of the payload, which must not be empty.
    fn next_chunk(&mut self) -> Bytes {
        let mut text = Vec::new();
        match self.encoding {
            Encoding::Text => {
                let plain = plain_len(&self.payload[..self.payload.len().min(MAX_PLAIN_CHUNK)]);
                if plain >= CHUNK.min(self.payload.len()) {
                    let is_boundary = |end: &usize| self.payload.get(*end).is_none_or(|byte| byte & 0xc0 != 0x80);
                    let end = (0..=plain).rev().find(is_boundary).unwrap_or(plain);
                    return self.payload.split_to(end);
                }
                let len = prefix(&self.payload, CHUNK / 2).len();
                escape(&self.payload.split_to(len), &mut text);
            }
            Encoding::Hex => digits::append(&self.payload.split_to(self.payload.len().min(CHUNK / 2)), &mut text),
            Encoding::Raw => return self.payload.split_to(self.payload.len().min(RAW_CHUNK)),
        }
        text.into()
    }
}

impl Chunks {
    pub(super) fn new(is_raw: bool) -> Self {
        Self { is_raw, ..Self::default() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.items.is_empty() && self.begun.is_none()
    }

    pub(super) fn has_room(&self) -> bool {
        self.weight < MAX_WEIGHT
    }

    /// Whether so much waits that a chunk gains nothing from further events.
    pub(super) fn is_long(&self) -> bool {
        self.weight >= 256 * MESSAGE_WEIGHT || self.begun.is_some()
    }

    pub(super) fn push(&mut self, item: Item) {
        self.enqueue(match item {
            Item::Messages { from, messages } => Queued::Messages { from, messages },
            Item::Line(line) => Queued::Line(format!("{}\n", line.body)),
        });
    }

    fn enqueue(&mut self, item: Queued) {
        let weight = item.weight();
        self.weight += weight;
        self.items.push_back((item, weight));
    }

    /// Returns the next piece of text. Something must wait.
    pub(super) fn pop(&mut self) -> Bytes {
        if let Some(sent) = self.begun.take_if(|begun| begun.payload.is_empty()) {
            return sent.rest.into();
        }
        if let Some(begun) = &mut self.begun {
            let chunk = begun.next_chunk();
            self.begun.take_if(|begun| begun.payload.is_empty() && begun.rest.is_empty());
            return chunk;
        }
        let mut text = Vec::with_capacity(self.weight.min(CHUNK + CHUNK / 4));
        while text.len() < CHUNK
            && self.begun.is_none()
            && let Some((item, weight)) = self.items.pop_front()
        {
            self.weight -= weight;
            match item {
                Queued::Messages { from, mut messages } => {
                    let written = self.write(&from, &messages, &mut text);
                    if written < messages.len() {
                        messages.drain(..written);
                        self.put_back(Queued::Messages { from, messages });
                    }
                }
                Queued::Line(line) => text.extend_from_slice(line.as_bytes()),
            }
        }
        if self.items.is_empty() {
            // A burst leaves a long queue behind.
            self.items.shrink_to(256);
        }
        text.into()
    }

    fn put_back(&mut self, item: Queued) {
        self.enqueue(item);
        self.items.rotate_right(1);
    }

    /// Writes messages until the chunk ends, and returns their number. Their lines are those of
    /// `gossip_api::current::Event::Message`.
    fn write(&mut self, from: &str, messages: &[StoredMessage], text: &mut Vec<u8>) -> usize {
        let mut template = Template::default();
        for (count, message) in (1..).zip(messages) {
            template.prepare(from, message);
            text.extend_from_slice(&template.before_payload);
            let payload = message.payload();
            if payload.len() >= CHUNK {
                self.begun = Some(template.begin_long(message, self.is_raw, text));
                return count;
            }
            if plain_len(payload) < payload.len() || !payload.is_ascii() && str::from_utf8(payload).is_err() {
                write_field(b"payload", payload, text);
            } else {
                text.extend_from_slice(br#"","payload":""#);
                text.extend_from_slice(payload);
            }
            template.write_rest(message.id().sequence, text);
            if text.len() >= CHUNK {
                return count;
            }
        }
        messages.len()
    }
}

/// The text that the lines of one topic share, within one run of a sender.
#[derive(Default)]
struct Template<'a> {
    topic: Option<&'a [u8]>,
    before_payload: Vec<u8>,
    before_sequence: Vec<u8>,
}

impl<'a> Template<'a> {
    /// Capacity of each part. It suffices for usual names and topics.
    const CAPACITY: usize = 128;

    fn prepare(&mut self, from: &str, message: &'a StoredMessage) {
        let topic = message.topic();
        if self.topic.replace(topic) == Some(topic) {
            return;
        }
        self.before_payload = Vec::with_capacity(Self::CAPACITY);
        self.before_payload.extend_from_slice(br#"{"event":"message","from":""#);
        escape(from.as_bytes(), &mut self.before_payload);

        let id = message.id();
        let mut text = Vec::with_capacity(Self::CAPACITY);
        write_field(b"topic", topic, &mut text);
        text.extend_from_slice(br#"","version":""#);
        digits::append(&id.origin.as_bytes()[..4], &mut text);
        text.push(b'.');
        write_number(id.generation, &mut text);
        text.push(b'.');
        self.before_sequence = text;
    }

    /// Writes the fields that follow the payload, without the last quote.
    fn write_fields(&self, sequence: u64, text: &mut Vec<u8>) {
        text.extend_from_slice(&self.before_sequence);
        write_number(sequence, text);
    }

    /// Writes all that follows the payload.
    fn write_rest(&self, sequence: u64, text: &mut Vec<u8>) {
        self.write_fields(sequence, text);
        text.extend_from_slice(b"\"}\n");
    }

    /// Continues the line of a long message up to its payload.
    fn begin_long(&self, message: &StoredMessage, is_raw: bool, text: &mut Vec<u8>) -> LongMessage {
        let payload = message.payload_bytes();
        let sequence = message.id().sequence;
        if is_raw {
            self.write_fields(sequence, text);
            text.extend_from_slice(br#"","payload_len":"#);
            write_number(payload.len() as u64, text);
            text.extend_from_slice(b"}\n");
            return LongMessage { payload, encoding: Encoding::Raw, rest: Vec::new() };
        }

        let is_text = str::from_utf8(&payload).is_ok();
        text.extend_from_slice(if is_text { br#"","payload":""# } else { br#"","payload_hex":""# });
        let mut rest = Vec::new();
        self.write_rest(sequence, &mut rest);
        LongMessage { payload, encoding: if is_text { Encoding::Text } else { Encoding::Hex }, rest }
    }
}

fn write_number(number: u64, text: &mut Vec<u8>) {
    // Writing to memory does not fail.
    _ = serde_json::to_writer(text, &number);
}

/// Ends the string before, and writes the field `NAME` or `NAME_hex` without its last quote.
fn write_field(name: &[u8], bytes: &[u8], text: &mut Vec<u8>) {
    text.extend_from_slice(br#"",""#);
    text.extend_from_slice(name);
    if str::from_utf8(bytes).is_ok() {
        text.extend_from_slice(br#"":""#);
        escape(bytes, text);
    } else {
        text.extend_from_slice(br#"_hex":""#);
        digits::append(bytes, text);
    }
}

/// Writes UTF-8 as the content of a JSON string (RFC 8259, section 7).
fn escape(mut bytes: &[u8], text: &mut Vec<u8>) {
    loop {
        let (plain, rest) = bytes.split_at(plain_len(bytes));
        text.extend_from_slice(plain);
        let Some((special, rest)) = rest.split_first() else { return };
        match special {
            b'"' | b'\\' => text.extend_from_slice(&[b'\\', *special]),
            8 => text.extend_from_slice(br"\b"),
            12 => text.extend_from_slice(br"\f"),
            b'\n' => text.extend_from_slice(br"\n"),
            b'\r' => text.extend_from_slice(br"\r"),
            b'\t' => text.extend_from_slice(br"\t"),
            _ => {
                text.extend_from_slice(br"\u00");
                digits::append(&[*special], text);
            }
        }
        bytes = rest;
    }
}

/// Returns the number of bytes before the first one that JSON escapes. It looks at eight at a time.
fn plain_len(bytes: &[u8]) -> usize {
    const ONES: u64 = u64::MAX / 255;
    let mut len = 0;
    for word in bytes.as_chunks().0 {
        let word = u64::from_le_bytes(*word);
        // A subtraction sets the high bit of the first byte that is too low. The quote is 0x22, so flipping one bit puts
        // it next to the control characters.
        let low = (word ^ (ONES * 2)).wrapping_sub(ONES * 0x21);
        let backslash = (word ^ (ONES * 0x5c)).wrapping_sub(ONES);
        let found = (low | backslash) & !word & (ONES * 0x80);
        if found != 0 {
            return len + found.trailing_zeros() as usize / 8;
        }
        len += 8;
    }
    len + bytes[len..].iter().take_while(|byte| !matches!(byte, ..b' ' | b'"' | b'\\')).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_payload_is_encoded_in_bounded_chunks_that_keep_characters_whole() {
        let text = ["€".repeat(MAX_PLAIN_CHUNK / 2), "\0€".repeat(CHUNK), "x".repeat(CHUNK + 1)].concat();
        let quoted = serde_json::to_string(&text).unwrap();
        let hex = digits::write(text.as_bytes());
        for (encoding, expected) in [(Encoding::Text, &quoted[1..quoted.len() - 1]), (Encoding::Hex, &hex)] {
            let mut message = LongMessage { payload: text.clone().into(), encoding, rest: Vec::new() };
            let original = message.payload.clone();
            let mut encoded = String::new();
            while !message.payload.is_empty() {
                let chunk = message.next_chunk();
                assert!(chunk.len() <= 3 * CHUNK || original.as_ptr_range().contains(&chunk.as_ptr()));
                encoded += str::from_utf8(&chunk).unwrap();
            }
            assert!(encoded == expected, "{encoding:?}");
        }
    }

    #[test]
    fn each_character_is_escaped_as_serde_does_at_each_place() {
        for special in (0..=0x17f).filter_map(char::from_u32) {
            for at in 0..18 {
                let (plain, mut text) = (format!("{}{special}!]ä #\"", "x".repeat(at)), vec![b'"']);
                escape(plain.as_bytes(), &mut text);
                text.push(b'"');
                assert_eq!(text, serde_json::to_vec(&plain).unwrap(), "{plain:?}");
            }
        }
    }
}
