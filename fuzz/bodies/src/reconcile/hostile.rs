//! Messages from a hostile peer: raw bytes, or well-formed messages with numbers at the limits of the session's state.

use gossip_collections::varint;
use gossip_reconcile::{Index, KeyRange, Session, Want};

use super::compare::{DATAGRAM, key};
use crate::input::Input;

/// The first bytes of the messages. Cells have the same kind in questions and answers.
pub(super) const CELLS: u8 = 1;
const RANGES: u8 = 2;
const OVERVIEW: u8 = 2;
const PARTS: u8 = 3;
/// The kinds of a part.
const SPLIT: u64 = 0;
const LIST: u64 = 1;
const CUT: u64 = 2;

const STEPS: usize = 32;
/// The buffer length in which every answer fits.
const ANSWER_ROOM: usize = 300;
/// The memory that a session may use before any answer, for each local key, and for each byte of an answer. A bound of
/// 3 bytes can expand to 128, and is stored in two ranges.
const BASE_MEMORY: usize = 64 << 10;
const MEMORY_PER_KEY: usize = 32;
const MEMORY_PER_BYTE: usize = 64;
/// The memory for lists that never end. The three ranges of a question keep 256 KiB each, in vectors that double.
const LIST_MEMORY: usize = 2 << 20;

/// A session with the messages that a peer has seen of it.
struct Victim<'a, K> {
    index: &'a Index<K>,
    session: Session,
    question: Vec<u8>,
    /// The peer's true answer to that question.
    answer: Vec<u8>,
    allowed_memory: usize,
}

/// Passes any bytes to every decoder.
pub(super) fn noise<K: AsRef<[u8]>>(input: &mut Input<'_>, index: &Index<K>) {
    attack(index, input.u32(), |victim| {
        let mut buf = [0; DATAGRAM];
        while !input.is_empty() {
            victim.ask(index);
            let message = input.bytes(255);
            _ = index.answer(message, &mut buf);
            if let Ok(wants) = Want::read(message) {
                let (written, len) = Want::write(&wants, &mut buf);
                assert_eq!(Want::read(&buf[..len]).as_deref(), Ok(&wants[..written]), "decoding returns the wants");
            }
            victim.receive(message);
        }
    });
}

/// Runs a comparison in which the peer mixes true answers with forged ones, and asks forged questions.
pub(super) fn forge<K: AsRef<[u8]>>(input: &mut Input<'_>, index: &Index<K>, peer: &Index<K>) {
    attack(index, input.u32(), |victim| {
        let mut has_flooded = false;
        for _ in 0..STEPS {
            if input.is_empty() {
                break;
            }
            victim.ask(peer);
            match input.below(12) {
                0..4 => victim.receive(&victim.answer.clone()),
                4 | 5 => victim.receive(&victim.cells(input)),
                6 => victim.receive(&victim.overview(input)),
                7 | 8 => victim.receive(&victim.parts(input)),
                9 => victim.session.retry(),
                10 if !std::mem::replace(&mut has_flooded, true) => victim.flood(peer),
                _ => victim.interrogate(input),
            }
        }
    });
}

/// Runs `steps` against a new session, and checks its peak memory.
fn attack<'a, K: AsRef<[u8]>>(index: &'a Index<K>, seed: u32, steps: impl FnOnce(&mut Victim<'a, K>)) {
    let allowed_memory = BASE_MEMORY + MEMORY_PER_KEY * index.len();
    let session = Session::new(seed);
    let mut victim = Victim { index, session, question: Vec::new(), answer: Vec::new(), allowed_memory };

    let peak = allocation_counter::measure(|| steps(&mut victim)).bytes_max;
    assert!(peak <= victim.allowed_memory as u64, "a session takes {peak} bytes of {}", victim.allowed_memory);
}

impl<K: AsRef<[u8]>> Victim<'_, K> {
    /// Takes the session's next question, and returns whether there is one.
    fn ask(&mut self, peer: &Index<K>) -> bool {
        let mut buf = [0; DATAGRAM];
        let Some(len) = self.session.poll_question(self.index, &mut buf) else { return false };
        self.question = buf[..len].to_vec();
        let len = peer.answer(&self.question, &mut buf).expect("a session's question is valid after any answer");
        self.answer = buf[..len].to_vec();
        true
    }

    fn receive(&mut self, answer: &[u8]) {
        self.allowed_memory += MEMORY_PER_BYTE * answer.len();
        _ = self.session.handle_answer(self.index, answer);
        while let Some(found) = self.session.poll_found() {
            assert!(self.index.ours(&found).count() <= self.index.len());
            for want in self.index.wants(&found) {
                assert!(self.index.wanted(&want).count() <= self.index.len());
            }
        }
    }

    /// Answers each question with a long list that claims to continue.
    fn flood(&mut self, peer: &Index<K>) {
        const TAGS: usize = 4000;
        self.allowed_memory += LIST_MEMORY;
        for _ in 0..2 * LIST_MEMORY / (4 * TAGS) {
            let mut answer = self.parts_header();
            answer.extend(varint::encode((TAGS as u64) << 2 | CUT));
            answer.resize(answer.len() + 4 * TAGS, 1);
            _ = self.session.handle_answer(self.index, &answer);
            if !self.ask(peer) {
                break;
            }
        }
    }

    /// Sends a forged question to the index, which must answer validly within any buffer.
    fn interrogate(&self, input: &mut Input<'_>) {
        let mut question = Vec::new();
        match input.below(3) {
            0 => {
                let items = self.number(input);
                question.extend([0, input.byte()]);
                question.extend(varint::encode(items));
                question.extend(self.cell(input));
                // The summary of a larger set has strata.
                question.extend(input.array::<14>().into_iter().filter(|_| items > 48));
            }
            1 => {
                question.push(CELLS);
                (0..2).for_each(|_| question.extend(varint::encode(self.number(input))));
            }
            _ => {
                question.extend([RANGES, 0, 0, input.byte(), input.byte()]);
                let low = self.keys(input).next().unwrap_or_default();
                put_bound(&[], low, &mut question);
                question.push(0);
                question.extend(varint::encode(self.number(input)));
            }
        }

        let mut buf = vec![0; 2 * input.below(256)];
        let Ok(len) = self.index.answer(&question, &mut buf) else { return };
        assert!(len > 0 || buf.len() < ANSWER_ROOM, "no answer fits in {} bytes", buf.len());
        assert!(len == 0 || Session::new(0).handle_answer(self.index, &buf[..len]).is_ok(), "an answer is invalid");
    }

    fn cells(&self, input: &mut Input<'_>) -> Vec<u8> {
        // Cells of another state restart the transfer.
        let mut answer = match self.answer.get(..5) {
            Some(header @ [CELLS, ..]) if !input.flag() => header.to_vec(),
            _ => vec![CELLS, 0, 0, 0, input.byte()],
        };
        answer.extend(varint::encode(self.number(input)));
        let cell = self.cell(input);
        (0..input.below(80)).for_each(|_| answer.extend(cell));
        answer
    }

    fn overview(&self, input: &mut Input<'_>) -> Vec<u8> {
        let mut answer = vec![OVERVIEW];
        answer.extend(varint::encode(self.number(input)));
        self.put_part(input, &mut answer);
        answer
    }

    fn parts(&self, input: &mut Input<'_>) -> Vec<u8> {
        let mut answer = self.parts_header();
        (0..input.below(4)).for_each(|_| self.put_part(input, &mut answer));
        answer
    }

    /// Repeats the nonce of the last question.
    fn parts_header(&self) -> Vec<u8> {
        [&[PARTS], self.question.get(1..3).unwrap_or(&[0, 0])].concat()
    }

    fn put_part(&self, input: &mut Input<'_>, out: &mut Vec<u8>) {
        let kind = [SPLIT, LIST, CUT][input.below(3)];
        let count = input.below(128);
        if kind != SPLIT {
            let step = input.u32();
            out.extend(varint::encode((count as u64) << 2 | kind));
            return (0..count as u32).for_each(|at| out.extend(at.wrapping_mul(step).to_be_bytes()));
        }

        let stride = 1 + input.below(64);
        let bounds: Vec<&[u8]> = self.keys(input).step_by(stride).take(count).collect();
        let cell = self.cell(input);
        out.extend(varint::encode((bounds.len() as u64 + 1) << 2));
        out.extend(cell);
        // The first bound is compressed against the start of the range. It is valid if the two share no prefix.
        let mut before: &[u8] = &[];
        for bound in bounds {
            put_bound(before, bound, out);
            out.extend(cell);
            before = bound;
        }
    }

    /// Returns the local keys from some position on.
    fn keys(&self, input: &mut Input<'_>) -> impl Iterator<Item = &[u8]> + use<'_, K> {
        let skipped = input.below(256) * self.index.len() / 256;
        self.index.range(&KeyRange::all()).skip(skipped).map(|slot| key(self.index, slot))
    }

    /// Returns the cell of an empty set, of the victim's own set, or any other one.
    fn cell(&self, input: &mut Input<'_>) -> [u8; 12] {
        match input.below(3) {
            0 => [0; 12],
            1 => self.index.fingerprint(),
            _ => [input.byte(); 12],
        }
    }

    /// Returns a number next to the requested cell, to a limit that follows from the set's size, or to a fixed limit.
    fn number(&self, input: &mut Input<'_>) -> u64 {
        let requested = self.question.strip_prefix(&[CELLS]).and_then(|rest| varint::decode(rest).ok());
        let len = self.index.len() as u64;
        let limits = [requested.map_or(0, |(from, _)| from), len, len / 4, len / 10, 8, 48, 64, 2048, 1 << 20, 1 << 32];
        let limit = limits.get(input.below(limits.len() + 1)).copied().unwrap_or_else(|| input.number());
        limit.saturating_add_signed([0, -1, 1][input.below(3)])
    }
}

/// Writes a bound without the prefix that it shares with the one before.
fn put_bound(before: &[u8], bound: &[u8], out: &mut Vec<u8>) {
    let shared = before.iter().zip(bound).take_while(|(left, right)| left == right).count();
    out.extend(varint::encode((bound.len() - shared + 1) as u64));
    out.extend(varint::encode(shared as u64));
    out.extend(&bound[shared..]);
}
