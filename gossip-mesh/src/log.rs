//! Logs what happens to the member.

use std::collections::{BTreeMap, HashSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use gossip_core::{Claimant, Event, JoinError, MemberChange, MemberEvent, NodeId, Status};
use gossip_member::{Kind, Problem, Profile, UnfinishedWork};

use crate::error::{Error, ErrorKind};
use crate::lock;
use crate::mesh::{Phase, Shared};
use crate::pauses::{PauseLog, Totals};
use crate::transport::Address;

/// Time between two looks at the problems. A shorter problem may not be logged.
const PROBLEM_INTERVAL: Duration = Duration::from_secs(5);

/// Logs when each kind of problem begins and ends, and the member's own pauses, until the member leaves.
pub(crate) async fn problems<P: Address>(shared: Arc<Shared<P>>) {
    let mut open = BTreeMap::new();
    let mut pauses = PauseLog::default();
    while shared.runtime.timeout(PROBLEM_INTERVAL, shared.reached(Phase::Leaving)).await.is_none() {
        let problems = shared.all_problems();
        let now = shared.now();

        for line in pauses.update(now, shared.handle.inspect(|node, _| Totals::of(node))) {
            warn!("{line}");
        }
        open.retain(|(kind, limit): &(Kind, Option<&str>), began| {
            let lasts = problems.iter().any(|problem| problem.kind == *kind && problem.limit == *limit);
            if !lasts {
                let detail = limit.map(|name| format!(": {name}")).unwrap_or_default();
                info!("problem {} has ended after {} s{detail}", kind.name(), now.since(*began).as_secs());
            }
            lasts
        });
        for Problem { kind, limit, message, next, since, .. } in problems {
            open.entry((kind, limit)).or_insert_with(|| {
                warn!("problem {} has begun: {message}; next: {next}", kind.name());
                since.unwrap_or(now)
            });
        }
    }
}

pub(crate) fn not_handed_over(owed: &UnfinishedWork, has_disk: bool) {
    match owed {
        UnfinishedWork::Letters(count) => {
            warn!("{count} unread messages are lost, because only an agent with --data-dir keeps them across restarts");
        }
        UnfinishedWork::Tasks(_) | UnfinishedWork::Writes(_) if has_disk => warn!(
            "not handed over to another member: {owed}; no other member has confirmed a copy, so restart this member \
             with its data directory to resume replication"
        ),
        UnfinishedWork::Tasks(_) | UnfinishedWork::Writes(_) => warn!(
            "not handed over to another member: {owed}; no other member has confirmed a copy and this member has no \
             data directory, so that data may be lost"
        ),
        UnfinishedWork::Messages(_) => {
            warn!("not handed over to another member: {owed}; without an acknowledgement, delivery is not guaranteed");
        }
        UnfinishedWork::Answers(_) => {
            warn!("not handed over to another member: {owed}; the callers will receive no response");
        }
        UnfinishedWork::Seat => warn!(
            "not handed over to another member: {owed}; no member could replace this one as a voter, so the committee \
             has one voter fewer until it returns"
        ),
        _ => warn!("not handed over to another member: {owed}"),
    }
}

pub(crate) struct Log<'a, P: Address> {
    shared: &'a Shared<P>,
    /// The address that the member listens on.
    bound: SocketAddr,
    /// Live members that were logged by name. The name arrives some time after the first event of a member.
    announced: HashSet<NodeId>,
    #[cfg(feature = "encryption")]
    access: crate::access::AccessLog,
}

impl<'a, P: Address> Log<'a, P> {
    pub(crate) fn new(shared: &'a Shared<P>, bound: SocketAddr) -> Self {
        Self {
            shared,
            bound,
            announced: HashSet::new(),
            #[cfg(feature = "encryption")]
            access: crate::access::AccessLog::start(shared),
        }
    }

    pub(crate) fn event(&mut self, event: &Event<P>) {
        match event {
            Event::Members(changes) => changes.iter().for_each(|change| self.member(change)),
            Event::Join { contact, result: Ok(live) } => {
                info!("joined through {contact}: {live} live members");
            }
            // After a restart, the contact may find this member before the join completes.
            Event::Join { contact, result: Err(JoinError::NoAnswer) } if self.is_alive(contact) => {
                debug!("the join request to {contact} has expired, but that member is already known to be alive");
            }
            Event::Join { contact, result: Err(JoinError::NoAnswer) } if !self.is_alone() => {
                info!("the contact (seed node) {contact} did not answer; this member has joined through other members");
            }
            Event::Join { contact, result: Err(JoinError::NoAnswer) } => {
                let obstacle = crate::loopback::obstacle(self.bound, std::slice::from_ref(contact));
                let hint = obstacle.as_deref().unwrap_or(
                    "check that a member with the same --cluster label and --keyring runs there, and that no firewall \
                     blocks UDP; an agent answers a member without a key only if it has --insecure, even on loopback; \
                     a contact that has reached membership.max_members does not answer either",
                );
                warn!("no answer from the contact (seed node) {contact}, retrying: {hint}");
            }
            Event::Partition { reachable, roster } => {
                warn!("possible network partition: {reachable} of {roster} members are reachable from here");
            }
            Event::Healed { reachable, roster } => {
                info!("the partition has healed: {reachable} of {roster} members are reachable");
            }
            Event::SeenAt { observed, advertised } if observed == advertised => {
                info!("other members now see this one at {observed}, its advertised address");
            }
            Event::SeenAt { observed, advertised } => warn!(
                "other members see this one at {observed}, but it advertises {advertised}: either it is behind NAT \
                 or --advertise is wrong; relays are used where necessary"
            ),
            Event::NarrowPath { peer } => warn!(
                "full-size datagrams do not reach {peer}, so smaller ones are being sent; if large messages do not \
                 arrive there, lower transport.datagram_mtu on all members"
            ),
            Event::Stranger { addr, .. } => warn!(
                "a member of another cluster at {addr} tried to join and was rejected; `gossip join {addr}` merges \
                 the clusters"
            ),
            #[cfg(feature = "encryption")]
            Event::Access => self.access.update(self.shared),
            #[cfg(feature = "encryption")]
            Event::ForeignKey { peer, mark }
                if self.shared.handle.inspect(|node, _| node.access_status().is_some()) =>
            {
                warn!(
                    "{peer} uses an unknown key whose id begins with {mark:02x}; unless it is returning after a key \
                     change, it needs an invite from `gossip invite --admin FILE`"
                );
            }
            #[cfg(feature = "encryption")]
            Event::ForeignKey { peer, mark } => {
                let keys = self
                    .shared
                    .handle
                    .with(|node, _| node.keyring().map(crate::secrets::key_names))
                    .unwrap_or_default();
                warn!(
                    "encryption key mismatch: {peer} seals its packets by a key that is not in this keyring (its id \
                     begins with {mark:02x}, and the keyring has {keys}); all members need the same keyring"
                );
            }
            Event::Namesake { id, winner, loser } => self.namesake(*id, winner, loser),
            Event::ClockSkew { ahead_ms } => warn!(
                "a member's clock is {ahead_ms} ms ahead of the local clock, so its values take precedence over \
                 concurrent writes; synchronise the clocks of all machines"
            ),
            Event::Lagged(missed) => {
                debug!("{missed} events were not logged: too many occurred in a short time");
            }
            _ => {}
        }
    }

    fn is_alone(&self) -> bool {
        self.shared.handle.with(|node, _| node.members().live() <= 1)
    }

    fn is_alive(&self, addr: &P) -> bool {
        self.shared
            .handle
            .inspect(|node, _| node.members().iter().any(|it| it.addr == addr && it.status == Status::Alive))
    }

    fn namesake(&self, id: NodeId, winner: &Claimant<P>, loser: &Claimant<P>) {
        let (me, addr, metadata) = self.shared.handle.with(|node, _| {
            let (me, members) = (node.identity().id, node.members());
            let own = members.get(me).map(|member| member.addr.clone());
            (me, own, members.get(id).map(|member| member.metadata.to_vec()).unwrap_or_default())
        });
        let name = Profile::decode(id, &metadata).name;
        let (winner, loser) = (&winner.addr, &loser.addr);
        if id == me && addr.as_ref() != Some(winner) {
            error!("another live member is also named {name}; {winner} started later and keeps the name");
            let error = Error::new(
                ErrorKind::Namesake,
                format!("another live member bears this one's name: {winner} keeps it"),
            );
            *lock(&self.shared.fault) = Some(error.hint("give each member its own name and its own data directory"));
        } else {
            warn!("two live members have the name {name}: {winner} keeps it, and {loser} will stop");
        }
    }

    /// Warns if a new member has the address of a failed one: it may have merged another cluster into this one.
    fn replaced(&self, event: &MemberEvent<P>, name: &str) {
        let former = self.shared.handle.with(|node, _| {
            let members = node.members();
            let former = members
                .iter()
                .find(|other| other.status == Status::Down && *other.addr == event.addr && other.id != event.id);
            former.map(|former| Profile::decode(former.id, former.metadata).name)
        });
        if let Some(former) = former {
            warn!(
                "{name} has the address {} of {former}, a failed member; if it came from another cluster, the two \
                 have merged; --cluster LABEL keeps clusters apart",
                event.addr
            );
        }
    }

    fn member(&mut self, event: &MemberEvent<P>) {
        let metadata =
            self.shared.handle.with(|node, _| node.members().get(event.id).map(|member| member.metadata.to_vec()));
        let metadata = metadata.unwrap_or_default();
        let (name, addr) = (Profile::decode(event.id, &metadata).name, &event.addr);
        match event.change {
            MemberChange::Up | MemberChange::Updated if metadata.is_empty() => {
                debug!("{name} at {addr} is up");
            }
            MemberChange::Up | MemberChange::Updated if self.announced.insert(event.id) => {
                info!("{name} at {addr} is up");
                self.replaced(event, &name);
            }
            MemberChange::Down => {
                self.announced.remove(&event.id);
                warn!("{name} at {addr} is down");
            }
            MemberChange::Left => {
                self.announced.remove(&event.id);
                info!("{name} at {addr} has left");
            }
            MemberChange::Flapping => {
                self.announced.insert(event.id);
                warn!("{name} at {addr} is up, but flapping: it failed and came back several times");
            }
            MemberChange::Suspect => debug!("{name} at {addr} is suspected"),
            _ => debug!("{name} at {addr} was updated"),
        }
    }
}
