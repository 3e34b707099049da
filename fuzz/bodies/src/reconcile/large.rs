//! Sets of thousands of keys, which are edited in place. They have deep trees, and use every strategy of a comparison.

use std::collections::BTreeSet;
use std::sync::{LazyLock, OnceLock};

use gossip_reconcile::{HashKey, Index, KeyRange, Session};

use super::compare::{self, DATAGRAM, Differences, MAX_QUESTIONS, key};
use super::{SECRET, hostile};
use crate::input::Input;

/// The numbers of keys at the start. A set has every second key, so that edits can insert others between them.
const SIZES: [usize; 4] = [0, 300, 1100, 4500];
const CELLS: [usize; 3] = [1, 64, 2048];
const MAX_EDITS: usize = 8;

/// All keys, ascending. Some are prefixes of the next one.
static KEYS: LazyLock<Vec<Vec<u8>>> = LazyLock::new(|| {
    let key = |number: usize| [&((number / 3) as u16).to_be_bytes()[..], &[0, 9][..number % 3]].concat();
    (0..2 * SIZES[SIZES.len() - 1]).map(key).collect()
});

/// An index with its model, which is the version of each of the [`KEYS`].
#[derive(Clone)]
struct Side {
    index: Index<&'static [u8]>,
    versions: Vec<Option<u8>>,
    /// The highest number of keys that the index has had.
    peak_len: usize,
}

pub(super) fn run(input: &mut Input<'_>) {
    let size = input.below(SIZES.len());
    let cells = [(); 2].map(|()| input.below(CELLS.len()));
    let mut sides = cells.map(|cells| Side::prepared(size, cells));
    let room = [DATAGRAM, 1200, 16_384][input.below(3)];
    for _ in 0..input.below(MAX_EDITS) {
        sides[input.below(2)].edit(input);
    }

    match input.below(4) {
        0 => return hostile::forge(input, &sides[0].index, &sides[1].index),
        1 => compare_while_editing(&mut sides, cells[0] > cells[1], input),
        _ => {}
    }
    sides.iter().for_each(|side| side.check(input));

    let [left, right] = &mut sides;
    let expected = Differences { ours: left.missing_at(right), theirs: right.missing_at(left) };
    compare::check(input.rest(), [&left.index, &right.index], room, &expected);

    for (number, version) in right.versions.iter().enumerate() {
        if left.versions[number] != *version {
            left.set(number, *version);
        }
    }
    check_equal(&left.index, &right.index);
}

/// Such a comparison may miss the edits, but it must end. It may wait for cells that the peer does not keep.
fn compare_while_editing(sides: &mut [Side; 2], may_wait: bool, input: &mut Input<'_>) {
    let mut session = Session::new(input.u32());
    let mut question = [0; DATAGRAM];
    let mut answer = [0; DATAGRAM];
    let mut edits = input.below(MAX_EDITS);
    for _ in 0..MAX_QUESTIONS {
        if session.is_done() {
            return;
        }
        let Some(asked) = session.poll_question(&sides[0].index, &mut question) else {
            assert!(may_wait, "a session waits although no answer was lost");
            session.retry();
            continue;
        };
        let answered = sides[1].index.answer(&question[..asked], &mut answer).expect("a session's question is valid");
        if edits > 0 && input.flag() {
            edits -= 1;
            sides[input.below(2)].edit(input);
        }
        session.handle_answer(&sides[0].index, &answer[..answered]).expect("an index's answer is valid");
    }
    panic!("the comparison does not end");
}

/// Equal sets have the same summary and cells, whichever edits have led to them.
fn check_equal(left: &Index<&[u8]>, right: &Index<&[u8]>) {
    let [ours, theirs] = [left, right].map(|index| {
        let mut summary = [0; DATAGRAM];
        Session::new(0).poll_question(index, &mut summary).expect("a session starts with a question");
        summary
    });
    assert_eq!(ours, theirs, "equal sets have different summaries");

    let [ours, theirs] = [left, right].map(|index| {
        let mut cells = vec![0; 1200];
        let len = index.answer(&[hostile::CELLS, 0, 127], &mut cells).expect("the question is valid");
        cells.truncate(len);
        cells
    });
    // One side may keep fewer cells.
    assert!(ours.starts_with(&theirs) || theirs.starts_with(&ours), "equal sets have different cells");
}

impl Side {
    /// Copies a set that is built only once.
    fn prepared(size: usize, cells: usize) -> Self {
        static SIDES: [[OnceLock<Side>; CELLS.len()]; SIZES.len()] = [const { [const { OnceLock::new() }; _] }; _];
        let build = || {
            let index = Index::with_cells(HashKey::new(SECRET), CELLS[cells]);
            let mut side = Self { index, versions: vec![None; (2 * SIZES[size]).max(SIZES[1])], peak_len: 0 };
            (0..SIZES[size]).for_each(|number| side.set(2 * number, Some(0)));
            side
        };
        SIDES[size][cells].get_or_init(build).clone()
    }

    /// Writes or removes a run of neighbouring or scattered keys.
    fn edit(&mut self, input: &mut Input<'_>) {
        let len = self.versions.len();
        let first = usize::from(u16::from_be_bytes(input.array())) % len;
        let stride = [1, 2, 3, 14, 97, 502][input.below(6)];
        let count = match input.byte() {
            few @ 0..250 => usize::from(few) + 1,
            _ => len,
        };
        let version = [None, None, Some(0), Some(1), Some(2)][input.below(5)];
        (first..len).step_by(stride).take(count).for_each(|number| self.set(number, version));
    }

    fn set(&mut self, number: usize, version: Option<u8>) {
        let name = KEYS[number].as_slice();
        let slot = self.index.slot(name);
        assert_eq!(slot.is_some(), self.versions[number].is_some(), "the index is wrong about key {number}");
        self.versions[number] = version;

        match (version, slot) {
            (None, _) => {
                assert_eq!(self.index.remove(name), slot);
                assert!(slot.is_none_or(|slot| self.index.key(slot).is_none() && !self.index.set_version(slot, &[])));
            }
            (Some(2), Some(slot)) => assert!(self.index.set_version(slot, &[2])),
            (Some(version), _) => {
                let inserted = self.index.insert(name, &[version]).expect("the index has room");
                assert!(key(&self.index, inserted) == name && slot.is_none_or(|slot| slot == inserted));
                self.peak_len = self.peak_len.max(self.index.len());
                assert!(inserted.index() < self.peak_len, "the index does not reuse the slots of removed keys");
            }
        }
    }

    /// Compares the length and a range of the index with the model.
    fn check(&self, input: &mut Input<'_>) {
        assert_eq!(self.index.len(), self.versions.iter().flatten().count());

        let len = self.versions.len();
        let low = input.below(256) * len / 256;
        let high = (low + 1 + input.below(256) * len / 128).min(len);
        let range = KeyRange { low: KEYS[low].clone(), high: (high < len).then(|| KEYS[high].clone()) };
        let expected = (low..high).filter(|number| self.versions[*number].is_some()).map(|number| &KEYS[number][..]);
        assert!(self.index.range(&range).map(|slot| key(&self.index, slot)).eq(expected), "wrong keys in {range:?}");
    }

    fn missing_at(&self, other: &Self) -> BTreeSet<&'static [u8]> {
        let keys = KEYS.iter().zip(self.versions.iter().zip(&other.versions));
        keys.filter(|(_, (ours, theirs))| ours.is_some() && ours != theirs).map(|(key, _)| &key[..]).collect()
    }
}
