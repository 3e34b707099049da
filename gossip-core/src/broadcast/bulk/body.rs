//! A payload that is sent in parts, as far as it is here.

use alloc::vec::Vec;
use core::ops::Range;

use bytes::Bytes;
use gossip_collections::SmallVec;

use super::bits::Bits;
use super::partners::PartnerSlot;
use super::pushed::is_pushed;
use crate::broadcast::message::Message;
use crate::membership::MemberIndex;
use crate::time::Instant;
use crate::wire::ClusterKey;
use crate::wire::bulk::Manifest;

/// Least number of parts of a new payload that are offered to a partner at once.
pub(super) const BLOCK: u32 = 32;

#[derive(Debug)]
enum Content {
    /// Memory is allocated for the first part.
    Nothing,
    Some(Vec<u8>),
    Whole(Message),
}

#[derive(Debug)]
pub(super) struct Body {
    /// The message, with its manifest in place of its payload.
    pub(super) head: Message,
    pub(super) manifest: Manifest,
    content: Content,
    /// Whether it is expected from a neighbour in frames. Partners are not asked for it then.
    pub(super) is_ordered: bool,
    /// Whether all members that depend on this one for it have it.
    pub(super) is_confirmed: bool,
    /// Whether it is listed as unsettled.
    pub(super) is_listed: bool,
    /// Number of parts that were sent in frames.
    pub(super) streamed: u32,
    pub(super) have: Bits,
    /// Parts that were requested from a partner. For an own payload, the parts that were requested from this node.
    pub(super) asked: Bits,
    /// Parts that were requested and seemed lost.
    pub(super) lost: Bits,
    /// Parts that each partner has.
    held: Vec<Option<Bits>>,
    /// Partners to which parts are passed on as they come, one bit for each.
    pub(super) pushed_to: u32,
    /// When members other than the pushing neighbour are asked as well.
    pub(super) ask_at: Instant,
    /// Number of parts of an own payload that were offered. Each part is offered to one partner, so that this node
    /// sends it once and the partners exchange it. The second number counts the offers to other zones, so that this
    /// node's zone need not fetch parts back from them.
    shown: [u32; 2],
    /// Whether partners in other zones are asked for it.
    pub(super) crosses_zones: bool,
    /// When the manifest came.
    pub(super) announced: Instant,
    /// Whether any member may request any part. An own payload is open once each part was requested.
    pub(super) open: bool,
    /// When the payload came. For an own payload, when a new part was last requested while others were not yet offered.
    pub(super) since: Instant,
    /// When the payload was last requested, or a part came.
    pub(super) touched: Instant,
    /// When the manifest or the last part came. Unlike `touched` it outlives a wait for room.
    pub(super) progress: Instant,
    /// Position of a whole payload in the order of eviction.
    pub(super) rank: u64,
    /// Partners that said what they have of it, one bit for each.
    pub(super) answered: u32,
    /// Whether the origin said that it has dropped the payload.
    pub(super) disowned: bool,
    /// Members whose parts did not make up the payload. After the first failure, `only` one partner is asked for all
    /// parts, which shows who sends wrong ones.
    pub(super) spoilers: SmallVec<[MemberIndex; 0]>,
    pub(super) spoiled: bool,
    pub(super) only: Option<(PartnerSlot, Instant)>,
}

/// State of a payload after a part was added.
pub(super) enum Completion {
    Missing,
    Whole(Message),
    Spoiled,
}

impl Body {
    /// Creates a payload of which only the manifest is here.
    pub(super) fn wanted(now: Instant, head: Message, manifest: Manifest) -> Self {
        let parts = manifest.parts();
        let [have, asked, lost] = [(); 3].map(|()| Bits::new(parts));
        Self {
            head,
            manifest,
            content: Content::Nothing,
            is_ordered: false,
            is_confirmed: false,
            is_listed: false,
            streamed: 0,
            have,
            asked,
            lost,
            held: Vec::new(),
            pushed_to: 0,
            ask_at: now,
            shown: [parts; 2],
            crosses_zones: is_pushed(&manifest),
            announced: now,
            open: true,
            since: now,
            touched: now,
            progress: now,
            rank: 0,
            answered: 0,
            disowned: false,
            spoilers: SmallVec::new(),
            spoiled: false,
            only: None,
        }
    }

    /// Creates a payload of this node.
    pub(super) fn own(now: Instant, head: Message, manifest: Manifest, payload: Bytes) -> Self {
        let whole = head.with_payload(payload);
        let have = Bits::full(manifest.parts());
        // A pushed payload goes to all at once.
        let open = is_pushed(&manifest);
        Self { content: Content::Whole(whole), have, shown: [0; 2], open, ..Self::wanted(now, head, manifest) }
    }

    pub(super) fn is_whole(&self) -> bool {
        matches!(self.content, Content::Whole(_))
    }

    pub(super) fn parts(&self) -> u32 {
        self.manifest.parts()
    }

    /// Returns the place of `count` parts in the payload.
    pub(super) fn range(&self, first: u32, count: u32) -> Range<usize> {
        let at = |part: u32| (u64::from(part) * u64::from(self.manifest.part)).min(self.manifest.len.into()) as usize;
        at(first)..at(first + count)
    }

    /// Returns the bytes of `count` parts, which must be here.
    pub(super) fn bytes(&self, first: u32, count: u32) -> Option<&[u8]> {
        match &self.content {
            Content::Nothing => None,
            Content::Some(bytes) => bytes.get(self.range(first, count)),
            Content::Whole(message) => message.payload().get(self.range(first, count)),
        }
    }

    /// Returns the bytes of a part, if they are here.
    pub(super) fn part(&self, part: u32) -> Option<&[u8]> {
        self.have.contains(part).then(|| self.bytes(part, 1)).flatten()
    }

    /// Returns the number of parts that these bytes are, if they are whole parts from `first` on.
    pub(super) fn count(&self, first: u32, bytes: &[u8]) -> Option<u32> {
        let count = bytes.len().div_ceil(self.manifest.part.into()) as u32;
        (count > 0 && self.range(first, count).len() == bytes.len()).then_some(count)
    }

    /// Adds parts that [`Self::count`] has accepted.
    pub(super) fn put(&mut self, now: Instant, key: &ClusterKey, parts: Range<u32>, bytes: &[u8]) -> Completion {
        let range = self.range(parts.start, parts.end - parts.start);
        if matches!(self.content, Content::Nothing) {
            self.content = Content::Some(Vec::with_capacity(self.manifest.len as usize));
        }
        let Content::Some(content) = &mut self.content else { return Completion::Missing };
        if range.start >= content.len() {
            content.resize(range.start, 0);
            content.extend_from_slice(bytes);
        } else {
            content.resize(content.len().max(range.end), 0);
            content[range].copy_from_slice(bytes);
        }
        self.have.insert_range(parts);
        (self.touched, self.progress) = (now, now);
        if !self.have.is_full() {
            return Completion::Missing;
        }
        if key.body(content) != self.manifest.check {
            // It is not known which part was wrong.
            self.spoiled = true;
            self.crosses_zones = true;
            self.have.clear();
            self.asked.clear();
            return Completion::Spoiled;
        }
        let whole = self.head.with_payload(core::mem::take(content).into());
        self.content = Content::Whole(whole.clone());
        Completion::Whole(whole)
    }

    /// Returns the next parts that were not offered to any partner on the same side of the zone's border.
    pub(super) fn show(&mut self, count: u32, is_abroad: bool) -> Option<Range<u32>> {
        let shown = &mut self.shown[usize::from(is_abroad)];
        let block = *shown..(*shown + count).min(self.manifest.parts());
        *shown = block.end;
        (!block.is_empty()).then_some(block)
    }

    /// Whether parts were offered both within this node's zone and to others.
    pub(super) fn is_shown_twice(&self) -> bool {
        self.shown.iter().all(|shown| *shown > 0)
    }

    /// Notes that a part of an own payload was requested. Returns whether that was the last one.
    pub(super) fn sends(&mut self, now: Instant, part: u32) -> bool {
        if self.open || !self.asked.insert(part) {
            return false;
        }
        // Once all parts are offered, a slow partner must not keep the last ones to itself.
        if self.shown.iter().any(|shown| (1..self.parts()).contains(shown)) {
            self.since = now;
        }
        self.open = self.asked.is_full();
        self.open
    }

    /// Whether a partner may be asked for parts.
    pub(super) fn may_ask(&self, of: PartnerSlot) -> bool {
        !self.is_whole() && (!self.spoiled || self.only.is_some_and(|(only, _)| only == of))
    }

    /// Whether members other than the pushing neighbour are asked for it.
    pub(super) fn is_asked_for(&self, now: Instant) -> bool {
        !self.is_whole() && now >= self.ask_at
    }

    /// Returns the parts that a partner is known to have.
    pub(super) fn held_by(&self, partner: PartnerSlot) -> Option<&Bits> {
        self.held.get(usize::from(partner))?.as_ref()
    }

    pub(super) fn held_by_mut(&mut self, partner: PartnerSlot) -> &mut Option<Bits> {
        let at = usize::from(partner);
        if at >= self.held.len() {
            self.held.resize(at + 1, None);
        }
        &mut self.held[at]
    }

    /// Whether no partner is known to have any part.
    pub(super) fn is_held_by_nobody(&self) -> bool {
        self.held.iter().all(Option::is_none)
    }

    /// Whether a partner is known to have all parts.
    pub(super) fn is_held_by(&self, partner: PartnerSlot) -> bool {
        self.held_by(partner).is_some_and(Bits::is_full)
    }

    /// Forgets a partner, whose slot another one may get.
    pub(super) fn forget_partner(&mut self, partner: PartnerSlot) {
        if let Some(held) = self.held.get_mut(usize::from(partner)) {
            *held = None;
        }
        self.pushed_to &= !(1 << partner);
        self.answered &= !(1 << partner);
        self.only.take_if(|(only, _)| *only == partner);
    }

    /// Chooses a part that the partner has and that was not requested. Of the first few from `start` on, the rarest is
    /// chosen.
    pub(super) fn choose(&self, of: PartnerSlot, start: usize) -> Option<u32> {
        let held = self.held_by(of)?;
        let (held, have, asked) = (held.words(), self.have.words(), self.asked.words());
        let count = held.len();
        let mut best: Option<(usize, u32)> = None;
        let mut seen = 0;
        for step in 0..count {
            let at = (start + step) % count;
            let mut free = held[at] & !have[at] & !asked[at];
            // Do not always begin with the lowest bit of a word.
            let turn = (start % 64) as u32;
            free = free.rotate_right(turn);
            while free != 0 && seen < RAREST_SAMPLE {
                let bit = (free.trailing_zeros() + turn) % 64;
                free &= free - 1;
                seen += 1;
                let part = at as u32 * 64 + bit;
                let copies = self.held.iter().flatten().filter(|held| held.contains(part)).count();
                if best.is_none_or(|(fewest, _)| copies < fewest) {
                    best = Some((copies, part));
                }
            }
            if seen >= RAREST_SAMPLE {
                break;
            }
        }
        best.map(|(_, part)| part)
    }
}

/// Number of parts from which the rarest is chosen.
const RAREST_SAMPLE: usize = 8;
