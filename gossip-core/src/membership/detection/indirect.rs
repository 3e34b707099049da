//! Tracks the pings that this node sends on behalf of other members (SWIM §3.1). The requester gets a negative reply if
//! the target does not ack, so a requester that gets no reply at all knows that it may be isolated (Lifeguard §IV-A).

use gossip_collections::VecDeque;

use crate::identity::Identity;
use crate::membership::table::row::MemberIndex;
use crate::time::Instant;

/// Maximum number of concurrent probes on behalf of other members. Additional requests are ignored.
const MAX_INDIRECT_PROBES: usize = 256;

/// The member that asked this node to ping another one.
#[derive(Debug)]
pub(in crate::membership) struct Requester<P> {
    pub(in crate::membership) addr: P,
    /// The request id, which the reply echoes.
    pub(in crate::membership) request_number: u32,
}

#[derive(Debug)]
struct IndirectProbe<P> {
    ping_number: u32,
    target_identity: Identity,
    target: MemberIndex,
    requester: Requester<P>,
    deadline: Instant,
    /// Whether the target was pinged a second time.
    retried: bool,
}

/// The next step after a ping has timed out.
pub(in crate::membership) enum IndirectStep<P> {
    /// Ping the target again, with the same ping number.
    PingAgain { target: MemberIndex, number: u32 },
    /// Tell the requester that the target did not ack.
    ReportFailure(Requester<P>),
}

/// The in-flight probes on behalf of other members, oldest first.
#[derive(Debug)]
pub(in crate::membership) struct IndirectProbes<P> {
    open: VecDeque<IndirectProbe<P>>,
}

impl<P: Clone> IndirectProbes<P> {
    pub(in crate::membership) fn new() -> Self {
        Self { open: VecDeque::new() }
    }

    /// Records a ping to `target` on behalf of `requester`. Returns false if too many such pings are open.
    pub(in crate::membership) fn begin(
        &mut self,
        target: MemberIndex,
        target_identity: Identity,
        requester: Requester<P>,
        ping_number: u32,
        deadline: Instant,
    ) -> bool {
        let has_capacity = self.open.len() < MAX_INDIRECT_PROBES;
        if has_capacity {
            self.open.push_back(IndirectProbe {
                ping_number,
                target_identity,
                target,
                requester,
                deadline,
                retried: false,
            });
        }
        has_capacity
    }

    /// Completes the probe that this ack belongs to, if any, and returns its requester.
    pub(in crate::membership) fn on_ack(&mut self, number: u32, sender: Identity) -> Option<Requester<P>> {
        let position =
            self.open.iter().position(|probe| probe.ping_number == number && probe.target_identity == sender)?;
        self.open.remove(position).map(|probe| probe.requester)
    }

    pub(in crate::membership) fn poll_timeout(&self) -> Option<Instant> {
        self.open.iter().map(|probe| probe.deadline).min()
    }

    /// Returns the next step that is due. `retry_deadline` gives the deadline for the ack of a second ping.
    pub(in crate::membership) fn poll_step(
        &mut self,
        now: Instant,
        retry_deadline: impl Fn(MemberIndex) -> Instant,
    ) -> Option<IndirectStep<P>> {
        let position = self.open.iter().position(|probe| probe.deadline <= now)?;
        let probe = &mut self.open[position];
        if !probe.retried {
            probe.retried = true;
            probe.deadline = retry_deadline(probe.target);
            return Some(IndirectStep::PingAgain { target: probe.target, number: probe.ping_number });
        }
        self.open.remove(position).map(|probe| IndirectStep::ReportFailure(probe.requester))
    }
}
