//! Settings of a task beyond [`crate::Task`], as tagged bytes. Members keep and pass on tags that they do not know.
//!
//! A task with an odd tag needs a keeper of version 2. An even tag is a hint, which a keeper of version 1 does not get.

use alloc::sync::Arc;
use alloc::vec::Vec;

use gossip_collections::varint;
use siphasher::sip128::SipHasher24;

/// Maximum length of all tags and values, in bytes.
pub(crate) const MAX_EXTRAS: usize = 4096;

/// Tag of the hash of an idempotency key.
const IDEMPOTENCY_KEY: u8 = 2;

/// Further settings of a task, for [`crate::Tasks::submit_with`]. Its keepers have them, and its worker does not.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Extras(Option<Arc<[u8]>>);

impl Extras {
    /// Sets a key that the submitter has chosen. While a member remembers a task that was submitted there with this key,
    /// another submission with it returns that task.
    pub fn set_idempotency_key(&mut self, key: &[u8]) {
        self.set(IDEMPOTENCY_KEY, &SipHasher24::new().hash(key).as_bytes());
    }

    /// The same settings for another task.
    #[must_use]
    pub fn without_idempotency_key(&self) -> Self {
        let mut extras = Self::default();
        self.entries().filter(|(tag, _)| *tag != IDEMPOTENCY_KEY).for_each(|(tag, value)| extras.set(tag, value));
        extras
    }

    pub(crate) fn idempotency_key(&self) -> Option<[u8; 16]> {
        self.get(IDEMPOTENCY_KEY)?.try_into().ok()
    }

    pub(crate) fn get(&self, tag: u8) -> Option<&[u8]> {
        self.entries().find(|(other, _)| *other == tag).map(|(_, value)| value)
    }

    pub(crate) fn set(&mut self, tag: u8, value: &[u8]) {
        let mut bytes = Vec::new();
        for (tag, value) in self.entries().filter(|(other, _)| *other != tag).chain([(tag, value)]) {
            bytes.push(tag);
            bytes.extend(varint::encode(value.len() as u64));
            bytes.extend_from_slice(value);
        }
        self.0 = Some(bytes.into());
    }

    /// Whether a keeper must know the tags.
    pub(crate) fn are_required(&self) -> bool {
        self.entries().any(|(tag, _)| tag % 2 == 1)
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        self.0.as_deref().unwrap_or_default()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut rest = bytes;
        while !rest.is_empty() {
            take_entry(&mut rest)?;
        }
        (1..=MAX_EXTRAS).contains(&bytes.len()).then(|| Self(Some(bytes.into())))
    }

    fn entries(&self) -> impl Iterator<Item = (u8, &[u8])> {
        let mut rest = self.as_bytes();
        core::iter::from_fn(move || take_entry(&mut rest))
    }
}

fn take_entry<'a>(bytes: &mut &'a [u8]) -> Option<(u8, &'a [u8])> {
    let (tag, rest) = bytes.split_first()?;
    let (len, rest) = varint::decode(rest).ok()?;
    let (value, rest) = rest.split_at_checked(usize::try_from(len).ok()?)?;
    *bytes = rest;
    Some((*tag, value))
}
