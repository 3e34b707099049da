//! *Claims* ensure that a task without retries starts at most once, even if its owner changes.
//!
//! An owner claims the task's only start before assigning it, and withdraws a claim that it will not use. A task
//! without an open claim has therefore not started, whichever members have owned it.

use alloc::vec::Vec;
use core::fmt;

use gossip_collections::{Cursor, varint};

/// Maximum number of claimants that a record remembers.
const MAX_CLAIMANTS: usize = 12;
/// Maximum length of encoded claims, in bytes.
pub(crate) const MAX_CLAIMS_LEN: usize = MAX_CLAIMANTS * 13;

/// The latest claim of one owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Claim {
    /// A random id that the owner generated for this task.
    pub(crate) claimant: u64,
    /// Incremented by each claim and each withdrawal, so it is odd while the claim is open.
    pub(crate) count: u32,
}

impl Claim {
    /// Parses the text form.
    pub fn parse(text: &str) -> Option<Self> {
        let (claimant, count) = text.split_once('-')?;
        Some(Self { claimant: u64::from_str_radix(claimant, 16).ok()?, count: count.parse().ok()? })
    }

    fn is_open(&self) -> bool {
        self.count % 2 == 1
    }
}

impl fmt::Display for Claim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}-{}", self.claimant, self.count)
    }
}

/// The claims on one task, sorted by claimant. Copies merge by taking the higher count for each claimant.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Claims(Vec<Claim>);

impl Claims {
    pub(crate) fn open(&self) -> impl Iterator<Item = Claim> {
        self.0.iter().copied().filter(Claim::is_open)
    }

    /// Returns the open claim, if there is exactly one.
    pub(crate) fn sole_open(&self) -> Option<Claim> {
        self.open().next().filter(|_| self.open().count() == 1)
    }

    pub(crate) fn is_withdrawn(&self, claim: Claim) -> bool {
        self.0.iter().any(|known| known.claimant == claim.claimant && known.count > claim.count)
    }

    pub(crate) fn withdraw(&mut self, claim: Claim) {
        self.insert(Claim { count: claim.count.saturating_add(1), ..claim });
    }

    pub(crate) fn merge(&mut self, other: &Self) {
        other.0.iter().for_each(|claim| self.insert(*claim));
    }

    /// Inserts a claim, evicting a withdrawn one at the limit. That can make an unstarted task count as started, but
    /// never the reverse.
    pub(crate) fn insert(&mut self, claim: Claim) {
        match self.0.binary_search_by_key(&claim.claimant, |known| known.claimant) {
            Ok(at) => self.0[at] = self.0[at].max(claim),
            Err(at) => self.0.insert(at, claim),
        }
        if self.0.len() > MAX_CLAIMANTS {
            self.0.remove(self.0.iter().position(|known| !known.is_open()).unwrap_or(0));
        }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let bytes = |claim: &Claim| claim.claimant.to_be_bytes().into_iter().chain(varint::encode(claim.count.into()));
        self.0.iter().flat_map(bytes).collect()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut rest = Cursor::new(bytes);
        let mut claims = Self::default();
        while !rest.is_empty() {
            let claimant = u64::from_be_bytes(rest.array()?);
            claims.insert(Claim { claimant, count: rest.varint().ok()?.try_into().ok()? });
        }
        Some(claims)
    }
}
