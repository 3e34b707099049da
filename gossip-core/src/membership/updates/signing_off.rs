//! A no-op stub of record signing, for builds without the `identities` feature.

use crate::membership::table::Table;
use crate::membership::table::row::MemberIndex;
use crate::wire::{ClusterKey, NoSpace, Writer};

#[derive(Debug)]
pub(in crate::membership) struct Signing;

#[allow(clippy::unused_self, clippy::unnecessary_wraps, reason = "as with the feature")]
impl Signing {
    pub(in crate::membership) fn new() -> Self {
        Self
    }

    pub(in crate::membership) fn is_on(&self) -> bool {
        false
    }

    pub(in crate::membership) fn attach(&self, _: MemberIndex, _: &mut Writer<'_>) -> Result<(), NoSpace> {
        Ok(())
    }

    pub(in crate::membership) fn attach_none(&self, _: &mut Writer<'_>) -> Result<(), NoSpace> {
        Ok(())
    }

    pub(super) fn attach_profile(&self, _: MemberIndex, _: &mut Writer<'_>) -> Result<(), NoSpace> {
        Ok(())
    }

    pub(super) fn may_forward_claim(&self, _: MemberIndex) -> bool {
        true
    }

    pub(super) fn attach_claim(&self, _: MemberIndex, _: &mut Writer<'_>) -> Result<(), NoSpace> {
        Ok(())
    }

    pub(super) fn sign_own<P>(&mut self, _: &ClusterKey, _: &Table<P>) {}

    pub(in crate::membership) fn has_heard(&self, _: u64) -> bool {
        true
    }

    pub(in crate::membership) fn forget(&mut self, _: MemberIndex) {}
}
