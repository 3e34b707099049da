//! The conformance test harness, which starts nodes and waits for events and conditions with a timeout.

use std::any::type_name;
use std::future::Future;
use std::pin::Pin;
use std::process;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{PoisonError, RwLock};
use std::time::{Duration, Instant};

use async_io::Timer;
use futures_lite::future;
use gossip_core::{Config, Event, MemberChange, NodeId, Status};
use gossip_handle::{Events, Handle};

use crate::adapter::{Adapter, Start};
use crate::timeouts::{LIMIT, relaxed};

/// Interval for checking conditions that no event reports, such as counters.
const CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// Tests in one process may share a single-threaded executor, so a large cluster locks it exclusively.
static EXECUTOR: RwLock<()> = RwLock::new(());

/// One run of a behaviour.
pub(crate) struct Lab<'a, A> {
    pub(crate) adapter: &'a A,
    behaviour: &'static str,
    pub(crate) config: Config,
}

/// A node of a run.
pub(crate) struct Member<A: Adapter> {
    pub(crate) name: String,
    pub(crate) id: NodeId,
    pub(crate) node: A::Node,
}

/// Runs a behaviour on an adapter's runtime.
pub(crate) fn run<A: Adapter>(adapter: &A, behaviour: &'static str, body: impl AsyncFnOnce(&mut Lab<'_, A>)) {
    let _shared = EXECUTOR.read().unwrap_or_else(PoisonError::into_inner);
    run_now(adapter, behaviour, body);
}

/// As [`run`], while no other behaviour runs in this process.
pub(crate) fn run_alone<A: Adapter>(adapter: &A, behaviour: &'static str, body: impl AsyncFnOnce(&mut Lab<'_, A>)) {
    let _exclusive = EXECUTOR.write().unwrap_or_else(PoisonError::into_inner);
    run_now(adapter, behaviour, body);
}

fn run_now<A: Adapter>(adapter: &A, behaviour: &'static str, body: impl AsyncFnOnce(&mut Lab<'_, A>)) {
    let mut lab = Lab::new(adapter, behaviour);
    // Type erasure compiles the runtime's `block_on` once instead of once per behaviour.
    let test: Pin<Box<dyn Future<Output = ()> + '_>> = Box::pin(body(&mut lab));
    adapter.block_on(test);
}

impl<'a, A: Adapter> Lab<'a, A> {
    pub(crate) fn new(adapter: &'a A, behaviour: &'static str) -> Self {
        crate::machine::allow_open_files();

        // A run may reuse the ports of earlier ones. A unique cluster name keeps their nodes apart.
        static RUNS: AtomicUsize = AtomicUsize::new(0);
        let cluster = format!("run {} of process {}", RUNS.fetch_add(1, Relaxed), process::id());
        Self { adapter, behaviour, config: relaxed(Config { cluster, ..Config::local() }) }
    }

    /// Starts the first generation of a node with this name.
    pub(crate) async fn start(&self, name: &str) -> Member<A> {
        self.start_as(self.parameters(name)).await
    }

    /// Returns the usual parameters of a node with this name.
    pub(crate) fn parameters<'n>(&self, name: &'n str) -> Start<'n, A::Place> {
        Start::new(name, self.config.clone())
    }

    pub(crate) async fn start_as(&self, start: Start<'_, A::Place>) -> Member<A> {
        let (name, id) = (start.name.to_owned(), self.adapter.identity(start.name, start.generation).id);
        match self.adapter.start(start).await {
            Ok(node) => Member { name, id, node },
            Err(error) => panic!("{}: {name} cannot start: {error}", self.title()),
        }
    }

    /// Starts nodes that join through the first one, and waits until all know each other.
    pub(crate) async fn cluster(&self, names: &[&str]) -> Vec<Member<A>> {
        let mut members = Vec::new();
        for name in names {
            members.push(self.start(name).await);
        }
        for member in &members[1..] {
            self.join(member, &self.place(&members[0])).await;
        }
        self.until_all(&members, "the node knows all members", |handle| live(handle) == names.len()).await;

        // Address hints can arrive after the member itself. Until then, only the contact connects the others.
        for member in members.iter().filter(|member| has_hints(self.handle(member), member.id)) {
            self.until_all(&members, "the node knows all addresses", |handle| has_hints(handle, member.id)).await;
        }
        members
    }

    pub(crate) async fn join(&self, member: &Member<A>, contact: &A::Place) -> usize {
        let joined = self.within(&format!("{} joins", member.name), self.adapter.join(&member.node, contact)).await;
        match joined {
            Ok(live) => live,
            Err(failure) => panic!("{}: {} cannot join {contact}: {failure}", self.title(), member.name),
        }
    }

    pub(crate) async fn shutdown(&self, member: Member<A>) {
        self.within(&format!("{} shuts down", member.name), self.adapter.shutdown(member.node)).await;
    }

    pub(crate) async fn abort(&self, member: Member<A>) {
        self.within(&format!("{} is stopped", member.name), self.adapter.abort(member.node)).await;
    }

    pub(crate) fn handle<'m>(&self, member: &'m Member<A>) -> &'m Handle<A::Peer> {
        self.adapter.handle(&member.node)
    }

    pub(crate) fn place(&self, member: &Member<A>) -> A::Place {
        self.adapter.place(&member.node)
    }

    /// Waits until `condition` holds at a node.
    pub(crate) async fn until(&self, member: &Member<A>, what: &str, condition: impl Fn(&Handle<A::Peer>) -> bool) {
        let handle = self.handle(member);
        let (mut events, deadline) = (handle.events(), Instant::now() + LIMIT);
        while !condition(handle) {
            if Instant::now() > deadline {
                panic!("{}: {} waited {LIMIT:?} in vain until {what}; {}", self.title(), member.name, describe(handle));
            }
            let event = async {
                if events.recv().await.is_none() {
                    future::pending::<()>().await;
                }
            };
            future::or(event, wait(CHECK_INTERVAL)).await;
        }
    }

    pub(crate) async fn until_all(
        &self,
        members: &[Member<A>],
        what: &str,
        condition: impl Fn(&Handle<A::Peer>) -> bool,
    ) {
        for member in members {
            self.until(member, what, &condition).await;
        }
    }

    /// Returns the result of a future, which must end within the time limit.
    pub(crate) async fn within<T>(&self, what: &str, future: impl Future<Output = T>) -> T {
        let ended = future::or(async { Some(future.await) }, async {
            wait(LIMIT).await;
            None
        });
        match ended.await {
            Some(result) => result,
            None => panic!("{}: took longer than {LIMIT:?}: {what}", self.title()),
        }
    }

    /// Collects the changes of a member from a node's `events`, up to and including `last`.
    pub(crate) async fn changes_until(
        &self,
        (observer, events): (&Member<A>, &mut Events<A::Peer>),
        of: (&str, NodeId),
        last: MemberChange,
    ) -> Vec<MemberChange> {
        let mut changes = Vec::new();
        let what = format!("{} sees that {} is {last:?}", observer.name, of.0);
        self.within(&what, async {
            while changes.last() != Some(&last) {
                match events.recv().await {
                    Some(Event::Members(batch)) => {
                        changes.extend(batch.iter().filter(|member| member.id == of.1).map(|member| member.change));
                    }
                    // The change may be among the dropped events.
                    Some(Event::Lagged(_)) => {
                        let is_last = match status(self.handle(observer), of.1) {
                            Some(Status::Left) => last == MemberChange::Left,
                            Some(Status::Down) => last == MemberChange::Down,
                            _ => false,
                        };
                        changes.extend(is_last.then_some(last));
                    }
                    Some(_) => {}
                    None => panic!("{}: {} is closed: {what}", self.title(), observer.name),
                }
            }
        })
        .await;
        changes
    }

    /// Checks that a write replicates between two members, and that they see each other as alive.
    pub(crate) async fn works(&self, writer: &Member<A>, reader: &Member<A>, key: &[u8]) {
        self.replicates(writer, reader, key).await;
        self.expect_alive(writer, reader).await;
        self.expect_alive(reader, writer).await;
    }

    /// Checks that `observer` has not lost `member`, and waits for any suspicion caused by a late ack to be refuted.
    pub(crate) async fn expect_alive(&self, observer: &Member<A>, member: &Member<A>) {
        self.until(observer, &format!("{} is not suspected", member.name), |handle| {
            let seen = status(handle, member.id);
            let is_live = matches!(seen, Some(Status::Alive | Status::Suspect));
            assert!(is_live, "{}: {} is {seen:?} at {}", self.title(), member.name, observer.name);
            seen == Some(Status::Alive)
        })
        .await;
    }

    /// Checks that one member reads what the other sets.
    pub(crate) async fn replicates(&self, writer: &Member<A>, reader: &Member<A>, key: &[u8]) {
        let scope = gossip_core::kv::Scope::Shared;
        if let Err(error) = self.handle(writer).set(scope, key, b"works") {
            panic!("{}: {} cannot set a key: {error}", self.title(), writer.name);
        }
        self.until(reader, "the node holds the other member's key", |handle| handle.get(scope, key).is_some()).await;
    }

    /// The beginning of each failure message.
    pub(crate) fn title(&self) -> String {
        format!("{} ({})", self.behaviour, type_name::<A>())
    }
}

/// Waits for a time, on any runtime.
pub(crate) async fn wait(time: Duration) {
    Timer::after(time).await;
}

pub(crate) fn live<P: gossip_core::Peer>(handle: &Handle<P>) -> usize {
    handle.with(|node, _| node.members().live())
}

pub(crate) fn status<P: gossip_core::Peer>(handle: &Handle<P>, id: NodeId) -> Option<Status> {
    handle.with(|node, _| node.members().get(id).map(|member| member.status))
}

fn has_hints<P: gossip_core::Peer>(handle: &Handle<P>, id: NodeId) -> bool {
    handle.inspect(|node, _| node.members().get(id).is_some_and(|member| !member.hints.is_empty()))
}

/// Describes what a node knows, for failure messages.
fn describe<P: gossip_core::Peer>(handle: &Handle<P>) -> String {
    let (members, keys) = handle.with(|node, _| {
        let members = node.members();
        let members: Vec<_> =
            members.iter().map(|member| (member.id, member.addr.clone(), member.status, member.generation)).collect();
        (members, node.kv().len())
    });
    let closed = handle.is_closed();
    format!("it knows {members:?} and {keys} keys, closed: {closed}; {:?}; {:?}", handle.stats(), handle.transport())
}
