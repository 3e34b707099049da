//! The member's two tasks. The rules are in the state machine. One task moves its writes to the disk, its look-ups to the
//! transport, and its news to those that wait. The other one reads the node's events.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_lite::future::{self, or};
use gossip_handle::Events;
use gossip_member::{File, Letter, Output, Write};
use tokio::sync::{mpsc, oneshot};

use crate::disk::Files;
use crate::error::{Error, ErrorKind, Result};
use crate::lock;
use crate::log::{self, Log};
use crate::mesh::{Mesh, Phase, Shared};
use crate::messages::FIRST_SUBSCRIPTION;
use crate::transport::{Address, Link};

/// Number of events after which other tasks get their turn.
const EVENTS_PER_TURN: u32 = 128;
/// Time for which a member that stops waits for an append.
const HUNG: Duration = Duration::from_secs(10);

/// The outcome of a job.
enum Done<P> {
    Written(File, Result<u64, String>),
    InboxWritten(Result<(), String>),
    Resolved(String, Result<Vec<P>>),
}

/// A file that the member writes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Target {
    File(File),
    Inbox,
}

impl Target {
    /// Whether a sound disk may need a long time for it.
    fn is_snapshot(self) -> bool {
        matches!(self, Self::File(File::Node | File::TaskSnapshot))
    }
}

struct Pump<P: Address> {
    shared: Arc<Shared<P>>,
    link: Weak<dyn Link<P>>,
    done: mpsc::UnboundedSender<Done<P>>,
    /// The files with a write in flight.
    writing: BTreeSet<Target>,
    /// Files whose last write failed.
    refused: BTreeSet<Target>,
    /// Contacts whose failed look-up was logged.
    unresolved: BTreeSet<String>,
}

/// Ends all waiting when the pump ends, also by a panic or with its runtime.
struct End<P: Address>(Arc<Shared<P>>);

pub(crate) fn spawn<P: Address>(mesh: &Mesh<P>, events: Events<P>) {
    let shared = &mesh.shared;
    let runtime = &shared.runtime;

    let (listening, listened) = oneshot::channel();
    runtime.spawn(Box::pin(listen(Arc::clone(shared), events, listening)));

    let (done, outcomes) = mpsc::unbounded_channel();
    let pump = Pump {
        shared: Arc::clone(shared),
        link: Arc::downgrade(&mesh.link),
        done,
        writing: BTreeSet::new(),
        refused: BTreeSet::new(),
        unresolved: BTreeSet::new(),
    };
    let end = End(Arc::clone(shared));
    runtime.spawn(Box::pin(async move {
        pump.run(outcomes).await;
        _ = listened.await;
        drop(end);
    }));

    let weak = Arc::downgrade(shared);
    let first_subscriptions = runtime.sleep(FIRST_SUBSCRIPTION);
    runtime.spawn(Box::pin(async move {
        first_subscriptions.await;
        if let Some(shared) = weak.upgrade() {
            shared.topics.drop_unclaimed();
        }
    }));
    runtime.spawn(Box::pin(log::problems(Arc::clone(shared))));
    #[cfg(feature = "encryption")]
    runtime.spawn(Box::pin(crate::secrets::remind(Arc::clone(shared))));
}

async fn listen<P: Address>(shared: Arc<Shared<P>>, mut events: Events<P>, _listening: oneshot::Sender<()>) {
    let (mut log, mut count) = (Log::new(&shared), 0_u32);
    while let Some(event) = events.recv().await {
        shared.note(&event);
        log.event(&event);
        count = count.wrapping_add(1);
        if count.is_multiple_of(EVENTS_PER_TURN) {
            future::yield_now().await;
        }
    }
    shared.topics.close();
}

impl<P: Address> Pump<P> {
    async fn run(mut self, mut outcomes: mpsc::UnboundedReceiver<Done<P>>) {
        loop {
            self.take_outputs();
            let news = async { Err(self.shared.services.news().await) };
            match or(async { outcomes.recv().await.ok_or(false) }, news).await {
                Ok(done) => self.finish(done),
                Err(true) => future::yield_now().await,
                Err(false) => break,
            }
        }
        self.shared.close();
        self.take_outputs();
        while !self.writing.is_empty() {
            match self.shared.runtime.timeout(HUNG, outcomes.recv()).await {
                Some(Some(done)) => self.finish(done),
                None if self.writing.iter().all(|target| target.is_snapshot()) => {}
                _ => return tracing::error!("the last changes are lost: the disk does not finish a write"),
            }
            self.take_outputs();
        }
        if self.refused.contains(&Target::Inbox) {
            tracing::error!("the last changes of the inbox are lost: the disk has refused them");
        }
    }

    fn take_outputs(&mut self) {
        let shared = Arc::clone(&self.shared);
        let outputs: Vec<_> =
            shared.services.with(|services, node, now| std::iter::from_fn(|| services.poll(node, now)).collect());
        for output in outputs {
            match output {
                Output::Write(write) => self.write(write),
                Output::WriteInbox(unread) => self.write_inbox(unread),
                Output::Letters => shared.letters.send_replace(()),
                Output::Lookup(name) => self.look_up(name),
                Output::Saved { through, result } => shared.disk.answer(through, &result),
                Output::Query(news) => shared.deliver_query(news),
                Output::Reach(round, findings) => shared.queries.deliver_findings(round, findings),
                Output::Ready => _ = shared.enter(Phase::Running),
                Output::HandedOver => _ = shared.enter(Phase::HandedOver),
                #[cfg(feature = "committee")]
                Output::Committee(news) => {
                    shared.agreed_watchers.note(&news);
                    shared.committee.deliver(news);
                }
                #[cfg(feature = "tasks")]
                Output::Task(news) => lock(&shared.tasks).deliver(news),
                #[cfg(feature = "tasks")]
                Output::TaskNotSaved { id, reason } => lock(&shared.tasks).refuse(id, &reason),
                #[cfg(feature = "tasks")]
                Output::WorkStopped => lock(&shared.tasks).dismiss_workers(),
                #[cfg(feature = "tasks")]
                Output::Cancelled { id, result } => lock(&shared.tasks).answer_cancel(id, &result),
                _ => {}
            }
        }
    }

    fn look_up(&self, name: String) {
        let Some(found) = self.link.upgrade().map(|link| link.resolve(&name)) else { return };
        let done = self.done.clone();
        self.shared.runtime.spawn(Box::pin(async move { _ = done.send(Done::Resolved(name, found.await)) }));
    }

    fn write(&mut self, write: Write) {
        let node = self.shared.handle.clone();
        let file = write.file();
        self.spawn_write(
            Target::File(file),
            move |files| files.write(write, &node),
            move |result| Done::Written(file, result),
        );
    }

    fn write_inbox(&mut self, unread: Vec<Letter>) {
        self.spawn_write(Target::Inbox, move |files| files.write_inbox(&unread), Done::InboxWritten);
    }

    fn spawn_write<T>(
        &mut self,
        target: Target,
        write: impl FnOnce(&Files) -> Result<T, String> + Send + 'static,
        outcome: impl FnOnce(Result<T, String>) -> Done<P> + Send + 'static,
    ) {
        let Some(files) = self.shared.disk.files() else { return };
        let done = self.done.clone();
        self.writing.insert(target);
        self.shared.runtime.spawn_blocking(Box::new(move || {
            // The member waits for an outcome, so a panic has to be one. The files must be free before the last outcome.
            let written = std::panic::catch_unwind(std::panic::AssertUnwindSafe(move || write(&files)));
            _ = done.send(outcome(written.unwrap_or_else(|_| Err("an internal check failed".into()))));
        }));
    }

    /// Counts the end of a write, and logs when the disk begins or ceases to refuse.
    fn note_written(&mut self, target: Target, refusal: Option<&String>) {
        self.writing.remove(&target);
        match refusal {
            Some(reason) if self.refused.insert(target) => tracing::error!("{reason}; the member keeps trying"),
            None if self.refused.remove(&target) && self.refused.is_empty() => {
                tracing::info!("the disk accepts writes again");
            }
            _ => {}
        }
    }

    fn finish(&mut self, done: Done<P>) {
        match done {
            Done::Written(file, result) => {
                self.note_written(Target::File(file), result.as_ref().err());
                self.shared.services.with(|services, node, now| services.handle_written(node, now, file, result));
            }
            Done::InboxWritten(result) => {
                self.note_written(Target::Inbox, result.as_ref().err());
                self.shared.with_room(|services, _, now| services.handle_inbox_written(now, result));
            }
            Done::Resolved(name, found) => {
                let found = found.map_err(|error| error.message);
                match &found {
                    Err(reason) if self.unresolved.insert(name.clone()) => {
                        tracing::warn!("{reason}; the member keeps trying");
                    }
                    Err(reason) => tracing::debug!("{reason}"),
                    Ok(_) if self.unresolved.remove(&name) => tracing::info!("the contact {name} was found"),
                    Ok(_) => {}
                }
                self.shared.services.with(|services, node, now| services.handle_resolved(node, now, &name, found));
            }
        }
    }
}

impl<P: Address> Shared<P> {
    /// A node that has ended runs no timers and reaches nobody, so no caller must wait for it.
    fn close(&self) {
        if *self.phase.borrow() < Phase::Leaving {
            lock(&self.fault).get_or_insert_with(|| Error::new(ErrorKind::Stopped, "the node stopped unexpectedly"));
        }
        if self.enter(Phase::Closed) {
            let owed = self.services.with(|services, node, now| {
                // After a sudden end, this counts the writes and messages that nobody has confirmed.
                node.hand_over(now);
                let owed = services.owed(node);
                services.close();
                owed
            });
            owed.iter().for_each(log::not_handed_over);
            *lock(&self.owed) = owed;
        }
        self.queries.close();
        #[cfg(feature = "tasks")]
        lock(&self.tasks).close();
        #[cfg(feature = "tasks")]
        lock(&self.tasks).dismiss_workers();
        #[cfg(feature = "tasks")]
        lock(&self.tasks).dismiss_cancellers();
        // Locks are not released, so that their holders get the time of the lease to stop.
        #[cfg(feature = "committee")]
        self.committee.close();
    }
}

impl<P: Address> Drop for End<P> {
    fn drop(&mut self) {
        self.0.close();
        self.0.topics.close();
        self.0.disk.close();
        self.0.enter(Phase::Ended);
    }
}
