//! Simulation tests with Byzantine seats, which send one value to half of their peers and a conflicting one to the
//! rest.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use arc_malachitebft_core_types::{NilOrVal, SignedMessage};
use gossip_core::NodeId;
use gossip_sim::internal::world::Application;

use crate::cluster::{Cluster, seeds};
use crate::committee::Committee;
use crate::machine::Machine;
use crate::signing::Faults;
use crate::wire::batch::Batch;
use crate::wire::context::{Id, Value};
use crate::wire::message::{Message, proposal_bytes, vote_bytes};

/// The values that a Byzantine seat has seen. Each has a conflicting twin whose time differs by one millisecond.
#[derive(Debug, Default)]
pub(crate) struct Equivocations {
    /// Maps either twin's hash to the hashes sent to each half of the peers.
    twins: BTreeMap<Id, [Id; 2]>,
    last: Option<[Id; 2]>,
}

impl Equivocations {
    /// Records a proposed value.
    pub(crate) fn hear(&mut self, value: &Value) {
        let Some(twins) = twins(value) else { return };
        let ids = twins.map(|value| value.id);
        ids.iter().for_each(|id| _ = self.twins.insert(*id, ids));
        self.last = Some(ids);
    }
}

/// Records a message that a Byzantine seat has received.
pub(crate) fn observe_message<M: Machine>(committee: &mut Committee<M>, message: &Message) {
    if let (Some(lies), Message::Propose(proposal, _)) = (&mut committee.voter.lies, message) {
        lies.hear(&proposal.value);
    }
}

/// The versions of a value for both halves.
fn twins(value: &Value) -> Option<[Value; 2]> {
    let batch = Batch::decode(value)?;
    Some([0, 1].map(|half| Batch { elapsed: batch.elapsed & !1 | half, ..batch.clone() }.encode()))
}

/// Returns the forged message that a Byzantine seat sends to `to` instead, if any.
pub(crate) fn lie<M: Machine>(committee: &mut Committee<M>, to: NodeId, message: &Message) -> Option<Arc<[u8]>> {
    let signing = committee.signing();
    let index = committee.own_index();
    let lies = committee.voter.lies.as_mut()?;
    let half = usize::from(to.as_bytes()[0] % 2);
    let lie = match message {
        Message::Propose(told, votes) if Some(told.by) == index => {
            lies.hear(&told.value);
            let mut proposal = told.message.clone();
            proposal.value = twins(&told.value)?[half].clone();
            let signature = signing.sign(&proposal_bytes(&proposal));
            Message::Propose(SignedMessage::new(proposal, signature), votes.clone())
        }
        Message::Vote(told) if Some(told.by) == index => {
            let known = match told.value {
                NilOrVal::Val(id) => lies.twins.get(&id).copied(),
                NilOrVal::Nil => lies.last,
            };
            let mut vote = told.message.clone();
            vote.value = NilOrVal::Val(known?[half]);
            let signature = signing.sign(&vote_bytes(&vote));
            Message::Vote(SignedMessage::new(vote, signature))
        }
        _ => return None,
    };
    let mut bytes = Vec::new();
    lie.write(&mut bytes);
    Some(bytes.into())
}

/// Returns the read bound to report to `to`. A Byzantine seat's is far too low or far too high.
pub(crate) fn bound<M: Machine>(committee: &Committee<M>, to: NodeId, height: u64) -> u64 {
    committee.voter.lies.as_ref().map_or(height, |_| u64::from(to.as_bytes()[0] % 2) << 40)
}

/// Injects equivocation, link failures and packet loss, then heals the network and checks that new commands reach all
/// honest members. Returns the number of members proven to have equivocated.
fn trial(seed: u64, seats: usize, liars: usize) -> usize {
    const ASK: u64 = 1;
    let mut cluster = Cluster::with_faults(seed, seats, seats, Faults::Lies);
    cluster.liars = liars;
    for liar in 0..liars {
        cluster.world.with(liar, |committee, _, _| committee.voter.lies = Some(Equivocations::default()));
    }
    for step in 0..crate::sized(40, 200) {
        let honest = liars + cluster.world.below(seats - liars);
        cluster.ask(honest);
        let reader = liars + cluster.world.below(seats - liars);
        cluster.read(reader);
        if step % 20 == 0 {
            cluster.world.heal();
            let link = (cluster.world.below(seats), cluster.world.below(seats));
            cluster.world.cut([link]);
            cluster.world.network.loss = cluster.world.below(11) as f64 / 100.0;
        }
        cluster.world.after(Duration::from_millis(50), ASK);
        cluster.run(Duration::from_secs(1));
    }
    cluster.world.heal();
    cluster.world.network.loss = 0.0;
    let last = cluster.ask(seats - 1).expect("there is a committee");
    cluster.wait(Duration::from_secs(60), |cluster| {
        let all = cluster.decided();
        cluster.answered.contains_key(&last) && (liars..seats).all(|it| cluster.applied.get(&it) == Some(&all))
    });
    cluster.world.with(seats - 1, |committee, _, _| committee.proofs().len()).expect("it runs")
}

#[test]
fn liars_cannot_make_honest_members_disagree() {
    for seed in seeds(1..=1) {
        for (seats, liars) in crate::sized(vec![(4, 1)], vec![(4, 1), (7, 2)]) {
            println!("seed {seed}, {liars} of {seats} lie");
            assert_eq!(trial(seed, seats, liars), liars, "all of them are proved to lie");
        }
    }
}

#[test]
fn the_checks_notice_more_liars_than_a_committee_tolerates() {
    for (seats, liars) in crate::sized(vec![(4, 2)], vec![(4, 2), (7, 3)]) {
        let notices = |seed| {
            let ended = catch_unwind(AssertUnwindSafe(|| trial(seed, seats, liars)));
            let why = ended.err().and_then(|panic| panic.downcast::<String>().ok());
            why.is_some_and(|why| why.contains("has another decision"))
        };
        assert!((1..=20).any(notices), "{liars} of {seats} lie unnoticed");
    }
}
