//! Reassembles packets that were fragmented for relaying or for sending as datagrams.

use alloc::vec::Vec;
use core::time::Duration;

use gossip_collections::{Reassembly, ReassemblyLimits};

use crate::config::TransportConfig;
use crate::membership::MemberIndex;
use crate::time::Instant;
use crate::wire::relay::Piece;

/// The limits on partially received packets. One relay may carry the fragments of all senders, so the per-sender limit
/// equals the total limit. The number of fragments needs no limit of its own, because [`MIN_FRAGMENT`] bounds it.
const LIMITS: ReassemblyLimits = ReassemblyLimits { messages: 32, messages_per_sender: 32, pieces: usize::MAX };
/// Time after which an incomplete packet is dropped.
const LIFETIME: Duration = Duration::from_secs(5);
/// Minimum length of every fragment except the last.
const MIN_FRAGMENT: usize = 256;

/// Partially received packets, keyed by the member from which the fragments arrive, which may be a relay.
#[derive(Debug)]
pub(super) struct Reassembler(Reassembly<MemberIndex>);

impl Reassembler {
    pub(super) fn new() -> Self {
        Self(Reassembly::new(LIMITS))
    }

    /// Like [`Self::new`], but holds only as many partial packets as there are default-size frames in `bytes`. It
    /// always holds at least one.
    pub(super) fn within(bytes: usize) -> Self {
        let messages = (bytes / TransportConfig::FRAME).clamp(1, LIMITS.messages);
        Self(Reassembly::new(ReassemblyLimits { messages, ..LIMITS }))
    }

    /// Adds a fragment. If it completes the packet, writes the packet to `whole` and returns true.
    pub(super) fn add(&mut self, now: Instant, hop: MemberIndex, at: Piece, bytes: &[u8], whole: &mut Vec<u8>) -> bool {
        let Piece { number, offset, total } = at;
        if bytes.len() < MIN_FRAGMENT && offset + bytes.len() < total {
            return false;
        }
        let piece = gossip_collections::Piece { message: number.into(), total, position: offset as u64, bytes };
        self.0.add(now.as_micros(), hop, piece, whole)
    }

    pub(super) fn expire(&mut self, now: Instant) {
        self.0.forget_before(now.saturating_sub(LIFETIME).as_micros());
    }
}
