//! Tests of the size limits of packets and the value ranges of their fields.

use alloc::vec;
use alloc::vec::Vec;

use super::average::{Average, Extremes, Sums};
use super::broadcast::{Body, Class, Content, Interests, Message, Order, Receipt, ShortId, TopicHash, Wanted};
use super::bulk::{Have, Manifest};
use super::kv::{Entry, State};
use super::progress::Lagging;
use super::writer::varint_len;
use super::*;
use crate::error::PacketError;
use crate::identity::{Identity, NodeId};

const SENDER: Identity = Identity::new(NodeId::from_bytes([7; 16]), 1);
/// Length in bytes of the header of the packets in these tests.
const HEADER: usize = 22;
/// An unassigned section tag.
const NONE: u8 = 250;

/// Returns a packet of at most `size` bytes.
fn packet(size: usize, write: impl FnOnce(&mut Writer<'_>)) -> Vec<u8> {
    let (key, mut ids, mut buf) = (ClusterKey::new(""), Vec::new(), vec![0; size]);
    let mut writer = Writer::new(&mut buf, &mut ids, &key, SENDER, true).unwrap();
    write(&mut writer);
    let len = writer.finish(&key);
    buf.truncate(len);
    buf
}

/// Returns the encoding of an item, which must not reference any member except the sender.
fn bytes(write: impl FnOnce(&mut Writer<'_>) -> Result<(), NoSpace>) -> Vec<u8> {
    packet(2000, |w| write(w).unwrap()).split_off(HEADER)
}

fn decoded(tag: u8, body: &[u8]) -> Result<(), PacketError> {
    let packet = packet(4000, |w| w.section(tag, |w| w.bytes(body)).unwrap());
    Packet::decode::<u64>(&ClusterKey::new(""), &packet).map(|_| ())
}

/// Fills a packet with as many items as fit. Each item uses space in the section, the id list and the signatures.
fn items(size: usize, count: u8) -> (usize, Vec<u8>) {
    let (mut numbers, mut written) = (1..=count, 0);
    let packet = packet(size, |w| {
        written = w.list(NONE, |w| {
            let Some(number) = numbers.next() else { return Ok(false) };
            w.id(NodeId::from_bytes([number + 7; 16]))?;
            w.bytes(&[number; 5])?;
            #[cfg(feature = "identities")]
            w.sign(&Signatures::default())?;
            Ok(true)
        });
    });
    (written, packet)
}

#[test]
fn writer_rolls_back_the_item_that_does_not_fit() {
    let whole: Vec<Vec<u8>> = (0..=10).map(|count| items(1200, count).1).collect();
    for size in HEADER..whole[10].len() {
        let (count, packet) = items(size, 10);
        assert_eq!(packet, whole[count], "{size}");
        // If the body could exceed 127 bytes, the writer reserves a second byte for its length.
        let kept = usize::from(size > HEADER + 2 + 127);
        assert!(whole[count + 1].len() + kept > size, "{size}");
    }
}

#[test]
fn section_fits_in_a_buffer_of_exactly_its_size() {
    for len in 0..300 {
        let size = HEADER + 1 + varint_len(len) + len;
        let mut fits = Ok(());
        let whole = packet(size, |w| fits = w.section(NONE, |w| w.bytes(&vec![9; len])));
        assert_eq!((fits, section_sizes(&whole).collect()), (Ok(()), vec![(NONE, size - HEADER)]), "{len}");
        packet(size - 1, |w| fits = w.section(NONE, |w| w.bytes(&vec![9; len])));
        assert_eq!(fits, Err(NoSpace), "{len}");
    }
}

#[test]
fn only_the_first_section_may_exceed_the_soft_limit() {
    packet(1000, |w| {
        w.set_soft_limit(100);
        let mut share = 0;
        w.with_share(20, |w| share = w.room());
        assert_eq!((share, w.room()), (20, 1000 - HEADER));
        assert_eq!(w.section(NONE, |w| w.bytes(&[0; 500])), Ok(()));
        assert_eq!(w.section(NONE, |w| w.bytes(&[])), Err(NoSpace));
    });
}

#[test]
fn list_and_range_limits_are_inclusive() {
    let question = |count: u8| [&[0; 3][..], &vec![0; 4 * usize::from(count)]].concat();
    let answer = |len| [&[1, 0, 0][..], &vec![0; len]].concat();
    let topics = |count: u32| [vec![1], (0..count).flat_map(u32::to_be_bytes).collect()].concat();
    let digest = |log_buckets: u8| [vec![log_buckets], vec![0; 3_usize << log_buckets]].concat();
    let page = |first, last| [0, 0, 0, 0, first, 0, 0, 0, last];
    for (tag, longest, too_long) in [
        (tag::MESSAGE_RECEIPT, question(64), question(65)),
        (tag::MESSAGE_RECEIPT, answer(8), answer(9)),
        (tag::INTERESTS, topics(64), topics(65)),
        (tag::TABLE_DIGEST, digest(8), digest(9)),
        (tag::TABLE_PAGE, page(5, 5).into(), page(5, 4).into()),
    ] {
        assert_eq!(decoded(tag, &longest), Ok(()), "tag {tag}");
        assert_eq!(decoded(tag, &too_long), Err(PacketError::Malformed(DecodeError::OutOfRange)), "tag {tag}");
    }
    let wanted = |more| bytes(|w| w.item(&Wanted { origin: SENDER, first: u64::MAX - 1, more }));
    assert_eq!([1, 2].map(|more| decoded(tag::MESSAGE_PULL, &wanted(more)).is_ok()), [true, false]);
}

#[test]
fn fields_round_trip() {
    let entry = Entry { writer: SENDER, counter: 1, own: true, expires: Some(1), key: b"k", state: State::Full(b"v") };
    assert_eq!(Entry::read(&mut Reader::plain(&bytes(|w| w.item(&entry)))).map(|entry| entry.state), Ok(entry.state));
    let order = Some(Order { previous: 1, after: &[7; 32] });
    let content = Content { hops: 1, order, ..Content::default() };
    let message = Message { body: Body::Content(content), ..Message::new(SENDER, 9, Class::Normal, b"", b"") };
    assert_eq!(decoded(tag::MESSAGES, &bytes(|w| w.item(&message))), Ok(()));
    let manifest = Manifest { len: 5000, part: 1000, check: 7 };
    assert_eq!(Manifest::decode(&bytes(|w| w.item(&manifest))), Ok(manifest));
    let report = Lagging { member: 1, at: 2, writes: 3, millis: 4 };
    assert_eq!(Lagging::read(&mut Reader::plain(&bytes(|w| w.item(&report)))), Ok(report));

    let told = bytes(|w| Interests::tell(true, Some(&[TopicHash(3)]), w));
    let Interests { of_answer, topics } = Interests::read(&mut Reader::plain(&told)).unwrap();
    assert_eq!((of_answer, topics.map(|topics| topics.iter().collect())), (true, Some(vec![TopicHash(3)])));
    let asked = bytes(|w| Receipt::ask(5, &[ShortId(6)], w));
    let Ok(Receipt::Question { token: 5, ids }) = Receipt::read(&mut Reader::plain(&asked)) else {
        panic!("{asked:?}")
    };
    assert_eq!(ids.iter().collect::<Vec<_>>(), [ShortId(6)]);
    assert_eq!(bytes(|w| Receipt::answer(5, 9, 0x102, w)), [1, 0, 5, 2, 1]);

    let peer = bytes(|w| w.peer(&5_u64));
    assert_eq!([read_peer(&peer), read_peer::<u64>(&[&peer[..], &[0]].concat())], [Some(5), None]);
    let have = |runs: &[u8]| Have::read(&mut Reader::plain(&[&[0; 5], runs].concat())).unwrap().is_nothing();
    assert_eq!([have(&[]), have(&[0, 0])], [true, false]);
}

#[test]
fn average_rejects_unsorted_and_out_of_range_values() {
    let average = |hashes: &[u32], buckets: &[(i16, f64)], merges| {
        let top = vec![(2.0, SENDER.id)];
        let extremes = Extremes { lowest: 1.0, top, hashes: hashes.into(), since: 5, is_new: true };
        let sums = Sums { totals: [4.0, 3e150, 3e300], buckets: buckets.into(), merges };
        let average = Average { period: 300, name: "load", version: 6, extremes, sums };
        let bytes = bytes(|w| average.write(w));
        Average::read(&bytes).map(|read| assert_eq!(read, average))
    };
    assert_eq!(average(&[1, 2], &[(-3, 4.0), (4, -4.0)], 15), Ok(()));
    assert_eq!(average(&[2, 2], &[], 0), Err(DecodeError::NonCanonical));
    for (buckets, merges) in [(&[(4, 1.0), (4, 1.0)][..], 0), (&[(4, 5.0)], 0), (&[], 16)] {
        assert_eq!(average(&[], buckets, merges), Err(DecodeError::OutOfRange), "{buckets:?} {merges}");
    }
}

#[test]
fn peek_reads_only_unsealed_packets_of_this_version() {
    let mut full = packet(100, |_| ());
    assert_eq!(Sender::peek(&full), Some(Sender::Full(SENDER)));
    assert_eq!(Sender::peek(&full[..20]), None);
    assert_eq!(Sender::peek(&[VERSION << 4, 0, 0, 0, 0, 0, 0, 0, 9]), Some(Sender::Short(9)));
    for other in [VERSION << 4 | FLAG_FULL | FLAG_SEALED, (VERSION + 1) << 4 | FLAG_FULL] {
        full[0] = other;
        assert_eq!(Sender::peek(&full), None);
    }
}

#[test]
fn reconciliation_key_matches_the_reference_decoder() {
    // The expected value was computed with the reference decoder in `docs`.
    assert_eq!(u128::from_be_bytes(ClusterKey::new("demo").index()), 0x7321_eb5d_cf69_a08a_a2fe_fbaa_b2a6_6363);
}
