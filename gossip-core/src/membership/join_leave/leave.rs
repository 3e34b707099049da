//! Graceful leave. The node first hands off any data that may not have reached another member yet, and then gossips a
//! leave announcement (its *goodbye*). It can also announce the departure of a member that is down.

use gossip_collections::SmallVec;

use crate::error::CommandError;
use crate::event::Event;
use crate::identity::NodeId;
use crate::membership::ME;
use crate::membership::detection::checks::PendingClaim;
use crate::membership::{Claim, Intent, Membership, Status};
use crate::peer::Peer;
use crate::protocol::{Cx, Source, Target};
use crate::time::Instant;

/// Maximum number of members that are notified directly of a forced leave.
const FORCED_LEAVE_FANOUT: usize = 64;
/// Number of members that are sent this node's leave announcement in each attempt. It is high because most of them may
/// be down or leaving too.
const GOODBYE_FANOUT: usize = 16;

/// This node's progress from running to having left the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::membership) enum Phase {
    Running,
    /// This node is about to leave, but acts as a normal member until others have received its writes and messages, or
    /// until the deadline `until`. At the time `next`, it pings a random member, so that the member can discover which
    /// data it is missing.
    HandingOver {
        until: Instant,
        next: Instant,
    },
    /// The leave announcement is being gossiped. This node stops at the deadline `until` at the latest. It may stop
    /// sooner, but keeps responding to pings at least until the time `asked`.
    Leaving {
        until: Instant,
        asked: Instant,
        /// `None` once a member has acknowledged the announcement.
        goodbye: Option<GoodbyePing>,
    },
    /// This node has lost an id conflict. It initiates no more traffic, but keeps responding until the deadline
    /// `until`.
    Yielding {
        until: Instant,
    },
    Left,
}

/// A leave announcement that has not been acknowledged yet. Gossip can be dropped from a full queue, or still be
/// buffered when the transport closes, so the announcement is also sent with a ping whose ack confirms delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::membership) struct GoodbyePing {
    ping_number: u32,
    pub(in crate::membership) send_at: Instant,
}

/// Half of `membership.leave_timeout` is for the handoff, and half for the announcement.
fn hand_over_deadline<P>(cx: &Cx<'_, P>) -> Instant {
    cx.now + cx.config.membership.leave_timeout / 2
}

impl<P: Peer> Membership<P> {
    /// Whether this node acts as a full member, which probes, responds and accepts joins.
    pub(in crate::membership) fn is_running(&self) -> bool {
        matches!(self.phase, Phase::Running | Phase::HandingOver { .. })
    }

    /// Whether the node still accepts commands from the application.
    pub(crate) fn accepts_commands(&self) -> bool {
        self.phase == Phase::Running
    }

    /// Whether the node still accepts writes and broadcast messages.
    #[cfg(any(feature = "broadcast", feature = "kv"))]
    pub(crate) fn accepts_data(&self) -> bool {
        self.accepts_commands() && !self.is_draining
    }

    pub(crate) fn is_handing_over(&self) -> bool {
        matches!(self.phase, Phase::HandingOver { .. })
    }

    pub(crate) fn has_left(&self) -> bool {
        self.phase == Phase::Left
    }

    /// If this node is leaving, responds to a ping with the leave announcement, because an ack would imply that it is
    /// staying.
    pub(in crate::membership) fn answer_ping_if_leaving(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>) -> bool {
        let Phase::Leaving { asked, .. } = &mut self.phase else { return false };
        if from.is_known() {
            *asked = cx.now + cx.config.membership.probe_timeout;
        }
        self.intents.push(cx.stats, Target::answer(from), Intent::Records(SmallVec::from([ME])));
        true
    }

    /// Handles the ack of a leave announcement. Returns whether `number` matches its ping.
    pub(in crate::membership) fn on_goodbye_ack(&mut self, number: u32) -> bool {
        let Phase::Leaving { goodbye, .. } = &mut self.phase else { return false };
        goodbye.take_if(|goodbye| goodbye.ping_number == number).is_some()
    }

    /// Whether this node is stopping because it lost an id conflict.
    pub(in crate::membership) fn has_yielded(&self) -> bool {
        matches!(self.phase, Phase::Yielding { .. })
    }

    /// Starts a graceful leave. [`Event::Left`] is emitted once the announcement has been gossiped and acknowledged, or
    /// after `membership.leave_timeout`. A later `drain_deadline` extends the handoff.
    pub(crate) fn leave(&mut self, cx: &Cx<'_, P>, drain_deadline: Instant) {
        self.phase = Phase::HandingOver { until: hand_over_deadline(cx).max(drain_deadline), next: cx.now };
    }

    /// Takes back the extra time of a drain that has ended.
    #[cfg(feature = "direct")]
    pub(crate) fn limit_hand_over(&mut self, cx: &Cx<'_, P>) {
        if let Phase::HandingOver { until, .. } = &mut self.phase {
            *until = hand_over_deadline(cx).min(*until);
        }
    }

    /// Ends the handoff early, and starts announcing the departure.
    pub(crate) fn end_hand_over(&mut self, cx: &mut Cx<'_, P>) {
        if let Phase::HandingOver { until, .. } = &mut self.phase {
            *until = cx.now;
            self.advance_leave(cx);
        }
    }

    /// Announces that a failed member has left. The announcement keeps the incarnation in which the member failed, so
    /// that the member can return with a higher one. Calling this again repeats the announcement for members that
    /// missed it, because anti-entropy covers only live members.
    pub(crate) fn force_leave(&mut self, cx: &mut Cx<'_, P>, id: NodeId) -> Result<(), CommandError> {
        if !self.accepts_commands() {
            return Err(CommandError::Leaving);
        }
        let goodbye = if let Some(index) = cx.table.find(id) {
            let row = cx.table.row(index);
            let claimed = PendingClaim { claim: Claim::Left, member: row.member, incarnation: row.incarnation };
            match row.status {
                Status::Alive | Status::Suspect => return Err(CommandError::NotDown),
                Status::Down => self.apply_claim(cx, index, claimed),
                Status::Left => self.queue_update(cx, index),
            }
            Intent::Records(SmallVec::from([index]))
        } else {
            self.force_former_to_leave(cx, id)?;
            Intent::FormerLeft(id)
        };
        // Also notify members directly, because gossip may miss some and anti-entropy will not repair that.
        for other in cx.table.sample(cx.rng, FORCED_LEAVE_FANOUT, |_| true) {
            self.intents.push(cx.stats, Target::member(cx.table, other), goodbye.clone());
        }
        Ok(())
    }

    /// Advances the leave state machine.
    #[cfg_attr(feature = "fast", inline)]
    pub(in crate::membership) fn advance_leave(&mut self, cx: &mut Cx<'_, P>) {
        if let Phase::HandingOver { until, next } = self.phase {
            if until <= cx.now {
                let config = &cx.config.membership;
                self.phase = Phase::Leaving {
                    until: cx.now + config.leave_timeout / 2,
                    asked: cx.now + config.probe_timeout,
                    goodbye: Some(GoodbyePing { ping_number: cx.rng.u32(), send_at: cx.now }),
                };
                self.republish(cx, |_| ());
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
                self.finish_leave(cx);
            } else if goodbye.is_some() {
                self.send_goodbye_if_due(cx);
            } else if asked <= cx.now && !self.intents.is_empty() {
                // The last packets are about to be sent. Check again shortly instead of busy-looping.
                self.phase = Phase::Leaving { until, asked: cx.now + cx.config.membership.gossip_interval, goodbye };
            }
        }
        if matches!(self.phase, Phase::Yielding { until } if until <= cx.now) {
            self.finish_leave(cx);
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

    fn finish_leave(&mut self, cx: &mut Cx<'_, P>) {
        self.phase = Phase::Left;
        self.intents.clear();
        self.gossip_at = None;
        cx.events.push(Event::Left);
    }
}
