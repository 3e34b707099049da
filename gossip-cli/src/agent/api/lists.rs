//! Renders lists that must be consistent, and so cannot be read page by page as their client makes progress.
//!
//! Requests for one kind of list take turns, which keeps the node's lock and the runtime available. Concurrent requests
//! share a rendering, and large renderings are charged to a budget until their clients have read them.

use std::marker::PhantomData;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Weak};

use gossip_api::current::Json;
use hyper::body::Bytes;
use tokio::sync::Mutex;

use super::error::ApiError;
use super::http::answer::{Answer, Reply};
use super::http::budget::{Budget, Reservation, SMALL};
use super::http::stream::text;

const CAPACITY: usize = 64 << 20;
/// Number of items from which a job takes long enough to be moved off the runtime's worker threads.
const MANY_ITEMS: usize = 4096;

#[derive(Clone, Copy)]
pub(super) enum List {
    AgreedKeys,
    Decisions,
    Locks,
    Members,
    Tasks,
}

pub(super) struct Lists {
    budget: Arc<Budget>,
    /// Orders the arrivals of requests and the starts of renderings.
    clock: AtomicU64,
    /// The large renderings that are being sent, indexed by [`List`]. The holder of a lock has the turn to render.
    in_flight: [Mutex<Vec<InFlight>>; 5],
}

struct InFlight {
    query: String,
    /// When the list was last read with this result.
    read_at: u64,
    rendering: Weak<Rendering>,
}

struct Rendering {
    text: String,
    reservation: Reservation,
}

struct SharedText(Arc<Rendering>);

impl AsRef<[u8]> for SharedText {
    fn as_ref(&self) -> &[u8] {
        self.0.text.as_bytes()
    }
}

/// The response to a route that returns a `T`.
pub(super) struct Rendered<T>(Answer, PhantomData<T>);

impl<T> Reply<T> for Rendered<T> {
    fn into_answer(self) -> Answer {
        self.0
    }
}

impl Default for Lists {
    fn default() -> Self {
        Self { budget: Budget::new(CAPACITY), clock: AtomicU64::new(0), in_flight: Default::default() }
    }
}

impl Lists {
    /// Responds with the JSON that `render` returns, or with that of a concurrent request with the same `query`. In
    /// either case, the list is read after this call has begun.
    pub(super) async fn respond<T>(
        &self,
        list: List,
        query: String,
        render: impl Fn() -> Result<String, ApiError>,
    ) -> Result<Rendered<T>, ApiError> {
        let arrived_at = self.clock.fetch_add(1, SeqCst);
        let mut reservation = self.budget.reservation();
        loop {
            let mut in_flight = self.in_flight[list as usize].lock().await;
            in_flight.retain(|other| other.rendering.strong_count() > 0);
            let mut fresh = in_flight.iter().filter(|other| other.read_at > arrived_at && other.query == query);
            if let Some(rendering) = fresh.find_map(|other| other.rendering.upgrade()) {
                return Ok(shared(rendering));
            }

            let read_at = self.clock.fetch_add(1, SeqCst);
            let mut text = render()?;
            text.push('\n');
            if text.len() <= SMALL {
                return Ok(Rendered(Answer::Text("application/json", text), PhantomData));
            }

            for other in in_flight.iter_mut().filter(|other| other.query == query) {
                if let Some(rendering) = other.rendering.upgrade().filter(|rendering| rendering.text == text) {
                    other.read_at = read_at;
                    return Ok(shared(rendering));
                }
            }
            let len = text.len();
            if reservation.try_grow_to(len) {
                text.shrink_to_fit();
                let rendering = Arc::new(Rendering { text, reservation });
                in_flight.push(InFlight { query, read_at, rendering: Arc::downgrade(&rendering) });
                return Ok(shared(rendering));
            }

            // Wait without the text and without the turn. The margin allows for a list that grows meanwhile.
            drop((text, in_flight));
            reservation.grow_to(len + len / 8).await;
        }
    }
}

fn shared<T>(rendering: Arc<Rendering>) -> Rendered<T> {
    let budget = Arc::clone(rendering.reservation.budget());
    Rendered(Answer::Budgeted { json: Bytes::from_owner(SharedText(rendering)), budget }, PhantomData)
}

/// Renders `object` with `rows` in its empty array `field`. A JSON tree of all rows would take many times the memory of
/// their text.
pub(super) fn with_rows<R: Json>(object: &impl Json, field: &str, rows: impl ExactSizeIterator<Item = R>) -> String {
    let mut json = text(object);
    // Quotes within strings are escaped, so this can only match the name of a field.
    let opening = format!("\"{field}\":[");
    let rest = json.split_off(json.find(&opening).map_or(json.len(), |start| start + opening.len()));
    run_blocking_if_many(rows.len(), || {
        for (index, row) in rows.enumerate() {
            if index > 0 {
                json.push(',');
            }
            json.push_str(&text(&row));
        }
    });
    json + &rest
}

/// Runs a synchronous job on `count` items. If it is long, the runtime's other tasks move to another thread meanwhile.
pub(super) fn run_blocking_if_many<R>(count: usize, job: impl FnOnce() -> R) -> R {
    if count >= MANY_ITEMS { crate::agent::blocking::block_in_place(job) } else { job() }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use gossip_api::current::{Lock, Waiter};
    use tokio::time::timeout;

    use super::*;

    async fn get(lists: &Lists, query: &str, render: impl Fn() -> String) -> Bytes {
        match lists.respond::<()>(List::Locks, query.into(), || Ok(render())).await.unwrap().0 {
            Answer::Budgeted { json, .. } => json,
            Answer::Text(_, json) => json.into(),
            _ => panic!("a list is sent as a whole"),
        }
    }

    #[test]
    fn rows_are_rendered_as_in_the_whole_object() {
        let waiter = |note: &str| Waiter { member: "a".into(), note: note.into() };
        let empty = Lock { name: r#""waiting":["#.into(), ..Lock::default() };
        for waiting in [vec![], vec![waiter("\""), waiter("b")]] {
            let whole = Lock { waiting: waiting.clone(), ..empty.clone() };
            assert_eq!(with_rows(&empty, "waiting", waiting.into_iter()), text(&whole));
        }
    }

    #[tokio::test]
    async fn concurrent_requests_share_a_rendering_and_later_ones_see_changes() {
        let lists = Lists::default();
        let renderings = AtomicU64::new(0);
        let render = |letter: &str| {
            renderings.fetch_add(1, SeqCst);
            letter.repeat(2 * SMALL)
        };
        let turn = lists.in_flight[List::Locks as usize].lock().await;
        let (first, second, other, ()) = tokio::join!(
            biased;
            get(&lists, "", || render("a")),
            get(&lists, "", || render("a")),
            get(&lists, "other", || render("c")),
            async { drop(turn) },
        );
        assert_eq!((first.as_ptr(), other[0], renderings.load(SeqCst)), (second.as_ptr(), b'c', 2));

        assert_eq!(get(&lists, "", || render("a")).await.as_ptr(), first.as_ptr());
        assert_eq!(get(&lists, "", || render("b")).await[0], b'b');
    }

    #[tokio::test(start_paused = true)]
    async fn a_large_list_waits_for_unread_ones_and_a_small_list_does_not() {
        let lists = Lists { budget: Budget::new(0), ..Lists::default() };
        let unread = get(&lists, "", || "a".repeat(2 * SMALL)).await;
        let mut large = std::pin::pin!(get(&lists, "", || "b".repeat(2 * SMALL)));
        assert!(timeout(Duration::from_secs(100), &mut large).await.is_err());
        assert_eq!(get(&lists, "small", || "[]".into()).await, "[]\n");
        drop(unread);
        assert_eq!(large.await[0], b'b');
    }
}
