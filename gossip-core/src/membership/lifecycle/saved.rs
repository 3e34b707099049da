//! A member as a snapshot lists it.

use alloc::boxed::Box;

#[derive(Clone, Debug)]
pub(crate) struct SavedMember<P> {
    pub(crate) addr: P,
    /// The hints of its transport, which may be the only way to reach the address.
    pub(crate) hints: Box<[u8]>,
}
