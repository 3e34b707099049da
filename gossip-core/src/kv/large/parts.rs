//! Serves keys that are larger than a packet. This node announces such a key, and other members then request its parts
//! (see `fetch`).

use alloc::vec::Vec;

use gossip_collections::VecDeque;
use gossip_crdt::{Codec as _, Dot};

use super::encodings::{Encoding, Encodings};
use crate::identity::Identity;
use crate::kv::data::item::{Item, expires_in};
use crate::kv::data::key::Key;
use crate::kv::persist::put_item;
use crate::kv::{Intent, KvState, Version};
use crate::peer::Peer;
use crate::protocol::{Cx, Target};
use crate::time::Instant;
use crate::wire::kv::{Fetch, Part};
use crate::wire::{Item as _, NoSpace, Writer, tag};

/// Size in bytes of every part except the last. Two parts fit in a 1 200-byte packet, and one in the smallest packet.
pub(in crate::kv) const PART: usize = 400;
/// Size in bytes above which a key's siblings (concurrent values) are sent separately. A smaller key is sent whole,
/// because it can be downloaded in one round trip.
const LONG: usize = 32 * PART;

/// Maximum number of queued requests.
const MAX_FETCHES: usize = 256;

/// The queued requests for parts, and the encodings of recently requested keys.
#[derive(Debug)]
pub(in crate::kv) struct Uploads<P> {
    /// The requests in order of arrival. Each is served completely before the next, so that its requester can start
    /// serving the key to other members sooner. Only the oldest request has a packet in the send queue.
    fetches: VecDeque<(Target<P>, Fetch)>,
    pub(in crate::kv) encodings: Encodings,
}

impl<P> Default for Uploads<P> {
    fn default() -> Self {
        Self { fetches: VecDeque::new(), encodings: Encodings::default() }
    }
}

impl<P: Peer> KvState<P> {
    /// Announces a key that does not fit in the packet, so that the receiver can request its parts.
    pub(in crate::kv) fn announce_parts(
        &mut self,
        cx: &Cx<'_, P>,
        key: &Key,
        item: &Item,
        dot: &Dot<Identity>,
        packet: &mut Writer<'_>,
    ) -> Result<(), NoSpace> {
        let encoding = encoding_of(cx, key, item, *dot);
        // Announce the state that will be served. Another checksum would restart the downloads that are in progress.
        let served =
            self.uploads.encodings.get(dot).filter(|cached| cached.is_in_transfer).map_or(&encoding, |it| &*it);
        let expires = expires_in(served.expires, cx.now);
        let part = Part { expires, total: served.bytes.len(), sum: served.sum, ..nothing(dot.writer, dot.counter) };
        packet.section(tag::KV_PART, |w| part.write(w))?;
        // Cache the encoding now, because the write may be superseded before the first request arrives.
        self.uploads.encodings.insert(encoding, cx.budget);
        Ok(())
    }

    /// Queues the response to a request, omitting any parts that are already queued.
    pub(in crate::kv) fn handle_fetch(&mut self, cx: &mut Cx<'_, P>, to: Target<P>, mut fetch: Fetch) {
        let fetches = &mut self.uploads.fetches;
        for (other, queued) in fetches.iter() {
            if other.addr == to.addr && (queued.writer, queued.counter) == (fetch.writer, fetch.counter) {
                fetch.mask &= !mask_from(queued, fetch.first);
            }
        }
        if fetch.mask == 0 {
            return;
        }
        if fetches.len() == cx.budget.cap(MAX_FETCHES) {
            cx.stats.kv_unfetched += 1;
            return;
        }
        fetches.push_back((to, fetch));
        if fetches.len() == 1 {
            self.serve_next(cx);
        }
    }

    fn serve_next(&mut self, cx: &mut Cx<'_, P>) {
        let Some((to, _)) = self.uploads.fetches.front() else { return };
        if self.intents.is_full(to.lane) {
            // The send queue is full, so drop all requests. The requesters will retry.
            cx.stats.kv_unfetched += self.uploads.fetches.len() as u64;
            self.uploads.fetches.clear();
            return;
        }
        self.intents.push(cx.stats, to.clone(), Intent::Parts);
    }

    /// Encodes as many parts of the oldest queued request as fit in the packet.
    pub(in crate::kv) fn write_parts(&mut self, cx: &mut Cx<'_, P>, packet: &mut Writer<'_>) {
        let Some((to, fetch)) = self.uploads.fetches.pop_front() else { return };
        let mask = fetch.mask;
        match self.write_requested(cx, fetch, packet) {
            // Drop the request: not even one part fits in this packet, and the next packet would be no larger.
            Some(rest) if rest.mask == mask => cx.stats.kv_unfetched += 1,
            Some(rest) => self.uploads.fetches.push_front((to, rest)),
            None => (),
        }
        self.serve_next(cx);
    }

    /// Writes as many of the requested parts as fit, and returns a request for the rest.
    fn write_requested(&mut self, cx: &Cx<'_, P>, mut fetch: Fetch, packet: &mut Writer<'_>) -> Option<Fetch> {
        let Some(encoding) = self.encoding(cx, Dot::new(fetch.writer, fetch.counter)) else {
            // The write has been superseded. Tell the receiver to stop waiting.
            _ = packet.section(tag::KV_PART, |w| nothing(fetch.writer, fetch.counter).write(w));
            return None;
        };
        encoding.used_at = cx.now;
        encoding.is_in_transfer |= fetch.first == 0;
        let Encoding { bytes, sum, expires, is_in_transfer, .. } = encoding;
        let expires = expires_in(*expires, cx.now);
        let total = bytes.len();
        let sum = *sum;
        while fetch.mask != 0 {
            let number = fetch.first.saturating_add(fetch.mask.trailing_zeros() as usize);
            let Some(part) = bytes.chunks(PART).nth(number) else { break };
            let part = Part { writer: fetch.writer, counter: fetch.counter, expires, total, sum, number, bytes: part };
            if packet.section(tag::KV_PART, |w| part.write(w)).is_err() {
                return Some(fetch);
            }
            *is_in_transfer &= number != (total - 1) / PART;
            fetch.mask &= fetch.mask - 1;
        }
        None
    }

    /// Returns the encoding of the key that contains the write `dot`, or `None` if neither the cache nor the store has
    /// such a key.
    fn encoding(&mut self, cx: &Cx<'_, P>, dot: Dot<Identity>) -> Option<&mut Encoding> {
        if self.uploads.encodings.get(&dot).is_none() {
            let (key, item) = self.store.find(&Version::from(&dot))?;
            let encoding = Encoding { is_in_transfer: true, ..encoding_of(cx, key, &item, dot) };
            self.uploads.encodings.insert(encoding, cx.budget);
        }
        self.uploads.encodings.get(&dot)
    }
}

fn encoding_of<P>(cx: &Cx<'_, P>, key: &Key, item: &Item, dot: Dot<Identity>) -> Encoding {
    let bytes = encode(key, item, &dot);
    let sum = cx.hashes.body(&bytes);
    Encoding { dot, bytes, sum, expires: item.expires, used_at: cx.now, is_in_transfer: false }
}

/// Returns the requested parts as a bitmask whose lowest bit is part `first`.
fn mask_from(fetch: &Fetch, first: usize) -> u32 {
    let bits = u32::try_from(fetch.first.abs_diff(first)).unwrap_or(u32::BITS);
    let shifted = if fetch.first >= first { fetch.mask.checked_shl(bits) } else { fetch.mask.checked_shr(bits) };
    shifted.unwrap_or(0)
}

/// Returns an empty part, which tells the receiver that no key contains this write.
fn nothing(writer: Identity, counter: u64) -> Part<'static> {
    Part { writer, counter, expires: None, total: 0, sum: 0, number: 0, bytes: &[] }
}

/// If a key is larger than `LONG`, returns only the sibling (concurrent value) written by `head`, so that a member can
/// download only the siblings that it is missing.
pub(in crate::kv) fn sibling(item: &Item, head: &Dot<Identity>) -> Option<Item> {
    (item.size() > LONG).then(|| item.alone(head)).flatten()
}

/// Encodes a key in the snapshot format, but without its remaining TTL, which would change between parts.
pub(in crate::kv) fn encode(key: &Key, item: &Item, named: &Dot<Identity>) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut item = sibling(item, named).unwrap_or_else(|| item.clone());
    item.expires = None;
    put_item(&mut bytes, Instant::ZERO, key, &item);
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::NodeId;

    #[test]
    fn request_mask_can_start_at_any_part() {
        let (writer, mask) = (Identity::new(NodeId::from_name("a"), 1), 0b1011);
        let fetch = Fetch { writer, counter: 1, first: 40, mask };
        let from = |first| mask_from(&fetch, first);
        assert_eq!([from(40), from(38), from(41), from(8), from(72)], [0b1011, 0b101100, 0b101, 0, 0]);
    }
}
