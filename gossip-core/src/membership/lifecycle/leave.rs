//! Graceful leave: this node hands over what it alone may hold, and then says goodbye. It can also say goodbye for a
//! member that is down.

use gossip_collections::SmallVec;

use crate::error::CommandError;
use crate::event::Event;
use crate::identity::NodeId;
use crate::membership::ME;
use crate::membership::detection::checks::Claimed;
use crate::membership::{Claim, Intent, Membership, Status};
use crate::peer::Peer;
use crate::protocol::{Cx, Source, Target};
use crate::time::Instant;

/// Maximum number of members that get a forced goodbye directly from this node.
const TOLD_DIRECTLY: usize = 64;
/// Number of members that get this node's own goodbye at a time. Most of them may be dead, or about to leave too.
const GOODBYE_FANOUT: usize = 16;

/// Whether this node takes part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::membership) enum Phase {
    Running,
    /// This node is about to leave, but still acts like any other member. That ends when others have its writes and
    /// messages, or at `until`. A member is pinged at `next`, which shows it what it lacks.
    HandingOver {
        until: Instant,
        next: Instant,
    },
    /// The goodbye spreads, until `until` at most. This node answers members that ask about it until `asked` at least.
    Leaving {
        until: Instant,
        asked: Instant,
        /// `None` once a member has acknowledged the goodbye.
        goodbye: Option<Goodbye>,
    },
    /// Another node keeps this node's id. This node sends nothing of its own any more, but answers until `until`.
    Yielding {
        until: Instant,
    },
    Left,
}

/// A goodbye that no member has acknowledged yet. Gossip alone may be lost in a full queue, or may still wait in the
/// transport when that closes. So the goodbye also goes with a ping, whose ack shows that a member has read it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::membership) struct Goodbye {
    ping_number: u32,
    pub(in crate::membership) send_at: Instant,
}

impl<P: Peer> Membership<P> {
    /// Whether this node acts as a member: it probes, answers, and lets others in.
    pub(in crate::membership) fn is_running(&self) -> bool {
        matches!(self.phase, Phase::Running | Phase::HandingOver { .. })
    }

    /// Whether the application may still give commands.
    pub(crate) fn accepts_commands(&self) -> bool {
        self.phase == Phase::Running
    }

    pub(crate) fn is_handing_over(&self) -> bool {
        matches!(self.phase, Phase::HandingOver { .. })
    }

    pub(crate) fn has_left(&self) -> bool {
        self.phase == Phase::Left
    }

    /// Answers a ping with the goodbye if this node is leaving. Any other answer would say that it stays.
    pub(in crate::membership) fn answer_ping_if_leaving(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>) -> bool {
        let Phase::Leaving { asked, .. } = &mut self.phase else { return false };
        if from.is_known() {
            *asked = cx.now + cx.config.membership.probe_timeout;
        }
        self.intents.push(cx.stats, Target::answer(from), Intent::Records(SmallVec::from_slice(&[ME])));
        true
    }

    /// Handles the ack of a goodbye. Returns whether `number` is that of its ping.
    pub(in crate::membership) fn goodbye_answered(&mut self, number: u32) -> bool {
        let Phase::Leaving { goodbye, .. } = &mut self.phase else { return false };
        goodbye.take_if(|goodbye| goodbye.ping_number == number).is_some()
    }

    /// Whether this node gave up its id to another one.
    pub(in crate::membership) fn has_yielded(&self) -> bool {
        matches!(self.phase, Phase::Yielding { .. })
    }

    /// Begins to leave. [`Event::Left`] follows when the goodbye has spread and a member has acknowledged it, or after
    /// `membership.leave_timeout`.
    pub(crate) fn leave(&mut self, cx: &Cx<'_, P>) {
        // Half of the time is for the hand-over, half for the goodbye.
        let until = cx.now + cx.config.membership.leave_timeout / 2;
        self.phase = Phase::HandingOver { until, next: cx.now };
    }

    /// Says goodbye before the time of the hand-over is over.
    pub(crate) fn end_hand_over(&mut self, cx: &mut Cx<'_, P>) {
        if let Phase::HandingOver { until, .. } = &mut self.phase {
            *until = cx.now;
            self.go_on_leaving(cx);
        }
    }

    /// Says goodbye for a member that is down, under the incarnation in which it failed, so that it can return under a
    /// higher one. A goodbye may be repeated for members that missed it, because table digests leave out the dead.
    pub(crate) fn force_leave(&mut self, cx: &mut Cx<'_, P>, id: NodeId) -> Result<(), CommandError> {
        if !self.accepts_commands() {
            return Err(CommandError::Leaving);
        }
        let goodbye = if let Some(index) = cx.table.find(id) {
            let row = cx.table.row(index);
            let claimed = Claimed { claim: Claim::Left, member: row.member, incarnation: row.incarnation };
            match row.status {
                Status::Alive | Status::Suspect => return Err(CommandError::NotDown),
                Status::Down => self.enter(cx, index, claimed),
                Status::Left => self.spread(cx, index),
            }
            Intent::Records(SmallVec::from_slice(&[index]))
        } else {
            self.force_former_to_leave(cx, id)?;
            Intent::FormerLeft(id)
        };
        // Gossip may miss a member, and no repair follows.
        for other in cx.table.sample(cx.rng, TOLD_DIRECTLY, |_| true) {
            self.intents.push(cx.stats, Target::member(cx.table, other), goodbye.clone());
        }
        Ok(())
    }

    /// Takes the next step of leaving.
    #[cfg_attr(feature = "fast", inline)]
    pub(in crate::membership) fn go_on_leaving(&mut self, cx: &mut Cx<'_, P>) {
        if let Phase::HandingOver { until, next } = self.phase {
            if until <= cx.now {
                let config = &cx.config.membership;
                self.phase = Phase::Leaving {
                    until: cx.now + config.leave_timeout / 2,
                    asked: cx.now + config.probe_timeout,
                    goodbye: Some(Goodbye { ping_number: cx.rng.u32(), send_at: cx.now }),
                };
                self.restate(cx, |_| ());
            } else if next <= cx.now {
                let number = cx.rng.u32();
                for index in cx.table.sample(cx.rng, 1, |_| true) {
                    let to = Target::member(cx.table, index);
                    self.intents.push(cx.stats, to, Intent::Ping { number, promise: 0 });
                }
                self.phase = Phase::HandingOver { until, next: cx.now + cx.config.membership.gossip_interval };
            }
        }
        if let Phase::Leaving { until, asked, goodbye } = self.phase {
            let has_spread = !self.updates.contains(ME) && self.intents.is_empty() && asked <= cx.now;
            if has_spread && goodbye.is_none() || until <= cx.now || cx.table.live().is_empty() {
                self.has_gone(cx);
            } else if goodbye.is_some() {
                self.send_goodbye_if_due(cx);
            } else if asked <= cx.now && !self.intents.is_empty() {
                // The last packets are about to leave. Look again a little later, not at this moment.
                self.phase = Phase::Leaving { until, asked: cx.now + cx.config.membership.gossip_interval, goodbye };
            }
        }
        if matches!(self.phase, Phase::Yielding { until } if until <= cx.now) {
            self.has_gone(cx);
        }
    }

    fn send_goodbye_if_due(&mut self, cx: &mut Cx<'_, P>) {
        let Phase::Leaving { goodbye: Some(goodbye), .. } = &mut self.phase else { return };
        if cx.now < goodbye.send_at {
            return;
        }
        goodbye.send_at = cx.now + cx.config.membership.gossip_interval;
        for index in cx.table.sample(cx.rng, GOODBYE_FANOUT, |_| true) {
            self.intents.push(cx.stats, Target::member(cx.table, index), Intent::Goodbye(goodbye.ping_number));
        }
    }

    fn has_gone(&mut self, cx: &mut Cx<'_, P>) {
        self.phase = Phase::Left;
        self.intents.clear();
        self.gossip_at = None;
        cx.events.push(Event::Left);
    }
}
