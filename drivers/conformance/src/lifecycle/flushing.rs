//! Accepted writes and messages are either delivered or reported as unconfirmed.

use std::pin::pin;
use std::time::Duration;

use futures_lite::future::poll_once;
use gossip_core::Unconfirmed;
use gossip_core::kv::Scope;

use crate::adapter::Adapter;
use crate::lab::{Lab, Member, run};
use crate::timeouts::LIMIT;

const KEY: &[u8] = b"key";
const TOPIC: &[u8] = b"orders";

impl<A: Adapter> Lab<'_, A> {
    fn write_and_publish(&self, member: &Member<A>) {
        self.expect(self.handle(member).set(Scope::Shared, KEY, b"value"));
        self.expect(self.handle(member).publish(TOPIC, b"one"));
    }
}

/// A short program sets its contacts, writes, publishes and shuts down, without waiting for the join.
pub fn a_shutdown_right_after_set_contacts_delivers_writes_and_messages<A: Adapter>(adapter: &A) {
    run(adapter, "a shutdown right after set_contacts delivers writes and messages", async |lab| {
        let a = lab.start("a").await;
        let mut orders = lab.expect(lab.handle(&a).topic(TOPIC));
        let script = lab.start("script").await;
        let handle = lab.handle(&script).clone();

        lab.write_and_publish(&script);
        handle.set_contacts([lab.place(&a)]);
        lab.shutdown(script).await;

        assert_eq!(handle.unconfirmed(), Unconfirmed::default(), "{}", lab.title());
        assert!(lab.handle(&a).get(Scope::Shared, KEY).is_some(), "{}: the write is lost", lab.title());
        let message = lab.within("the message arrives", orders.recv()).await;
        assert!(matches!(message, Some(Ok(_))), "{}: {message:?}", lab.title());
    });
}

/// A flush times out while the only contact is down, and succeeds once it has started.
pub fn a_flush_waits_for_a_contact_that_starts_late<A: Adapter>(adapter: &A) {
    run(adapter, "a flush waits for a contact that starts late", async |lab| {
        let place = lab.vacate(lab.start("a").await).await;
        let script = lab.start("script").await;
        let handle = lab.handle(&script);
        handle.set_contacts([&place]);
        lab.write_and_publish(&script);

        let timed_out = lab.within("the flush times out", handle.flush(Duration::from_millis(10))).await;
        assert_eq!(timed_out.map_err(|left| (left.writes, left.messages)), Err((1, 1)), "{}", lab.title());

        let mut flush = pin!(handle.flush(LIMIT));
        assert_eq!(poll_once(&mut flush).await, None, "{}", lab.title());
        let a = lab.restart("a", Some(place)).await;
        lab.expect(lab.within("the flush succeeds", flush).await);
        assert!(lab.handle(&a).get(Scope::Shared, KEY).is_some(), "{}", lab.title());
    });
}

/// A shutdown that reaches no contact ends in time, and the handle reports what was not delivered.
pub fn a_shutdown_reports_what_no_member_has_confirmed<A: Adapter>(adapter: &A) {
    run(adapter, "a shutdown reports what no member has confirmed", async |lab| {
        let place = lab.vacate(lab.start("a").await).await;
        lab.config.membership.leave_timeout = Duration::from_millis(200);
        let script = lab.start("script").await;
        let handle = lab.handle(&script).clone();

        lab.write_and_publish(&script);
        handle.set_contacts([place]);
        lab.shutdown(script).await;

        let unconfirmed = handle.unconfirmed();
        assert_eq!((unconfirmed.writes, unconfirmed.messages), (1, 1), "{}", lab.title());
    });
}
