//! KV_DOUBTING and KV_INQUIRY from unknown senders, and with extreme numbers from a member.

use gossip_core::internal::wire::kv::inquiry::Inquiry;
use gossip_core::internal::wire::{ClusterKey, NoSpace, Packet, Section, Writer, tag};
use gossip_core::kv::Scope;
use gossip_core::{Identity, Lane};

use super::busy_pair;
use super::kinds::{STRANGER, ask_fates, inquiries, node, section, stranger};
use crate::cluster::lab::packet;
use crate::cluster::{Cluster, id};

const EDGES: [u64; 5] = [0, 1, u64::MAX >> 2, u64::MAX - 1, u64::MAX];

/// Takes the packets of node 1. Returns the bodies of their sections KV_INQUIRY.
fn sent_inquiries(lab: &mut Cluster) -> Vec<Vec<u8>> {
    let now = lab.now;
    let mut buf = [0; 1200];
    let mut bodies = Vec::new();
    while let Some(sent) = lab.node(1).poll_transmit(now, Lane::Datagram, &mut buf) {
        let packet = Packet::decode::<u64>(&ClusterKey::new(""), &buf[..sent.len]).unwrap();
        for section in packet.sections::<u64>(id(1)) {
            if let Section::Unknown(tag::KV_INQUIRY, body) = section {
                bodies.push(body.to_vec());
            }
        }
    }
    bodies
}

/// Gives node 1 a section of node 2.
fn tell(lab: &mut Cluster, tag: u8, body: impl FnOnce(&mut Writer<'_>) -> Result<(), NoSpace>) {
    lab.forge(2, 1, &packet(node(2), true, |w| section(w, tag, body))).unwrap();
}

/// Makes node 1 doubt all writes of a writer above `after`. Returns the number of its question about them.
fn open_question(lab: &mut Cluster, after: u64) -> u32 {
    tell(lab, tag::KV_DELTA, |w| {
        w.u8(0)?;
        w.id(stranger().id)?;
        w.varint(1)?;
        w.u64(after)?;
        w.u64(u64::MAX)
    });
    let probe = packet(node(2), true, |w| {
        section(w, tag::KV_DOUBTING, |_| Ok(()));
        section(w, tag::KV_SUMMARY, |w| w.u64(lab.node(1).kv().fingerprint()));
    });
    lab.forge(2, 1, &probe).unwrap();

    let question = sent_inquiries(lab).pop().expect("a question");
    let Ok(Inquiry::AskFates { number, .. }) = Inquiry::read(&question) else { panic!("{question:02x?}") };
    number
}

#[test]
fn an_inquiry_from_an_unknown_address_gets_no_answer() {
    for sender in [stranger(), node(2)] {
        for (name, inquiry) in inquiries(sender, true) {
            let mut lab = busy_pair();
            lab.forge(STRANGER, 1, &inquiry).unwrap();
            lab.settle();
            assert_eq!(lab.outside, [], "{name}");
        }
    }
}

#[test]
fn a_member_gets_an_answer_to_each_question_and_to_nothing_else() {
    for (name, inquiry) in inquiries(node(2), true) {
        let mut lab = busy_pair();
        lab.forge(2, 1, &inquiry).unwrap();
        let is_question = name.contains("asks") && (cfg!(feature = "values") || !name.contains("heads"));
        assert_eq!(lab.settle() > 0, is_question, "{name}");
        assert_eq!(lab.node(1).stats().kv_malformed, 0, "{name}");
    }
}

#[test]
fn a_question_about_an_extreme_run_is_answered_whole_or_counted_as_malformed() {
    let mut lab = busy_pair();
    let version = lab.node(1).kv().get(Scope::Shared, [0, 1]).unwrap().version;
    for life in [0, version.life, u64::MAX] {
        for (first, further) in EDGES.into_iter().flat_map(|first| EDGES.map(|further| (first, further))) {
            let malformed = lab.node(1).stats().kv_malformed;
            tell(&mut lab, tag::KV_INQUIRY, |w| ask_fates(w, Identity::new(id(1), life), first, further));
            let answers = sent_inquiries(&mut lab);
            if first == 0 || first.checked_add(further).is_none() {
                assert_eq!((answers.len(), lab.node(1).stats().kv_malformed), (0, malformed + 1));
                continue;
            }

            let Ok(Inquiry::Fates { stretches, .. }) = Inquiry::read(&answers[0]) else { panic!("{answers:02x?}") };
            assert_eq!(stretches.iter().map(|stretch| stretch.further + 1).sum::<u64>(), further + 1);
        }
    }
}

#[test]
fn extreme_fates_for_an_open_question_neither_panic_nor_loop() {
    for after in [0, u64::MAX - 1] {
        // Each fate, for one write and for 2^62 writes.
        for stretch in (0..4).chain(u64::MAX - 3..=u64::MAX) {
            for is_same in [0, 1] {
                let mut lab = busy_pair();
                let number = open_question(&mut lab, after);
                tell(&mut lab, tag::KV_INQUIRY, |w| {
                    w.u8(1)?;
                    w.u32(number)?;
                    w.u8(is_same)?;
                    (0..100).try_for_each(|_| w.varint(stretch))
                });
                if after == 0 && stretch < 4 {
                    assert_eq!(sent_inquiries(&mut lab).len(), 1, "the node asks for the rest");
                }

                lab.run(20);
                assert!(lab.nodes.values().all(|node| node.kv().len() == 40), "{after} {stretch} {is_same}");
            }
        }
    }
}
