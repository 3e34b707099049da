//! Conformance tests for contacts (seed nodes), readiness, watches, saved state and flushing.
//! [`crate::lifecycle_behaviours`] creates a test for each function.
//!
//! The adapter must be able to resolve contacts given in the `Display` format of its [`Adapter::Place`].

mod flushing;

use std::fmt::Display;
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::time::Duration;

use futures_lite::future::poll_once;
use gossip_core::kv::{Expect, KvError, Scope, WriteOptions};
use gossip_core::lifecycle::ContactFault;
use gossip_core::watch::{KeyUpdate, MemberUpdate};
use gossip_handle::JoinFailure;
use gossip_udp::{BindError, Options, UdpNode};

pub use self::flushing::{
    a_flush_waits_for_a_contact_that_starts_late, a_shutdown_reports_what_no_member_has_confirmed,
    a_shutdown_right_after_set_contacts_delivers_writes_and_messages,
};
use crate::adapter::{Adapter, Start};
use crate::lab::{Lab, Member, live, run};
use crate::ports::unused_addr;
use crate::udp_adapter::{Bind, Udp};

type FromSockets = fn(UdpSocket, Option<TcpListener>, Options) -> Result<UdpNode, BindError>;

impl<A: Adapter> Lab<'_, A> {
    pub(crate) fn expect<T>(&self, outcome: Result<T, impl Display>) -> T {
        outcome.unwrap_or_else(|error| panic!("{}: {error}", self.title()))
    }

    async fn ready(&self, member: &Member<A>) {
        self.expect(self.within(&format!("{} gets ready", member.name), self.handle(member).ready()).await);
    }

    /// Shuts a member down gracefully and returns its address.
    async fn vacate(&self, member: Member<A>) -> A::Place {
        let place = self.place(&member);
        self.shutdown(member).await;
        place
    }

    async fn restart(&self, name: &str, at: Option<A::Place>) -> Member<A> {
        self.start_as(Start { generation: 2, at, ..self.parameters(name) }).await
    }
}

/// The cluster rediscovers its only contact after that member restarts gracefully with no state and no contacts.
pub fn the_first_member_is_found_again_after_a_shutdown<A: Adapter>(adapter: &A) {
    run(adapter, "the first member is found again after a shutdown", async |lab| {
        let mut members = lab.cluster(&["a", "b", "c"]).await;
        let place = lab.vacate(members.remove(0)).await;
        lab.until_all(&members, "a has left", |handle| live(handle) == 2).await;

        members.push(lab.restart("a", Some(place)).await);
        lab.until_all(&members, "a is back", |handle| live(handle) == 3).await;
    });
}

/// Two connected members discover a third contact that starts after their attempt to join it has failed.
pub fn a_contact_that_starts_late_is_met<A: Adapter>(adapter: &A) {
    run(adapter, "a contact that starts late is met", async |lab| {
        lab.config.membership.join_timeout = Duration::from_secs(2);
        let late = lab.vacate(lab.start("c").await).await;
        let mut members = vec![lab.start("a").await, lab.start("b").await];
        let contacts = [lab.place(&members[0]), lab.place(&members[1]), late.clone()];
        members.iter().for_each(|member| lab.handle(member).set_contacts(&contacts));
        lab.until_all(&members, "only c is reported", |handle| {
            live(handle) == 2 && handle.contact_troubles().into_iter().map(|it| it.name).eq([late.to_string()])
        })
        .await;

        members.push(lab.restart("c", Some(late)).await);
        lab.until_all(&members, "c is met", |handle| live(handle) == 3 && handle.contact_troubles().is_empty()).await;
    });
}

/// A conditional write fails while the contact is down, also on a node that has joined through the waiting one.
pub fn a_condition_is_not_checked_against_incomplete_keys<A: Adapter>(adapter: &A) {
    run(adapter, "a condition is not checked against incomplete keys", async |lab| {
        lab.config.membership.join_timeout = Duration::from_secs(1);
        let seed = lab.vacate(lab.start("a").await).await;
        let members = [lab.start("b").await, lab.start("c").await];
        lab.handle(&members[0]).set_contacts([&seed]);
        lab.handle(&members[1]).set_contacts([lab.place(&members[0])]);
        lab.until_all(&members, "b and c meet", |handle| live(handle) == 2).await;
        lab.until_all(&members[..1], "a is reported", |handle| !handle.contact_troubles().is_empty()).await;

        let if_absent = WriteOptions { expect: Some(Expect::Absent), ..WriteOptions::default() };
        for handle in members.iter().map(|member| lab.handle(member)) {
            assert_eq!(handle.set_with(Scope::Shared, b"url", b"default", &if_absent), Err(KvError::Incomplete));
            lab.expect(handle.set(Scope::Shared, b"plain", b"v"));
        }

        let a = lab.restart("a", Some(seed)).await;
        lab.expect(lab.handle(&a).set(Scope::Shared, b"url", b"production"));
        lab.ready(&members[1]).await;
        lab.until_all(&members[1..], "c sees the conflict", |handle| {
            let written = handle.set_with(Scope::Shared, b"plain", b"w", &if_absent);
            matches!(written, Err(KvError::Changed { .. })) && handle.get(Scope::Shared, b"url").is_some()
        })
        .await;
    });
}

/// An invalid contact address fails the join with the reason. A node whose only contact is itself becomes ready.
pub fn an_invalid_contact_is_reported_and_the_own_one_is_skipped<A: Adapter>(adapter: &A) {
    run(adapter, "an invalid contact is reported, and the own one is skipped", async |lab| {
        lab.config.membership.join_timeout = Duration::from_secs(1);
        let a = lab.start("a").await;
        let handle = lab.handle(&a);
        handle.set_contacts(["no address"]);
        assert_eq!(lab.within("the join fails", handle.joined()).await, Err(JoinFailure::NoAnswer));
        assert!(matches!(handle.contact_troubles()[0].reason, ContactFault::Unresolved(_)), "{}", lab.title());
        assert_eq!(poll_once(handle.ready()).await, None, "{}", lab.title());

        handle.set_contacts([lab.place(&a)]);
        lab.ready(&a).await;
        assert_eq!(handle.joined().await, Ok(()), "{}", lab.title());
    });
}

/// After joining, explicitly or through contacts, a ready member has all keys and metadata, even if it was previously
/// ready as a single-member cluster.
pub fn a_ready_member_has_the_keys_and_the_metadata<A: Adapter>(adapter: &A) {
    run(adapter, "a ready member has the keys and the metadata", async |lab| {
        let a = lab.start("a").await;
        lab.expect(lab.handle(&a).set_metadata(b"first"));
        for key in 0..500 {
            lab.expect(lab.handle(&a).set(Scope::Shared, format!("k/{key}").as_bytes(), b"v"));
        }
        lab.expect(lab.handle(&a).set(Scope::Own(a.id), b"k/own", b"v"));
        lab.expect(lab.handle(&a).set(Scope::Own(a.id), b"other", b"v"));

        for name in ["by-contact", "by-join"] {
            let member = lab.start(name).await;
            let handle = lab.handle(&member);
            lab.ready(&member).await;
            if name == "by-join" {
                lab.join(&member, &lab.place(&a)).await;
            } else {
                handle.set_contacts([lab.place(&a)]);
                lab.expect(lab.within("the contact answers", handle.joined()).await);
            }
            lab.ready(&member).await;
            assert_eq!(handle.keys(Scope::Shared, b"k/").len(), 500, "{}: {name}", lab.title());
            assert_eq!(handle.keys(None, "k/").len(), 501, "{}: {name}", lab.title());
            assert!(handle.live_members().iter().any(|it| it.metadata == b"first"), "{}: {name}", lab.title());
            lab.shutdown(member).await;
        }
    });
}

/// A member that rejects an oversized value still becomes ready, and has all other values.
pub fn a_refused_value_does_not_hold_up_readiness<A: Adapter>(adapter: &A) {
    run(adapter, "a refused value does not hold up readiness", async |lab| {
        let a = lab.start("a").await;
        lab.expect(lab.handle(&a).set(Scope::Shared, b"long", &[7; 20_000]));
        lab.expect(lab.handle(&a).set(Scope::Shared, b"short", b"v"));

        lab.config.kv.max_value = 256;
        lab.config.membership.suspicion.patience = Duration::from_secs(4);
        let b = lab.start("b").await;
        lab.handle(&b).set_contacts([lab.place(&a)]);
        lab.ready(&b).await;
        let keys: Vec<_> = lab.handle(&b).keys(None, b"").into_iter().map(|entry| entry.key).collect();
        assert_eq!(keys, [b"short"], "{}", lab.title());
    });
}

/// A member watch starts with the current members, and reports new ones with their name and metadata.
pub fn a_watch_of_members_has_names_and_metadata<A: Adapter>(adapter: &A) {
    run(adapter, "a watch of members has names and metadata", async |lab| {
        let a = lab.start("a").await;
        let b = lab.start("b").await;
        let mut watch = lab.handle(&a).watch_members();
        let mut next = async || lab.within("the watch has news", watch.recv()).await;
        assert!(matches!(next().await.as_deref(), Some([MemberUpdate::Up(me)]) if me.id == a.id), "{}", lab.title());

        lab.expect(lab.handle(&b).with(|node, now| node.set_name(now, "b")));
        lab.expect(lab.handle(&b).set_metadata(b"one"));
        lab.join(&b, &lab.place(&a)).await;
        let updates = next().await;
        let Some([MemberUpdate::Up(new)]) = updates.as_deref() else { panic!("{}: {updates:?}", lab.title()) };
        assert_eq!((new.name.as_deref(), &new.metadata[..]), (Some("b"), &b"one"[..]), "{}", lab.title());

        // The loops skip updates caused by suspicions.
        lab.expect(lab.handle(&b).set_metadata(b"two"));
        while !matches!(&next().await.expect("a runs")[..], [MemberUpdate::Changed(it)] if it.metadata == b"two") {}
        lab.shutdown(b).await;
        while !matches!(&next().await.expect("a runs")[..], [MemberUpdate::Left(it)] if it.id == new.id) {}
        lab.shutdown(a).await;
        while next().await.is_some() {}
    });
}

/// A key watch starts with the current keys. A reader that has missed many writes receives the latest state.
pub fn a_slow_watch_of_keys_gets_the_newest_state<A: Adapter>(adapter: &A) {
    run(adapter, "a slow watch of keys gets the newest state", async |lab| {
        lab.config.max_events = 16;
        let mut members = lab.cluster(&["a", "b"]).await;
        let reader = members.remove(1);
        let writer = lab.handle(&members[0]);
        let set = |key: &str, value: &str| lab.expect(writer.set(Scope::Shared, key.as_bytes(), value.as_bytes()));
        let has_all = async || {
            let written = writer.inspect(|node, _| node.kv().fingerprint());
            lab.until(&reader, "it has all writes", |it| it.inspect(|node, _| node.kv().fingerprint()) == written)
                .await;
        };
        let mut watch = lab.handle(&reader).watch_keys(Scope::Shared, b"k/");
        let mut next = async || lab.within("the watch has news", watch.recv()).await.map(|updates| describe(&updates));

        set("k/kept", "1");
        set("k/old", "1");
        has_all().await;
        assert_eq!(next().await.as_deref(), Some("k/kept=1 k/old=1"), "{}", lab.title());

        for number in 1..=200 {
            set("k/busy", &number.to_string());
            set(&format!("other/{number}"), "1");
        }
        lab.expect(writer.delete(Scope::Shared, b"k/old"));
        has_all().await;
        assert_eq!(next().await.as_deref(), Some("k/busy=200 -k/old"), "{}", lab.title());

        set("k/new", "1");
        assert_eq!(next().await.as_deref(), Some("k/new=1"), "{}", lab.title());
        lab.shutdown(reader).await;
        assert_eq!(next().await, None, "{}", lab.title());
    });
}

fn describe(updates: &[KeyUpdate]) -> String {
    let words = updates.iter().map(|update| match update {
        KeyUpdate::Set(entry) => format!("{}={}", entry.key.escape_ascii(), entry.value.escape_ascii()),
        KeyUpdate::Deleted { key, .. } => format!("-{}", key.escape_ascii()),
    });
    words.collect::<Vec<_>>().join(" ")
}

/// A restored node has its keys immediately, and rejoins its cluster from a new address without a contact.
pub fn a_saved_node_finds_its_cluster_again<A: Adapter>(adapter: &A) {
    run(adapter, "a saved node finds its cluster again", async |lab| {
        let mut members = lab.cluster(&["a", "b"]).await;
        lab.works(&members[0], &members[1], b"before").await;
        lab.ready(&members[1]).await;
        let saved = lab.handle(&members[1]).save();
        lab.shutdown(members.remove(1)).await;

        let b = lab.restart("b", None).await;
        for damaged_at in [0, 12, 20, saved.len() - 1] {
            let mut damaged = saved.clone();
            damaged[damaged_at] ^= 1;
            assert!(lab.handle(&b).restore(&damaged).is_err(), "{}: byte {damaged_at}", lab.title());
        }
        lab.expect(lab.handle(&b).restore(&saved));
        assert!(lab.handle(&b).get(Scope::Shared, b"before").is_some(), "{}", lab.title());
        let cluster_of = |member| lab.handle(member).inspect(|node, _| node.cluster_id());
        assert_eq!(cluster_of(&b), cluster_of(&members[0]), "{}", lab.title());
        lab.until(&b, "it has met a", |handle| live(handle) == 2).await;
    });
}

/// Over UDP, a contact may be a host name.
pub fn a_contact_is_found_by_its_host_name<A: Adapter<Place = SocketAddr>>(adapter: &A) {
    run(adapter, "a contact is found by its host name", async |lab| {
        let a = lab.start_as(Start { at: Some(([127, 0, 0, 1], 0).into()), ..lab.parameters("a") }).await;
        let b = lab.start("b").await;
        lab.handle(&b).set_contacts([format!("localhost:{}", lab.place(&a).port())]);
        lab.ready(&b).await;
        assert_eq!(live(lab.handle(&b)), 2, "{}", lab.title());
    });
}

/// Over UDP, a node runs on sockets that the application has bound. `from_sockets` is the adapter's function.
pub fn a_node_runs_on_the_sockets_of_its_application<B: Bind>(adapter: &Udp<B>, from_sockets: FromSockets) {
    run(adapter, "a node runs on the sockets of its application", async |lab| {
        let a = lab.start("a").await;
        let start = |name, addr, listener: Option<SocketAddr>| {
            let listener = listener.map(|addr| lab.expect(TcpListener::bind(addr)));
            from_sockets(lab.expect(UdpSocket::bind(addr)), listener, Options::named(name, lab.config.clone()))
        };
        let refused = start("other-port", unused_addr(), Some(unused_addr()));
        assert!(matches!(refused, Err(BindError::Listener { .. })), "{}: {refused:?}", lab.title());

        for (name, has_listener) in [("both", true), ("udp", false)] {
            let addr = unused_addr();
            let node = lab.expect(start(name, addr, has_listener.then_some(addr)));
            lab.join(&a, &addr).await;
            let member = Member { name: name.into(), id: node.handle().id(), node };
            let _connection = lab.expect(TcpStream::connect(addr));
            lab.until(&member, "it accepts a connection", |handle| handle.transport().connections > 0).await;
            lab.shutdown(member).await;
        }
    });
}
