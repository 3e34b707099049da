//! The replicated state of one key: a dotted version vector set (Preguiça et al., "Dotted Version Vectors", 2012) that
//! can hold any CRDT. A *dot* identifies a write by its writer and counter.
//!
//! A write covers all earlier writes of the key that its writer had seen. The *heads* are the writes that no other
//! write covers. `past` records the covered writes that do not follow from the heads, as one counter per writer.

mod incremental;

use core::fmt::Debug;

use gossip_collections::{SmallVec, sort};

use crate::clock::Stamp;
use crate::codec::{Codec, DecodeError, Reader};
use crate::content::Content;
use crate::context::Context;
use crate::dot::{Dot, DotAllocator, Writer};
use crate::internal::KeyedExt;
#[cfg(feature = "values")]
use crate::paths::Paths;
use crate::register::Register;
use crate::value::Value as _;

/// The state of one key at one replica. `E` is the application's type for expiry times.
#[derive(Clone, Debug, PartialEq)]
pub struct Keyed<W: Writer, T: Ord, E> {
    /// Ascending.
    heads: SmallVec<Dot<W>, 1>,
    /// Last covered counter of writers without a head, ascending by writer.
    past: SmallVec<(W, u64), 0>,
    pub(crate) content: Content<W, T>,
    #[cfg(feature = "values")]
    paths: Paths<W, T>,
    /// The expiry time. Merging concurrent writes keeps the later time, or `None` if either write never expires. A
    /// concurrent delete does not affect the expiry.
    pub expires: Option<E>,
}

impl<W: Writer, T: Ord, E> Default for Keyed<W, T, E> {
    fn default() -> Self {
        Self {
            heads: SmallVec::new(),
            past: SmallVec::new(),
            content: Content::default(),
            #[cfg(feature = "values")]
            paths: Paths::default(),
            expires: None,
        }
    }
}

impl<W: Writer + Copy, T: Clone + Codec + Debug + Ord, E: Copy + Ord> Keyed<W, T, E> {
    /// A register with a single write that replaced nothing.
    pub fn value(dot: Dot<W>, stamp: Stamp, value: T) -> Self {
        let mut register = Register::default();
        register.set_at(&dot, stamp, value);
        Self { heads: SmallVec::from_iter([dot]), content: Content::from(register), ..Self::default() }
    }

    /// A deletion that records no earlier writes.
    pub fn deletion(dot: Dot<W>) -> Self {
        Self { heads: SmallVec::from_iter([dot]), ..Self::default() }
    }

    /// Creates a state that only records that nothing remains of the write `dot`.
    pub fn gone(dot: &Dot<W>) -> Self {
        Self { past: SmallVec::from_iter([(dot.writer, dot.counter)]), ..Self::default() }
    }

    /// Copies the content into the state after the write `head`, whose writer had seen the writes in `past`.
    pub(crate) fn after<'a>(&self, head: Dot<W>, past: impl Iterator<Item = &'a Dot<W>>) -> Self
    where
        W: 'a,
    {
        let mut key = Self { heads: SmallVec::from_iter([head]), past: SmallVec::new(), expires: None, ..self.clone() };
        past.for_each(|dot| key.outlived(dot));
        key.prune(|_| false);
        key
    }

    /// The writes that no other write of the key covers, ascending.
    pub fn heads(&self) -> &[Dot<W>] {
        &self.heads
    }

    /// Whether a write is one of the heads. Members that write at the same time can leave thousands of them.
    fn is_head(&self, dot: &Dot<W>) -> bool {
        self.heads.binary_search(dot).is_ok()
    }

    /// The values of the key.
    pub fn content(&self) -> &Content<W, T> {
        &self.content
    }

    /// Whether nothing is known about the key.
    pub fn is_nothing(&self) -> bool {
        self.heads.is_empty() && self.content.is_empty()
    }

    /// Whether the key holds a value that the application can see.
    pub fn is_visible(&self) -> bool {
        self.content.is_written()
    }

    /// Returns whether the key is a tombstone, with no content left.
    pub fn is_deletion(&self) -> bool {
        self.content.is_empty()
    }

    /// The heads, then the other writes that still contribute to the content.
    pub fn dots(&self) -> SmallVec<Dot<W>, 2> {
        let mut dots: SmallVec<Dot<W>, 2> = SmallVec::from(self.heads.as_slice());
        self.content.dots(&mut |writer, counter| {
            let dot = Dot::new(*writer, counter);
            if !self.is_head(&dot) {
                dots.push(dot);
            }
        });
        dots
    }

    /// Whether the heads or `past` cover this write of the key.
    pub fn covers(&self, dot: &Dot<W>) -> bool {
        self.known(dot.writer) >= dot.counter
    }

    fn known(&self, writer: W) -> u64 {
        let past = self.past.binary_search_by_key(&writer, |(of, _)| *of).map_or(0, |at| self.past[at].1);
        past.max(last_of(&self.heads, &writer))
    }

    /// A context that covers, for each writer, all counters up to its last known write of this key.
    fn context(&self) -> Context<W> {
        let mut context = Context::new();
        self.heads.iter().for_each(|head| context.insert_run(head.writer, 1, head.counter));
        self.past.iter().for_each(|(writer, counter)| context.insert_run(*writer, 1, *counter));
        context
    }

    /// Records a covered write that is no longer a head.
    pub fn outlived(&mut self, dot: &Dot<W>) {
        match self.past.binary_search_by_key(&dot.writer, |(writer, _)| *writer) {
            Ok(at) => self.past[at].1 = self.past[at].1.max(dot.counter),
            Err(at) => self.past.insert(at, (dot.writer, dot.counter)),
        }
    }

    /// The last covered write of each writer in `past`.
    pub fn past(&self) -> impl Iterator<Item = Dot<W>> {
        self.past.iter().map(|(writer, counter)| Dot::new(*writer, *counter))
    }

    /// Drops the part of `past` that follows from the heads. If all heads are stable, which means that every replica
    /// has seen them, also drops writers that no longer contribute to the content.
    pub fn prune(&mut self, is_stable: impl Fn(&Dot<W>) -> bool) {
        let heads = &self.heads;
        self.past.retain(|(writer, counter)| last_of(heads, writer) < *counter);
        if !self.past.is_empty() && !self.heads.is_empty() && self.heads.iter().all(is_stable) {
            self.forget_past(&|_| true);
        }
    }

    /// Changes the content, as a write of `me` whose last counter was `last`. Returns the result of `change` and the
    /// new last counter. None if no counters are left.
    pub fn write<R>(
        &mut self,
        me: W,
        last: u64,
        change: impl FnOnce(&mut Content<W, T>, &mut DotAllocator<'_, W>) -> R,
    ) -> Option<(R, u64)> {
        let mut context = Context::new();
        context.insert_run(me, 1, last);
        let mut allocator = DotAllocator::new(me, &mut context)?;
        let result = self.edit(|content| change(content, &mut allocator));
        // A pure removal adds no dot to the content, but still counts as a write.
        let counter = context.last(&me).max(last + 1);
        for head in core::mem::take(&mut self.heads) {
            self.outlived(&head);
        }
        self.heads.push(Dot::new(me, counter));
        self.prune(|_| false);
        Some((result, counter))
    }

    /// Returns whether all heads are in `seen`. A replica with that context has either the same heads or later writes,
    /// which supersede this state and carry the parts of it that are still live.
    pub fn is_stale(&self, seen: &Context<W>) -> bool {
        !self.heads.is_empty() && self.heads.iter().all(|head| seen.contains(head))
    }

    /// Merges the state of another replica. `seen` holds the dots seen here, of all keys.
    pub fn join(&mut self, seen: &Context<W>, other: &Self) {
        if other.heads.is_empty() {
            return other.past().for_each(|dot| self.lose(dot));
        }
        // Even equal heads do not mean equal writes: a replica that has lost a head still holds what that head covered.
        if !other.heads.iter().all(|head| self.is_head(head)) && other.is_stale(seen) {
            // The newer write that replaced this state has not arrived, so the live parts are unknown. Ignore it and
            // wait.
            return;
        }
        let theirs = other.context();
        let was_visible = self.is_visible();
        self.edit(|content| content.join(seen, &other.content, &theirs));
        let mut before = core::mem::take(&mut self.heads);
        let is_new = |head: &&Dot<W>| !seen.contains(head) && before.binary_search(head).is_err();
        let new: SmallVec<Dot<W>, 1> = other.heads.iter().filter(is_new).copied().collect();
        let mut outlived: SmallVec<Dot<W>, 2> = SmallVec::new();
        let is_old = |head: &&Dot<W>| seen.contains(head) && before.binary_search(head).is_err();
        outlived.extend(other.heads.iter().filter(is_old).copied());
        before.retain(|head| {
            let stays = other.is_head(head) || !theirs.contains(head);
            if !stays {
                outlived.push(*head);
            }
            stays
        });
        self.expires = match (before.is_empty(), new.is_empty()) {
            (_, true) => self.expires,
            _ if was_visible && !other.is_visible() && self.is_visible() => self.expires,
            (false, false) if was_visible || !other.is_visible() => {
                self.expires.zip(other.expires).map(|(a, b)| a.max(b))
            }
            _ => other.expires,
        };
        self.heads = before;
        self.heads.extend(new);
        sort(&mut self.heads);
        other.past.iter().for_each(|(writer, counter)| self.outlived(&Dot::new(*writer, *counter)));
        outlived.iter().for_each(|dot| self.outlived(dot));
        self.prune(|_| false);
    }

    /// Removes what remains of a write locally, because another replica has seen the write and retains none of it.
    fn lose(&mut self, dot: Dot<W>) {
        let mut gone = Context::new();
        gone.insert_run(dot.writer, dot.counter, dot.counter);
        self.apply(&Content::default(), &gone);
        if let Ok(at) = self.heads.binary_search(&dot) {
            self.heads.remove(at);
            self.outlived(&dot);
            self.prune(|_| false);
        }
    }

    /// Extracts one of several concurrent heads, as a replica that has seen none of the others would store it. This
    /// allows sending only the siblings that a peer is missing.
    ///
    /// Returns `None` if the key has a single head or contains anything other than a register.
    pub fn alone(&self, head: &Dot<W>) -> Option<Self> {
        let is_register = match self.content.as_register() {
            Some(register) => register.values().all(|(dot, ..)| self.is_head(dot)),
            None => self.content.is_empty(),
        };
        if self.heads.len() < 2 || !is_register || !self.is_head(head) {
            return None;
        }
        let others = self.heads.iter().filter(|other| *other != head).copied().collect();
        let content = self.content.delta(&others);
        Some(Self { past: self.past.clone(), content, expires: self.expires, ..Self::deletion(*head) })
    }

    /// The stamps of the register's values.
    pub fn stamps(&self) -> impl Iterator<Item = Stamp> {
        self.content.siblings().into_iter().flat_map(Register::values).map(|(_, stamp, _)| stamp)
    }

    /// The head with its stamp and value, or without them for a deletion, if that describes the key completely: one
    /// head, an empty `past`, and at most a register with one value.
    pub fn as_plain(&self) -> Option<Plain<'_, W, T>> {
        let [head] = *self.heads else { return None };
        if !self.past.is_empty() {
            return None;
        }
        if self.content.is_empty() {
            return Some((head, None));
        }
        let mut values = self.content.as_register()?.values();
        let (dot, stamp, value) = values.next()?;
        (values.next().is_none() && *dot == head).then_some((head, Some((stamp, value))))
    }

    fn encode_writes(&self, to: &mut dyn FnMut(&[u8])) {
        (self.heads.len() as u64).encode(to);
        for head in &self.heads {
            head.writer.encode(to);
            head.counter.encode(to);
        }
        (self.past.len() as u64).encode(to);
        for (writer, counter) in &self.past {
            writer.encode(to);
            counter.encode(to);
        }
    }
}

/// The last counter of a writer among ascending heads, or zero.
fn last_of<W: Writer>(heads: &[Dot<W>], writer: &W) -> u64 {
    let after = heads.partition_point(|head| head.writer <= *writer);
    heads[..after].last().filter(|head| head.writer == *writer).map_or(0, |head| head.counter)
}

/// The heads, then `past`, each as a count and then writer and counter of each, ascending; then the content. The expiry
/// time is encoded separately.
impl<W: Writer + Copy, T: Clone + Codec + Debug + Ord, E: Copy + Ord> Codec for Keyed<W, T, E> {
    fn encode(&self, to: &mut dyn FnMut(&[u8])) {
        self.encode_writes(to);
        self.content.encode(to);
    }

    fn size(&self) -> usize {
        let mut size = self.content.size();
        self.encode_writes(&mut |bytes| size += bytes.len());
        size
    }

    fn decode(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let mut item = Self::default();
        for _ in 0..u64::decode(from)? {
            let head = read_dot(from)?;
            if item.heads.last().is_some_and(|last| *last >= head) {
                return Err(DecodeError::NonCanonical);
            }
            item.heads.push(head);
        }
        for _ in 0..u64::decode(from)? {
            let Dot { writer, counter } = read_dot(from)?;
            if item.past.last().is_some_and(|(last, _)| *last >= writer) || item.known(writer) >= counter {
                return Err(DecodeError::NonCanonical);
            }
            item.past.push((writer, counter));
        }
        item.content = Content::decode(from)?;
        // Every write in the content must be covered by the heads or `past`.
        let mut is_known = true;
        item.content.dots(&mut |writer, counter| is_known &= item.known(*writer) >= counter);
        if is_known { Ok(item) } else { Err(DecodeError::OutOfRange) }
    }
}

pub(crate) fn read_dot<W: Writer>(from: &mut Reader<'_>) -> Result<Dot<W>, DecodeError> {
    let (writer, counter) = (W::decode(from)?, u64::decode(from)?);
    if counter == 0 { Err(DecodeError::OutOfRange) } else { Ok(Dot::new(writer, counter)) }
}

/// The write, with stamp and value if it set one.
pub type Plain<'a, W, T> = (Dot<W>, Option<(Stamp, &'a T)>);

impl<W: Writer + Copy, T: Clone + Codec + Debug + Ord, E: Copy + Ord> KeyedExt<W, T> for Keyed<W, T, E> {
    fn headless(dot: Dot<W>, value: T) -> Self {
        Self { content: Self::value(dot, Stamp::default(), value).content, ..Self::gone(&dot) }
    }

    fn forget_past(&mut self, may_go: &dyn Fn(&Dot<W>) -> bool) {
        let shown = self.contributors();
        self.past
            .retain(|(writer, counter)| shown.binary_search(writer).is_ok() || !may_go(&Dot::new(*writer, *counter)));
    }

    #[cfg(feature = "values")]
    fn drop_removed_totals(&mut self) {
        let removed = self.content.removed_totals();
        if !removed.is_empty() {
            self.apply(&Content::default(), &removed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    type Key = Keyed<u64, u64, u32>;

    /// Writes a value over all that `key` holds. Returns the key and the dots seen after that.
    fn set(key: &Key, seen: &Context<u64>, writer: u64, value: u64) -> (Key, Context<u64>) {
        let (mut key, mut seen, last) = (key.clone(), seen.clone(), seen.last(&writer));
        let change = |content: &mut Content<u64, u64>, allocator: &mut DotAllocator<'_, u64>| {
            content.register().set(allocator, Stamp::from_u64(value), value);
        };
        let (_, counter) = key.write(writer, last, change).unwrap();
        seen.insert_run(writer, last + 1, counter);
        (key, seen)
    }

    #[test]
    fn what_the_content_shows_stays_known_when_all_members_have_seen_the_heads() {
        let mut key = Key::default();
        let set = |content: &mut Content<u64, u64>, allocator: &mut DotAllocator<'_, u64>| {
            content.register().set(allocator, Stamp::from_u64(1), 1);
        };
        key.write(1, 0, set).unwrap();
        key.write(2, 0, set).unwrap();
        // This write leaves the register as it is and has no value of its own.
        key.write(3, 0, |_, _| ()).unwrap();
        key.prune(|_| true);
        assert_eq!(key.past().collect::<alloc::vec::Vec<_>>(), [Dot::new(2, 1)]);
        assert_eq!(Key::from_bytes(&key.to_bytes()), Ok(key));
    }

    #[test]
    fn siblings_told_one_by_one_in_any_order_make_the_whole_key() {
        let empty = (Key::default(), Context::new());
        let first = set(&empty.0, &empty.1, 1, 10);
        let mut whole = set(&first.0, &first.1, 2, 20);
        for writer in 3..6 {
            whole = joined(&whole, &set(&first.0, &first.1, writer, writer * 10));
        }
        assert_eq!(
            (whole.0.heads().len(), whole.0.alone(&Dot::new(1, 1)), first.0.alone(&Dot::new(1, 1))),
            (4, None, None)
        );
        for start in 0..4 {
            // One replica holds the value that all siblings replaced, the other holds nothing.
            for mut replica in [first.clone(), empty.clone()] {
                for at in 0..4 {
                    let head = whole.0.heads()[(start + at) % 4];
                    let mut seen = Context::new();
                    _ = seen.insert(&head);
                    let part = whole.0.alone(&head).unwrap();
                    assert_eq!(part.content().siblings().map(|register| register.values().count()), Some(1));
                    replica = joined(&replica, &(part, seen));
                }
                assert_eq!(replica.0, whole.0);
            }
        }
    }

    /// Returns two states with the same head. The first also holds an element that the second has never seen.
    #[cfg(feature = "values")]
    fn same_head_after_a_lost_one() -> [(Key, Context<u64>); 2] {
        let add = |(key, seen): &(Key, Context<u64>), writer, element| {
            let mut key = key.clone();
            let mut seen = seen.clone();
            let (_, counter) =
                key.write(writer, 0, |content, allocator| content.set().add(allocator, element)).unwrap();
            _ = seen.insert(&Dot::new(writer, counter));
            (key, seen)
        };
        let empty = (Key::default(), Context::new());
        let behind = add(&empty, 1, 10);
        let mut ahead = joined(&behind, &add(&add(&empty, 2, 20), 3, 30));
        ahead.0.join(&ahead.1, &Key::gone(&Dot::new(3, 1)));
        assert_eq!(ahead.0.heads(), behind.0.heads());
        [ahead, behind]
    }

    #[cfg(feature = "values")]
    #[test]
    fn a_replica_that_has_lost_a_head_keeps_the_elements_below_it() {
        let [ahead, behind] = same_head_after_a_lost_one();
        assert_eq!(joined(&ahead, &behind).0.dots().as_slice(), [Dot::new(1, 1), Dot::new(2, 1)]);
    }

    #[cfg(feature = "values")]
    #[test]
    fn a_replica_that_has_lost_a_head_passes_on_the_elements_below_it() {
        let [ahead, behind] = same_head_after_a_lost_one();
        assert_eq!(joined(&behind, &ahead).0.dots().as_slice(), [Dot::new(1, 1), Dot::new(2, 1)]);
    }

    fn joined(one: &(Key, Context<u64>), other: &(Key, Context<u64>)) -> (Key, Context<u64>) {
        let (mut key, mut seen) = one.clone();
        key.join(&seen, &other.0);
        seen.join(&other.1);
        (key, seen)
    }

    fn values(key: &Key) -> usize {
        key.content().siblings().map_or(0, |register| register.values().count())
    }

    std::thread_local! {
        static COMPARED: core::cell::Cell<usize> = const { core::cell::Cell::new(0) };
    }

    /// A writer that counts comparisons.
    #[derive(Clone, Copy, Debug)]
    struct Counting(u64);

    impl Ord for Counting {
        fn cmp(&self, other: &Self) -> core::cmp::Ordering {
            COMPARED.set(COMPARED.get() + 1);
            self.0.cmp(&other.0)
        }
    }

    impl PartialOrd for Counting {
        fn partial_cmp(&self, other: &Self) -> Option<core::cmp::Ordering> {
            Some(self.cmp(other))
        }
    }

    impl PartialEq for Counting {
        fn eq(&self, other: &Self) -> bool {
            self.cmp(other).is_eq()
        }
    }

    impl Eq for Counting {}

    impl Codec for Counting {
        fn encode(&self, to: &mut dyn FnMut(&[u8])) {
            self.0.encode(to);
        }

        fn decode(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
            u64::decode(from).map(Self)
        }
    }

    #[test]
    fn one_more_sibling_takes_time_for_each_of_the_others_once() {
        let compared = |siblings: u64| {
            let mut key = Keyed::<Counting, u64, u32>::default();
            for writer in 0..=siblings {
                COMPARED.set(0);
                key.join(&Context::new(), &Keyed::value(Dot::new(Counting(writer), 1), Stamp::from_u64(1), 1));
                assert_eq!(key.dots().len() as u64, writer + 1);
            }
            COMPARED.get()
        };
        let (few, many) = (compared(100), compared(1000));
        assert!(many < 20 * few, "{few} comparisons with 100 others, {many} with 1000");
    }

    #[test]
    fn only_writes_that_did_not_know_of_each_other_stay_side_by_side() {
        let first = set(&Key::default(), &Context::new(), 1, 10);
        let (a, b) = (set(&first.0, &first.1, 2, 20), set(&first.0, &first.1, 3, 30));
        let both = joined(&a, &b);
        assert_eq!((values(&both.0), both.0.heads().len()), (2, 2));
        assert_eq!(joined(&b, &a).0, both.0);
        let last = set(&both.0, &both.1, 1, 40);
        assert_eq!(values(&joined(&both, &last).0), 1);
        assert_eq!(joined(&last, &a).0, last.0, "what it knew of does not come back");
    }

    #[cfg(feature = "values")]
    #[test]
    fn of_a_write_that_came_after_its_successor_nothing_is_known_that_lives_on() {
        let add = |key: &Key, writer: u64, last: u64, element: u64| {
            let mut key = key.clone();
            let change = |content: &mut Content<u64, u64>, allocator: &mut DotAllocator<'_, u64>| {
                content.set().add(allocator, element);
            };
            key.write(writer, last, change).unwrap();
            key
        };
        let first = add(&Key::default(), 1, 0, 10);
        let second = add(&first, 1, 1, 20);
        let third = add(&second, 2, 0, 20);
        let mut mine = add(&Key::default(), 3, 0, 30);
        // This replica has seen that nothing is left of the second write. It has not heard of the first.
        let mut seen = Context::new();
        seen.insert_run(3, 1, 1);
        seen.insert_run(1, 2, 2);
        mine.join(&seen, &second);
        assert!(!mine.covers(&Dot::new(1, 1)));
        mine.join(&seen, &third);
        assert!(mine.dots().contains(&Dot::new(1, 1)), "the third write shows what the first one added");
    }

    #[cfg(feature = "values")]
    #[test]
    fn of_equal_heads_what_one_knows_to_be_gone_is_gone() {
        let add = |key: &Key, writer: u64, element: u64| {
            let mut key = key.clone();
            let change = |content: &mut Content<u64, u64>, allocator: &mut DotAllocator<'_, u64>| {
                content.set().add(allocator, element);
            };
            key.write(writer, 0, change).unwrap();
            key
        };
        let first = add(&Key::default(), 1, 10);
        let second = add(&first, 2, 20);
        // `fewer` had seen the first write and its removal before the second write arrived.
        let (mut seen, mut fewer, mut more) = (Context::new(), Key::default(), first);
        more.join(&Context::new(), &second);
        seen.insert_run(1, 1, 1);
        fewer.join(&seen, &second);
        assert_eq!((fewer.heads(), fewer.dots().len(), more.dots().len()), (more.heads(), 1, 2));
        seen.insert_run(2, 1, 1);
        let (mut one, mut other) = (fewer.clone(), more.clone());
        one.join(&seen, &more);
        other.join(&seen, &fewer);
        assert_eq!((&one, &other), (&fewer, &fewer));
    }

    #[test]
    fn what_is_written_once_is_plain_and_comes_back_from_its_bytes() {
        let (key, _) = set(&Key::default(), &Context::new(), 1, 10);
        let dot = Dot::new(1, 1);
        assert_eq!(key.as_plain(), Some((dot, Some((Stamp::from_u64(10), &10)))));
        assert_eq!(Key::value(dot, Stamp::from_u64(10), 10), key);
        assert_eq!(Key::from_bytes(&key.to_bytes()), Ok(key));
    }

    #[test]
    fn of_what_everybody_has_seen_nothing_that_came_before_is_told() {
        let first = set(&Key::default(), &Context::new(), 1, 10);
        let (mut key, _) = set(&first.0, &first.1, 2, 20);
        assert_eq!(key.past().collect::<alloc::vec::Vec<_>>(), [Dot::new(1, 1)]);
        key.prune(|_| true);
        assert_eq!(key.past().count(), 0);
    }
}
