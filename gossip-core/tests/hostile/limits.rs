//! A member floods the node with thousands of distinct packets of each kind, leaving it no time to respond. Once the
//! node's tables are full, its memory use stops growing and its counters record the drops.

use gossip_core::internal::wire::broadcast::{Announcement, Class, Message, Pushed, Receipt as Asked, ShortId};
use gossip_core::internal::wire::direct::Message as Direct;
use gossip_core::internal::wire::kv::{Entry, Fetch, Part, Receipt, State};
use gossip_core::internal::wire::membership::{Claim, Notice, Ping, PingRequest, Probe, Profile, Suspicion};
use gossip_core::internal::wire::overlay::{LinkKind, LinkSection};
use gossip_core::internal::wire::{ClusterKey, NoSpace, Writer, tag};
use gossip_core::kv::Scope;
use gossip_core::{Config, Identity, Lane, NodeId, Stats};

use super::kinds::{ask_fates, node, record, section};
use crate::cluster::Cluster;
use crate::cluster::lab::packet;

/// Number of packets that fill a table, and of those that come after them.
const FILLING: u64 = 10_000;
const MORE: u64 = 2000;
/// Number of members that have the address of the one that sends them.
const NAMES: u64 = 500;

fn name(number: u64) -> Identity {
    Identity::new(NodeId::from_name(&format!("x{number}")), 1)
}

/// A node with low limits, and a member that speaks for many.
fn crowd() -> Cluster {
    let mut config = Config::lan();
    config.max_events = 64;
    config.membership.max_members = 1000;
    config.broadcast.max_origins = 1000;
    config.broadcast.history_bytes = 64 << 10;
    config.direct.max_senders = 64;
    config.kv.max_entries = 1000;
    config.kv.max_writers = 1000;
    let mut lab = Cluster::lab(2, &config);
    for first in (0..NAMES).step_by(10) {
        let news = packet(lab.identity(2), true, |w| {
            let mut names = (first..first + 10).map(|number| record(name(number), 1, Claim::Alive, 2));
            section(w, tag::UPDATES, |w| names.try_for_each(|record| w.item(&record)));
        });
        lab.forge(2, 1, &news).unwrap();
    }
    lab.settle();
    lab
}

/// Sends a section with each number to node 1. Whatever exceeds a limit is counted by `dropped`.
fn flood(kind: &str, tag: u8, dropped: fn(&Stats) -> u64, body: fn(u64, &mut Writer<'_>) -> Result<(), NoSpace>) {
    let mut lab = crowd();
    let (before, mut kept) = (dropped(lab.node(1).stats()), [0; 2]);
    for number in 0..FILLING + MORE {
        // Some tables have a limit for each member, others for all of them.
        let sender = if number % 2 == 0 { lab.identity(2) } else { name(number % NAMES) };
        let packet = packet(sender, true, |w| section(w, tag, |w| body(number, w)));
        let made = allocation_counter::measure(|| lab.forge(2, 1, &packet).unwrap());
        kept[usize::from(number >= FILLING)] += made.bytes_current;
    }
    assert!(kept[0] > 0 && kept[0] < 2 << 20 && kept[1] <= 0, "{kind}: {kept:?} bytes");
    assert!(dropped(lab.node(1).stats()) > before, "{kind}: nothing was counted");
}

#[test]
fn questions_of_a_member_fill_no_more_than_the_queues() {
    let intents = |stats: &Stats| stats.dropped_intents;
    flood("pings", tag::PING, intents, |n, w| {
        w.item(&Ping { probe: Probe { number: n as u32, fingerprint: 8 }, promise: 1 })
    });
    flood("digests of messages", tag::MESSAGE_DIGEST, intents, |n, w| {
        w.item(&Announcement { origin: name(n), first: 1, last: u64::MAX })
    });
    flood("comparisons of messages", tag::MESSAGE_COMPARE, intents, |n, w| {
        w.item(&Announcement { origin: name(n), first: 1, last: 1 + n })
    });
    flood("questions about messages", tag::MESSAGE_RECEIPT, intents, |n, w| {
        Asked::ask(n as u16, &[ShortId(n as u32); 64], w)
    });
    flood("requests for links", tag::LINK, intents, |n, w| {
        w.item(&LinkSection { kind: LinkKind::Request, token: n as u16 })
    });
    flood("questions about writes", tag::KV_RECEIPT, intents, |n, w| w.item(&Receipt::Question(name(n))));
    flood("questions about fates", tag::KV_INQUIRY, intents, |n, w| ask_fates(w, name(n), 1, n));
    flood("comparisons of keys", tag::KV_QUESTION, intents, |n, w| {
        w.bytes(&[0, n as u8, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0])
    });
    flood(
        "requests for parts of keys",
        tag::KV_FETCH,
        |stats| stats.kv_unfetched,
        |n, w| w.item(&Fetch { writer: name(n), counter: 1, first: 0, mask: u32::MAX }),
    );
    flood("requests for payloads", tag::BODY_WANT, |stats| stats.bulk_unserved, |n, w| w.item(&ShortId(n as u32)));
}

#[test]
fn news_of_a_member_fill_no_more_than_the_tables() {
    flood(
        "members",
        tag::UPDATES,
        |stats| stats.dropped_members,
        |n, w| w.item(&record(name(n + NAMES), 1, Claim::Alive, n + 1000)),
    );
    flood(
        "messages",
        tag::MESSAGES,
        |stats| stats.broadcast_origins_full,
        |n, w| w.item(&Message::new(name(n), 1, Class::Normal, b"t", &[7; 500])),
    );
    flood(
        "pushes",
        tag::PUSH,
        |stats| stats.broadcast_notes_full,
        |n, w| w.item(&Pushed::new(n as u32, 1, Class::Urgent, b"t", &[7; 500])),
    );
    for tag in [tag::IHAVE, tag::ASK] {
        flood("announcements", tag, |stats| stats.broadcast_announcements_ignored, |n, w| w.item(&ShortId(n as u32)));
    }
    flood(
        "direct messages",
        tag::DIRECT,
        |stats| stats.direct_refused,
        |n, w| {
            let to = ClusterKey::new("").short(node(1));
            w.item(&Direct { to, port: 0, sequence: n + 1, payload: &[7; 500] })
        },
    );
    flood(
        "keys in parts",
        tag::KV_PART,
        |stats| stats.kv_unfetched,
        |n, w| {
            w.item(&Part { writer: name(n), counter: 1, expires: None, total: 60_000, sum: n, number: 0, bytes: b"" })
        },
    );
    for after in [1, 2] {
        flood(
            "entries",
            tag::KV_ENTRIES,
            |stats| stats.kv_dropped,
            match after {
                1 => |n, w| w.item(&entry(n % NAMES, 1 + n / NAMES, &n.to_be_bytes())),
                _ => |n, w| w.item(&entry(n, 2 + n, &n.to_be_bytes())),
            },
        );
    }
}

/// A write of a long value.
fn entry(writer: u64, counter: u64, key: &[u8]) -> Entry<'_> {
    let state = State::Value { stamp: 1, value: &[7; 500] };
    Entry { writer: name(writer), counter, own: false, expires: None, key, state }
}

#[test]
fn other_floods_of_a_member_take_no_more_memory_either() {
    let intents = |stats: &Stats| stats.dropped_intents;
    flood("requests for pings", tag::PING_REQUEST, intents, |n, w| {
        w.item(&PingRequest { number: n as u32, target: name(n % NAMES).id })
    });
    flood("notices", tag::NOTICES, intents, |n, w| w.item(&Notice { name: n as u32, incarnation: 7 }));
    // A member answers, passes on or checks some of these. The rest comes again later, so no counter tells of it.
    let received = |stats: &Stats| stats.packets_received;
    flood("verdicts", tag::UPDATES, received, |n, w| {
        w.item(&record(name(n % NAMES), n, Claim::Down { by: name(0).id }, 2))
    });
    flood("suspicions", tag::SUSPICION, received, |n, w| {
        w.item(&Suspicion { suspect: name(n % NAMES), age: 1, patience: 0 })
    });
    flood("profiles", tag::PROFILE, received, |n, w| {
        w.item(&Profile { member: name(n % NAMES), version: 1, metadata: &[7; 500], hints: b"h", zone: b"z" })
    });
}

#[test]
fn a_request_for_a_part_ends_when_no_part_fits_into_the_buffer() {
    let mut lab = Cluster::lab(2, &Config::lan());
    let (now, sender) = (lab.now, lab.identity(2));
    let written = lab.node(1).kv_mut(now).set(Scope::Shared, b"key", &[7; 5000]).unwrap();
    let writer = Identity::new(written.node, written.life);
    let asks = packet(sender, true, |w| {
        section(w, tag::KV_FETCH, |w| w.item(&Fetch { writer, counter: written.counter, first: 0, mask: 1 }));
    });
    lab.forge(2, 1, &asks).unwrap();
    while lab.node(1).poll_transmit(now, Lane::Datagram, &mut [0; 200]).is_some() {}
    assert_eq!(lab.node(1).stats().kv_unfetched, 1);
}
