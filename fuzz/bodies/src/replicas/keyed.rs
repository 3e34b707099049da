//! A key of the store: its heads, its expiry time, and the changes and single siblings that replicate it.

use std::collections::BTreeSet;

use gossip_crdt::internal::KeyedExt as _;
use gossip_crdt::{Change, Context, Dot, Keyed, Value as _};

use super::laws::{check_encoding, check_joins};
use super::view::View;
use super::{Allocator, Any, REPLICAS, State};

type Item = Keyed<u64, u64, u64>;
type Dots = BTreeSet<Dot<u64>>;

#[derive(Clone, Debug, Default)]
pub(super) struct Key {
    item: Item,
    seen: Context<u64>,
    /// The model of the heads: the writes that were seen here, and those that a later write has covered.
    written: Dots,
    covered: Dots,
    /// The latest write as a change, with the heads before it, unless a join has followed it.
    change: Option<(Change<u64, u64>, Dots)>,
}

impl State for Key {
    fn content(&self) -> &Any {
        self.item.content()
    }

    fn write(&mut self, writer: u64, expires: Option<u64>, change: &dyn Fn(&mut Any, &mut Allocator<'_>)) {
        let base: Dots = self.item.heads().iter().copied().collect();
        let before = dots(&self.item);
        let last = self.seen.last(&writer);

        let ((), counter) = self.item.write(writer, last, change).expect("counters are left");
        assert!(counter > last, "a write reuses a counter");
        self.item.expires = expires;
        self.seen.insert_run(writer, last + 1, counter);

        let head = Dot::new(writer, counter);
        let change = Change::new(&self.item, head, last + 1, &base, &(&before - &dots(&self.item)));
        self.change = Some((change.expect("the write is the head"), base));
        self.covered.extend(&self.written);
        self.written.insert(head);
        self.check_heads();
    }

    fn receive(&mut self, other: &Self, _: bool) {
        let after = joined(self, other);
        after.check_heads();
        self.check_expiry(other, &after);
        self.check_change(other, &after);
        *self = after;
    }

    fn prune(&mut self) {
        self.item.prune(|_| true);
        let writers: BTreeSet<u64> = dots(&self.item).iter().map(|dot| dot.writer).collect();
        assert!(self.item.past().all(|dot| writers.contains(&dot.writer)), "a stable key keeps a needless past");
        self.check_heads();
    }

    fn check(states: [&Self; REPLICAS]) {
        check_joins(states, joined, |left, right| is_same(&left.item, &right.item));
        for Self { item, seen, .. } in states {
            let mut lasting = item.clone();
            lasting.expires = None;
            check_encoding(&lasting);
            check_queries(item);
            check_siblings(item);

            let mut smaller = item.clone();
            smaller.drop_removed_totals();
            assert_eq!(View::of(smaller.content()), View::of(item.content()), "dropping removed totals is visible");

            if let Some(lost) = dots(item).first() {
                let mut rest = item.clone();
                rest.join(seen, &Item::gone(lost));
                assert_eq!(dots(&rest), &dots(item) - &Dots::from([*lost]), "exactly the lost write is removed");
            }
        }
    }
}

impl Key {
    fn check_heads(&self) {
        assert!(self.item.heads().iter().eq(self.written.difference(&self.covered)), "wrong heads: {self:?}");
        assert!(dots(&self.item).iter().all(|dot| self.item.covers(dot)), "a key does not cover its own content");
    }

    fn check_expiry(&self, other: &Self, after: &Self) {
        let has_news = !other.written.is_subset(&self.written);
        let is_concurrent = has_news && !self.written.is_subset(&other.written);
        let visible = [self, other, after].map(|key| key.item.is_visible());
        let shares_head = self.item.heads().iter().any(|head| other.item.heads().contains(head));
        let expected = match visible {
            _ if !has_news => self.item.expires,
            // A key has one expiry time for all heads, so a join cannot tell which part of it belongs to a shared one.
            _ if shares_head => return,
            _ if !is_concurrent => other.item.expires,
            // A concurrent delete does not affect the expiry.
            [true, false, true] => self.item.expires,
            [false, true, true] => other.item.expires,
            [true, true, true] => self.item.expires.zip(other.item.expires).map(|(ours, theirs)| ours.max(theirs)),
            _ => return,
        };
        assert_eq!(after.item.expires, expected, "wrong expiry after joining {other:?} into {self:?}");
    }

    fn check_change(&self, other: &Self, after: &Self) {
        let Some((change, base)) = &other.change else { return };
        check_encoding(change);
        assert!(change.counters().all(|counter| other.seen.contains(&Dot::new(*change.writer(), counter))));

        let Some(whole) = change.complete(&self.item) else {
            return assert!(!self.item.heads().iter().eq(base), "a change does not apply to its own base");
        };
        assert!(base.is_subset(&self.written), "a change applies without its base");
        let mut item = self.item.clone();
        item.join(&self.seen, &whole);
        assert!(is_same(&item, &after.item), "a change gives {item:?}, but the whole key gives {:?}", after.item);
    }
}

fn joined(left: &Key, right: &Key) -> Key {
    let mut key = Key { change: None, ..left.clone() };
    key.item.join(&left.seen, &right.item);
    key.seen.join(&right.seen);
    key.written.extend(&right.written);
    key.covered.extend(&right.covered);
    key
}

/// Ignores the past, which replicas prune at different times, and the expiry, which [`Key::check_expiry`] checks.
fn is_same(left: &Item, right: &Item) -> bool {
    left.heads() == right.heads() && left.content() == right.content()
}

fn dots(item: &Item) -> Dots {
    item.dots().into_iter().collect()
}

fn check_queries(item: &Item) {
    let mut expected: Dots = item.heads().iter().copied().collect();
    item.content().dots(&mut |writer, counter| _ = expected.insert(Dot::new(*writer, counter)));
    assert!(dots(item) == expected && item.dots().len() == expected.len(), "wrong dots: {item:?}");

    if let Some((head, value)) = item.as_plain() {
        let mut plain = value.map_or(Item::deletion(head), |(stamp, value)| Item::value(head, stamp, *value));
        plain.expires = item.expires;
        assert_eq!(plain, *item, "the plain form omits something");
    }
}

/// Concurrent values that are sent one by one must add up to the key.
fn check_siblings(item: &Item) {
    let Some(siblings) = item.heads().iter().map(|head| item.alone(head)).collect::<Option<Vec<_>>>() else { return };
    let mut whole = Item::default();
    for sibling in &siblings {
        assert!(sibling.dots().len() == 1 && sibling.expires == item.expires, "{sibling:?} of {item:?}");
        assert!(item.past().all(|dot| sibling.covers(&dot)), "a sibling forgets what it has replaced");
        whole.join(&Context::new(), sibling);
    }
    assert!(is_same(&whole, item), "the siblings of {item:?} add up to {whole:?}");
}
