//! Encodes the list of relays that a member behind NAT advertises. The list is appended to the transport hints in the
//! member's profile. It is therefore signed, gossiped and repaired as part of that profile, even by members without
//! relay support.
//!
//! The hints then have this format, with sizes in bytes:
//!
//! ```text
//! transport hints | relay count 1 | relay short names, 4 each | observed address (optional) | length 1 | "\0via"
//! ```
//!
//! A *short name* is a hash of a member's identity, and the *observed address* is the member's address as its relays
//! see it. `length` is the size of the three fields before it.

use alloc::vec::Vec;

use crate::peer::Peer;

const MARK: &[u8; 4] = b"\0via";
/// Number of relays that a member maintains and advertises.
pub(super) const RELAYS: usize = 2;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Advert<'a> {
    relays: &'a [u8],
    observed: &'a [u8],
}

impl<'a> Advert<'a> {
    /// Splits a profile's hints into the transport's own hints and the relay advertisement.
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

    /// Appends a relay advertisement to the transport's hints.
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

    /// Returns the short names (32-bit member identifiers) of the relays, best first.
    pub(super) fn relays(self) -> impl Iterator<Item = u32> + use<'a> {
        self.relays.as_chunks().0.iter().take(RELAYS).copied().map(u32::from_be_bytes)
    }

    /// Returns the member's external address, if all its relays observe the same one.
    pub(super) fn observed<P: Peer>(self) -> Option<P> {
        P::decode(self.observed).ok()
    }
}
