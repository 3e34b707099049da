//! Queues and serialises events for a streaming client. For throughput, messages are written without an intermediate
//! JSON tree, and large payloads that need no escaping are not copied.

use std::collections::VecDeque;
use std::io::Write as _;

use gossip_mesh::Bytes;
use gossip_mesh::messages::StoredMessage;

use crate::agent::feed::Item;
use crate::digits;

/// Maximum weight of the waiting events. Readers share the payloads of messages.
const MAX_WEIGHT: usize = 64 << 20;
/// Least weight of a message, so that at most 65 536 wait.
const MESSAGE_WEIGHT: usize = 1 << 10;
/// Weight of any other event, so that at most 64 wait. The line of a key has its value.
const LINE_WEIGHT: usize = 1 << 20;
/// Length at which a chunk ends, and from which a payload is a chunk of its own.
const CHUNK: usize = 64 << 10;

#[derive(Default)]
pub(super) struct Chunks {
    /// Each item with its weight.
    items: VecDeque<(Item, usize)>,
    weight: usize,
    /// A long payload and the rest of its line, which are the next chunks.
    begun: VecDeque<Bytes>,
}

fn weight(item: &Item) -> usize {
    match item {
        Item::Messages { messages, .. } => {
            messages.iter().map(|message| message.payload().len().max(MESSAGE_WEIGHT)).sum()
        }
        Item::Line(_) => LINE_WEIGHT,
    }
}

impl Chunks {
    pub(super) fn is_empty(&self) -> bool {
        self.items.is_empty() && self.begun.is_empty()
    }

    pub(super) fn has_room(&self) -> bool {
        self.weight < MAX_WEIGHT
    }

    /// Whether so much waits that a chunk gains nothing from further events.
    pub(super) fn is_long(&self) -> bool {
        self.weight >= 256 * MESSAGE_WEIGHT || !self.begun.is_empty()
    }

    pub(super) fn push(&mut self, item: Item) {
        let weight = weight(&item);
        self.weight += weight;
        self.items.push_back((item, weight));
    }

    /// Returns the next piece of text. Something must wait.
    pub(super) fn pop(&mut self) -> Bytes {
        if let Some(begun) = self.begun.pop_front() {
            return begun;
        }
        let mut text = Vec::with_capacity(self.weight.min(CHUNK + CHUNK / 4));
        while text.len() < CHUNK
            && self.begun.is_empty()
            && let Some((item, weight)) = self.items.pop_front()
        {
            self.weight -= weight;
            match item {
                Item::Messages { from, mut messages } => {
                    let written = self.write(&from, &messages, &mut text);
                    if written < messages.len() {
                        messages.drain(..written);
                        self.put_back(Item::Messages { from, messages });
                    }
                }
                Item::Line(line) => _ = writeln!(text, "{}", line.body),
            }
        }
        if self.items.is_empty() {
            // A burst leaves a long queue behind.
            self.items.shrink_to(256);
        }
        text.into()
    }

    fn put_back(&mut self, item: Item) {
        self.push(item);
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
            let sequence = message.id().sequence;
            if plain_len(payload) < payload.len() || !payload.is_ascii() && str::from_utf8(payload).is_err() {
                write_field(b"payload", payload, text);
            } else {
                text.extend_from_slice(br#"","payload":""#);
                if payload.len() >= CHUNK {
                    let mut rest = Vec::new();
                    template.write_rest(sequence, &mut rest);
                    self.begun.extend([message.payload_bytes(), rest.into()]);
                    return count;
                }
                text.extend_from_slice(payload);
            }
            template.write_rest(sequence, text);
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

    /// Writes all that follows the payload.
    fn write_rest(&self, sequence: u64, text: &mut Vec<u8>) {
        text.extend_from_slice(&self.before_sequence);
        write_number(sequence, text);
        text.extend_from_slice(b"\"}\n");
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
