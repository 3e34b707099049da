//! Runs a comparison between honest peers, and checks its result.

use std::collections::BTreeSet;

use gossip_reconcile::{Index, Session, Slot, Want};
use siphasher::sip::SipHasher13;

use super::SECRET;
use crate::input::Input;

/// The shortest buffer that a session accepts.
pub(super) const DATAGRAM: usize = 508;
/// Maximum number of questions in a comparison. More than that means an endless loop.
pub(super) const MAX_QUESTIONS: usize = 10_000;

/// The keys that only one side has, or that it has in another version.
#[derive(Debug, Default)]
pub(super) struct Differences<'a> {
    pub(super) ours: BTreeSet<&'a [u8]>,
    pub(super) theirs: BTreeSet<&'a [u8]>,
}

/// Compares two indexes with messages of at most `room` bytes. `network` chooses the seed, and the fate of each answer.
pub(super) fn check<K: AsRef<[u8]>>(network: &[u8], sides: [&Index<K>; 2], room: usize, expected: &Differences<'_>) {
    let [left, right] = sides;
    let differing = expected.ours.union(&expected.theirs).count();
    assert_eq!(left.fingerprint() == right.fingerprint(), differing == 0, "the fingerprints are wrong");

    let attempt = |salt: u32| {
        let mut input = Input::new(network);
        let session = Session::new(input.u32() ^ salt << 24);
        let (found, answers) = compare(session, &mut input, sides, room);
        assert!(differing > 1 || answers == 1, "{differing} differences take {answers} answers");
        found
    };
    // Two versions may have the same tag, but not under two salts.
    if !attempt(0).matches(expected) {
        let found = attempt(1);
        assert!(found.matches(expected), "found {found:?} instead of {expected:?}");
    }
}

impl Differences<'_> {
    /// Whether these are the expected keys, apart from keys that share a hash with one of them.
    fn matches(&self, expected: &Self) -> bool {
        let hash = |key: &[u8]| SipHasher13::new_with_key(&SECRET).hash(key) as u32;
        let collides = |key: &&[u8]| {
            expected.ours.iter().chain(&expected.theirs).any(|other| other != key && hash(other) == hash(key))
        };
        [(&self.ours, &expected.ours), (&self.theirs, &expected.theirs)]
            .into_iter()
            .all(|(found, expected)| found.is_superset(expected) && found.difference(expected).all(collides))
    }
}

/// Returns the differences, and the number of answers that the session needed.
fn compare<'a, K: AsRef<[u8]>>(
    mut session: Session,
    input: &mut Input<'_>,
    [left, right]: [&'a Index<K>; 2],
    room: usize,
) -> (Differences<'a>, usize) {
    let mut question = vec![0; room];
    let mut answer = vec![0; room];
    let mut late = Vec::new();
    let mut ours = BTreeSet::new();
    let mut wants = Vec::new();
    let mut answers = 0;

    for _ in 0..MAX_QUESTIONS {
        if session.is_done() {
            assert!(!session.is_incomplete(), "a comparison of small sets skips differences");
            return (Differences { ours, theirs: fetch(&wants, right) }, answers);
        }
        let Some(asked) = session.poll_question(left, &mut question) else {
            session.retry();
            continue;
        };
        let answered = right.answer(&question[..asked], &mut answer).expect("a session's question is valid");

        let mut deliver = |answer: &[u8]| {
            answers += usize::from(!session.is_done());
            session.handle_answer(left, answer).expect("an index's answer is valid");
        };
        // When the input is used up, no more answers are lost.
        match input.below(4) {
            1 => {}
            2 => late.push(answer[..answered].to_vec()),
            _ => deliver(&answer[..answered]),
        }
        if input.below(4) == 1 && !late.is_empty() {
            deliver(&late.remove(0));
        }

        while let Some(found) = session.poll_found() {
            ours.extend(left.ours(&found).map(|slot| key(left, slot)));
            wants.extend(left.wants(&found));
        }
    }
    panic!("the comparison does not end");
}

/// Sends the wants to the other side, and returns the keys that it selects.
fn fetch<'a, K: AsRef<[u8]>>(mut wants: &[Want], right: &'a Index<K>) -> BTreeSet<&'a [u8]> {
    let mut theirs = BTreeSet::new();
    let mut buf = [0; DATAGRAM];
    while !wants.is_empty() {
        let (written, len) = Want::write(wants, &mut buf);
        assert!(written > 0, "a want does not fit in a datagram");
        assert_eq!(Want::read(&buf[..len]).as_deref(), Ok(&wants[..written]), "decoding returns the encoded wants");

        theirs.extend(wants[..written].iter().flat_map(|want| right.wanted(want)).map(|slot| key(right, slot)));
        wants = &wants[written..];
    }
    theirs
}

pub(super) fn key<K: AsRef<[u8]>>(index: &Index<K>, slot: Slot) -> &[u8] {
    index.key(slot).expect("the index has returned this slot").as_ref()
}
