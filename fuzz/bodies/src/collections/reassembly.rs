//! The reassembly of messages from pieces, under limits that are low enough for an input to reach.

use std::collections::BTreeMap;

use gossip_collections::{Piece, Reassembly, ReassemblyLimits};

use crate::input::Input;

const FLOOD: u64 = 2000;
const MAX_TOTAL: usize = 1000;
/// Enough for four messages of four pieces each.
const MAX_FLOOD_BYTES: u64 = 8 << 10;

struct Partial {
    sender: u8,
    message: u64,
    total: usize,
    begun: u64,
    pieces: BTreeMap<u64, Vec<u8>>,
}

/// The incomplete messages, oldest first.
struct Model {
    limits: ReassemblyLimits,
    partials: Vec<Partial>,
}

pub(super) fn reassembly(input: &mut Input<'_>) {
    let [messages, messages_per_sender, pieces] = [(); 3].map(|()| 1 + input.below(4));
    let limits = ReassemblyLimits { messages, messages_per_sender, pieces };
    let mut reassembly = Reassembly::new(limits);
    let mut model = Model { limits, partials: Vec::new() };
    let mut whole = Vec::new();

    for now in 0_u64.. {
        if input.is_empty() {
            break;
        }
        let name = input.byte();
        if name >= 240 {
            let time = now.saturating_sub((name - 240).into());
            reassembly.forget_before(time);
            model.partials.retain(|partial| partial.begun >= time);
            continue;
        }

        let sender = name % 3;
        let total = [2, 4][usize::from(name / 9 % 2)];
        let shape = input.byte();
        let bytes = &[now as u8; 3][..usize::from(shape % 4)];
        let piece = Piece { message: (name / 3 % 3).into(), total, position: (shape / 4 % 5).into(), bytes };
        let is_complete = reassembly.add(now, sender, piece, &mut whole);
        assert_eq!(is_complete.then_some(&whole), model.add(now, sender, &piece).as_ref());
    }
}

/// Floods a reassembly with pieces that differ in some of their fields. Its memory must stop growing.
pub(super) fn flood(input: &mut Input<'_>) {
    let [messages, messages_per_sender, pieces] = [(); 3].map(|()| 1 + input.below(4));
    let [senders, ids, positions] = [(); 3].map(|()| [1, 3, FLOOD][input.below(3)]);
    let bytes = &[0; 3][..input.below(4)];
    let total = [2, MAX_TOTAL][input.below(2)];

    let mut reassembly = Reassembly::new(ReassemblyLimits { messages, messages_per_sender, pieces });
    let mut whole = Vec::new();
    let allocations = allocation_counter::measure(|| {
        for round in 0..FLOOD {
            let piece = Piece { message: round % ids, total, position: round % positions, bytes };
            reassembly.add(round, round % senders, piece, &mut whole);
        }
    });
    assert!(allocations.bytes_max <= MAX_FLOOD_BYTES, "a flood has used {} bytes", allocations.bytes_max);
}

impl Model {
    /// Returns the message that the piece completes.
    fn add(&mut self, now: u64, sender: u8, piece: &Piece<'_>) -> Option<Vec<u8>> {
        let Piece { message, total, position, bytes } = *piece;
        let known = self.partials.iter().position(|it| (it.sender, it.message, it.total) == (sender, message, total));
        let at = known.unwrap_or_else(|| {
            self.make_room(sender);
            self.partials.push(Partial { sender, message, total, begun: now, pieces: BTreeMap::new() });
            self.partials.len() - 1
        });

        let pieces = &mut self.partials[at].pieces;
        let len = pieces.values().map(Vec::len).sum::<usize>() + bytes.len();
        if pieces.contains_key(&position) || pieces.len() == self.limits.pieces || len > total {
            return None;
        }
        pieces.insert(position, bytes.to_vec());
        (len == total).then(|| self.partials.remove(at).pieces.into_values().flatten().collect())
    }

    fn make_room(&mut self, sender: u8) {
        let own: Vec<usize> = (0..self.partials.len()).filter(|at| self.partials[*at].sender == sender).collect();
        if own.len() == self.limits.messages_per_sender {
            self.partials.remove(own[0]);
        } else if self.partials.len() == self.limits.messages {
            self.partials.remove(0);
        }
    }
}
