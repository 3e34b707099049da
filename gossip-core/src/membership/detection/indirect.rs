//! Indirect probes for other members (SWIM §3.1). Each request gets a reply in any case, so a member that gets none
//! learns that it is cut off itself (Lifeguard §IV-A).

use gossip_collections::VecDeque;

use crate::identity::Identity;
use crate::membership::table::row::MemberIndex;
use crate::time::Instant;

/// Maximum number of open probes for others. Further requests are ignored.
const MAX_INDIRECT: usize = 256;

#[derive(Debug)]
pub(in crate::membership) struct IndirectProbe<P> {
    number: u32,
    member: Identity,
    pub(super) target: MemberIndex,
    /// Address of the member that asked. The number of its request is in `asked`.
    pub(in crate::membership) asker: P,
    pub(in crate::membership) asked: u32,
    until: Instant,
    /// Whether the target was pinged a second time.
    retried: bool,
}

/// Next step of a probe.
pub(in crate::membership) enum Need<P> {
    /// Ping the target again, under this number.
    Retry(MemberIndex, u32),
    /// Reply to the asker that the target does not answer.
    Refuse(P, u32),
}

/// Open probes for others, oldest first.
#[derive(Debug)]
pub(in crate::membership) struct IndirectProbes<P> {
    open: VecDeque<IndirectProbe<P>>,
}

impl<P: Clone> IndirectProbes<P> {
    pub(in crate::membership) fn new() -> Self {
        Self { open: VecDeque::new() }
    }

    /// Begins a probe of `member` under `number` for `asker`. Returns whether there was room for it.
    pub(in crate::membership) fn begin(
        &mut self,
        (target, member): (MemberIndex, Identity),
        (asker, asked): (P, u32),
        number: u32,
        until: Instant,
    ) -> bool {
        let room = self.open.len() < MAX_INDIRECT;
        if room {
            self.open.push_back(IndirectProbe { number, member, target, asker, asked, until, retried: false });
        }
        room
    }

    /// Ends a probe that was answered. Returns the asker and the number of its request.
    pub(in crate::membership) fn answered(&mut self, number: u32, by: Identity) -> Option<(P, u32)> {
        let at = self.open.iter().position(|probe| probe.number == number && probe.member == by)?;
        self.open.remove(at).map(|probe| (probe.asker, probe.asked))
    }

    pub(in crate::membership) fn poll_timeout(&self) -> Option<Instant> {
        self.open.iter().map(|probe| probe.until).min()
    }

    /// Returns the next step that is due. `retry_until` gives the time to wait for a target that is pinged again.
    pub(in crate::membership) fn due(
        &mut self,
        now: Instant,
        retry_until: impl Fn(MemberIndex) -> Instant,
    ) -> Option<Need<P>> {
        let at = self.open.iter().position(|probe| probe.until <= now)?;
        let probe = &mut self.open[at];
        if !probe.retried {
            (probe.retried, probe.until) = (true, retry_until(probe.target));
            return Some(Need::Retry(probe.target, probe.number));
        }
        self.open.remove(at).map(|probe| Need::Refuse(probe.asker, probe.asked))
    }
}
