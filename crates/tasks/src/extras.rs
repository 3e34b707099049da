//! Settings of a task beyond [`crate::Task`], as tagged bytes. Members keep and pass on tags that they do not know.
//!
//! A task with an odd tag needs a keeper of version 2. An even tag is a hint, which a keeper of version 1 does not get.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use gossip_collections::varint;
use siphasher::sip128::SipHasher24;

/// Maximum length of all tags and values, in bytes.
pub(crate) const MAX_EXTRAS_LEN: usize = 4096;

/// Tag of the hash of an idempotency key.
const IDEMPOTENCY_KEY: u8 = 2;
/// Tag of the milliseconds from the submission to the earliest next start.
const DELAY: u8 = 4;
/// Tag without a value: a client library has generated the idempotency key.
const GENERATED_KEY: u8 = 18;
/// Tag without a value: the record is a [receipt](crate::store::receipts).
pub(crate) const RECEIPT: u8 = 20;
/// Tag of the id of the task's retry, as text.
pub(crate) const RETRIED_AS: u8 = 22;

/// Further settings of a task, for [`crate::Tasks::submit_with`]. Its keepers have them, and its worker does not.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Extras(Option<Arc<[u8]>>);

impl Extras {
    /// Sets a key that the submitter has chosen. While a member remembers a task that was submitted there with this
    /// key, another submission with it returns that task.
    pub fn set_idempotency_key(&mut self, key: &[u8]) {
        self.set(IDEMPOTENCY_KEY, &SipHasher24::new().hash(key).as_bytes());
    }

    /// The same settings for another task.
    #[must_use]
    pub fn without_idempotency_key(&self) -> Self {
        self.without(IDEMPOTENCY_KEY).without(GENERATED_KEY).without(RETRIED_AS)
    }

    /// Marks the first submission with a key that a client library has generated. The library repeats it without the mark.
    #[doc(hidden)]
    pub fn mark_key_as_generated(&mut self) {
        self.set(GENERATED_KEY, &[]);
    }

    pub(crate) fn has_generated_key(&self) -> bool {
        self.get(GENERATED_KEY).is_some()
    }

    /// Lets the task start no sooner than this time after its submission. [`Task::expires`](crate::Task::expires)
    /// counts from then on. Members up to version 0.1.2 start the task at once if they become its owner.
    pub fn set_delay(&mut self, delay: Duration) {
        let millis = u64::try_from(delay.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX);
        if millis == 0 {
            *self = self.without(DELAY);
        } else {
            self.set(DELAY, &varint::encode(millis).collect::<Vec<u8>>());
        }
    }

    /// The time from the submission to the earliest next start. A worker's [`Retry::After`](crate::Retry) lengthens it.
    pub fn delay(&self) -> Duration {
        let millis = self.get(DELAY).and_then(|bytes| varint::decode(bytes).ok());
        millis.map_or(Duration::ZERO, |(millis, _)| Duration::from_millis(millis))
    }

    /// Makes the delay at least this long, unless the tags would then be too long for other members to read.
    pub(crate) fn lengthen_delay(&mut self, delay: Duration) {
        let mut longer = self.clone();
        longer.set_delay(delay);
        if delay > self.delay() && longer.as_bytes().len() <= MAX_EXTRAS_LEN {
            *self = longer;
        }
    }

    pub(crate) fn without(&self, tag: u8) -> Self {
        let mut extras = Self::default();
        self.entries().filter(|(other, _)| *other != tag).for_each(|(tag, value)| extras.set(tag, value));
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

    pub(crate) fn decode(bytes: &[u8], max_len: usize) -> Option<Self> {
        let mut rest = bytes;
        while !rest.is_empty() {
            take_entry(&mut rest)?;
        }
        (1..=max_len).contains(&bytes.len()).then(|| Self(Some(bytes.into())))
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
