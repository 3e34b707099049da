//! Encodes the fields that protocol version 3 and later added to an unfinished task's record, such as claims and
//! holders.
//!
//! They are stored as tags among the task's optional settings (extras). They are not sent to outdated members, which
//! would forward them without keeping them up to date.

use alloc::vec::Vec;

use gossip_collections::varint;

use crate::extras::{Extras, MAX_EXTRAS_LEN};
use crate::rules::claims::{Claims, MAX_CLAIMS_LEN};
use crate::rules::holders::{Holders, MAX_HOLDERS_LEN};
use crate::task::{Adoption, Record};

const CLAIMS: u8 = 6;
const RETURNED_STARTS: u8 = 8;
const UNCONFIRMED: u8 = 10;
const ADOPTION: u8 = 12;
/// Only written to disk.
const DISPUTED: u8 = 14;
/// Requires version 4.
const HOLDERS: u8 = 16;
/// Maximum size of the extras including these fields.
pub(super) const MAX_LEN: usize = MAX_EXTRAS_LEN + MAX_CLAIMS_LEN + MAX_HOLDERS_LEN + 24;

impl Record {
    pub(crate) fn has_extended_fields(&self) -> bool {
        let is_adoptable = self.adoption != Adoption::Impossible;
        let has_lists = self.claims.is_some() || !self.holders.is_empty();
        !self.has_ended() && (is_adoptable || has_lists || self.returned_starts > 0 || self.is_unconfirmed)
    }

    pub(super) fn extras_with_extended_fields(&self) -> Extras {
        let mut extras = self.extras.clone();
        if !self.has_extended_fields() {
            return extras;
        }
        if let Some(claims) = &self.claims {
            extras.set(CLAIMS, &claims.encode());
        }
        if self.returned_starts > 0 {
            extras.set(RETURNED_STARTS, &varint::encode(self.returned_starts.into()).collect::<Vec<u8>>());
        }
        if self.is_unconfirmed {
            extras.set(UNCONFIRMED, &[]);
        }
        if self.adoption != Adoption::Impossible {
            extras.set(ADOPTION, &[u8::from(self.adoption == Adoption::AfterDrain)]);
        }
        if !self.holders.is_empty() {
            extras.set(HOLDERS, &self.holders.encode());
        }
        extras
    }

    pub(super) fn extras_for_disk(&self) -> Extras {
        let mut extras = self.extras_with_extended_fields();
        if self.disputed_among > 0 && !self.has_ended() {
            extras.set(DISPUTED, &self.disputed_among.to_be_bytes());
        }
        extras
    }

    /// Moves these tags from the extras into the record's fields. Returns `None` if they are invalid.
    pub(super) fn read_extended_fields(&mut self) -> Option<()> {
        if let Some(bytes) = self.extras.get(CLAIMS) {
            self.claims = Some(Claims::decode(bytes)?);
        }
        if let Some(bytes) = self.extras.get(RETURNED_STARTS) {
            self.returned_starts = varint::decode(bytes).ok()?.0.try_into().ok()?;
        }
        if let Some(bytes) = self.extras.get(HOLDERS) {
            self.holders = Holders::decode(bytes)?;
        }
        self.is_unconfirmed = self.extras.get(UNCONFIRMED).is_some();
        self.disputed_among = self.extras.get(DISPUTED).map_or(0, |size| size.try_into().map_or(1, u16::from_be_bytes));
        self.adoption = match self.extras.get(ADOPTION) {
            None => Adoption::Impossible,
            Some([0]) => Adoption::Possible,
            Some([1]) => Adoption::AfterDrain,
            Some(_) => return None,
        };

        for tag in [CLAIMS, RETURNED_STARTS, UNCONFIRMED, ADOPTION, DISPUTED, HOLDERS] {
            if self.extras.get(tag).is_some() {
                self.extras = self.extras.without(tag);
            }
        }
        (self.extras.as_bytes().len() <= MAX_EXTRAS_LEN).then_some(())
    }
}
