//! The relays that a member behind NAT names. They follow its hints, so they are signed, spread and repaired with its
//! profile, also by members that know nothing of relays.
//!
//! ```text
//! hints of the transport | count 1 | short names, 4 each | observed address, or nothing | length 1 | "\0via"
//! ```

use alloc::vec::Vec;

use crate::peer::Peer;

const MARK: &[u8; 4] = b"\0via";
/// Number of relays that a member keeps and names.
pub(super) const RELAYS: usize = 2;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Advert<'a> {
    relays: &'a [u8],
    observed: &'a [u8],
}

impl<'a> Advert<'a> {
    /// Splits the hints of a profile into those of the transport and the advert.
    pub(crate) fn split(hints: &'a [u8]) -> (&'a [u8], Option<Self>) {
        let read = || {
            let (len, rest) = hints.strip_suffix(MARK)?.split_last()?;
            let (own, body) = rest.split_at(rest.len().checked_sub(usize::from(*len))?);
            let (count, body) = body.split_first()?;
            let (relays, observed) = body.split_at_checked(usize::from(*count) * 4)?;
            Some((own, Some(Self { relays, observed })))
        };
        read().unwrap_or((hints, None))
    }

    /// Appends an advert to the hints of the transport.
    pub(super) fn write<P: Peer>(hints: &mut Vec<u8>, relays: &[u32], observed: Option<&P>) {
        let start = hints.len();
        hints.push(relays.len() as u8);
        hints.extend(relays.iter().flat_map(|relay| relay.to_be_bytes()));
        let mut encoded = [0; 255];
        let len = observed.map_or(0, |addr| addr.encode(&mut encoded));
        hints.extend_from_slice(&encoded[..len]);
        hints.push((hints.len() - start) as u8);
        hints.extend_from_slice(MARK);
    }

    /// Short names of the relays, the nearest first.
    pub(super) fn relays(self) -> impl Iterator<Item = u32> + use<'a> {
        self.relays.chunks_exact(4).take(RELAYS).filter_map(|name| name.try_into().ok()).map(u32::from_be_bytes)
    }

    /// The address at which all its relays see the member.
    pub(super) fn observed<P: Peer>(self) -> Option<P> {
        P::decode(self.observed).ok()
    }
}
