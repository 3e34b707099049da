//! Runs the node whenever the swarm polls the behaviour, and passes its events and actions to the swarm.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Instant;

use futures_core::Stream as _;
use gossip_core::Lane;
use libp2p_swarm::ToSwarm;

use super::{Behaviour, IDLE};
use crate::event::{Action, Event};
use crate::packets::{fill, receive};
use crate::timer::RESOLUTION;

impl Behaviour {
    /// Returns the time until which the node's events are held back, so that the swarm reads its connections.
    pub(super) fn pause_events(&mut self, cx: &Context<'_>) -> Option<Instant> {
        let now = Instant::now();
        let until = self.pacer.handle_poll(now, !self.received.is_empty())?;
        // No-op wakers, such as that of `now_or_never`, have no data. Their callers would mistake a pause for the end.
        let is_draining = cx.waker().data().is_null();
        // Reading further ahead would overflow the queue, or slow all publishers down to the pace of this loop.
        if is_draining || self.events.is_far_behind() {
            return None;
        }
        if until <= now {
            // Waiting for the timer would let a steady stream of packets extend the pause, and not only a backlog.
            cx.waker().wake_by_ref();
        }
        Some(until)
    }

    pub(super) fn poll_action(&mut self, cx: &mut Context<'_>, paused_until: Option<Instant>) -> Poll<Action> {
        let mut turned = false;
        loop {
            let now = Instant::now();
            let held_until = self.new_listeners.hold_until(now);
            let for_links = || if held_until.is_none() { self.links.poll_action(now) } else { None };
            if let Some(action) = self.actions.pop_front().or_else(for_links) {
                return Poll::Ready(action);
            }
            if let Some(event) = self.contacts.events.pop_front() {
                return Poll::Ready(ToSwarm::GenerateEvent(event));
            }
            if paused_until.is_none()
                && let Poll::Ready(Some(event)) = Pin::new(&mut self.events).poll_next(cx)
            {
                self.share_addresses(&event);
                return Poll::Ready(ToSwarm::GenerateEvent(Event::Node(event)));
            }

            let deadlines = held_until.or(self.links.poll_timeout()).into_iter().chain(paused_until);
            let deadline = deadlines.fold(self.next_turn, Instant::min);
            self.needs_turn |= self.driver.as_mut().is_some_and(|driver| driver.poll_wake(cx).is_ready());
            self.needs_turn |= !self.links.unreached.is_empty();
            self.needs_turn |= now >= self.next_turn;
            if !self.needs_turn && self.received.is_empty() && self.unreached.is_empty() {
                if self.timer.poll_until(cx, now, deadline).is_pending() {
                    return Poll::Pending;
                }
                self.needs_turn = true;
            }
            if turned {
                // Let the connections take the queued packets, and other tasks run, before the next turn.
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            self.turn();
            turned = true;
        }
    }

    /// Passes on received packets, runs due timers and takes packets to send.
    fn turn(&mut self) {
        if self.weights.are_stale {
            self.weights.update(&self.handle, self.links.preferred(Instant::now()));
        }
        let Self { driver, received, unreached, links, settings, buffer, .. } = self;
        unreached.extend(links.unreached.drain(..).map(|peer| (peer, Lane::Datagram)));
        let Some(driver) = driver else {
            received.clear();
            unreached.clear();
            self.needs_turn = false;
            self.next_turn = Instant::now() + IDLE;
            return;
        };

        let mut lookups = Vec::new();
        let (more, deadline) = driver.turn(|turn| {
            received.drain(..).for_each(|received| receive(turn, received, settings));
            for (peer, lane) in unreached.drain(..) {
                match lane {
                    Lane::Datagram => turn.handle_unreachable(&peer),
                    Lane::Stream => turn.handle_no_stream(&peer),
                }
            }
            turn.handle_timeout();
            lookups.extend(std::iter::from_fn(|| turn.poll_lookup()));
            let mut more = false;
            for lane in [Lane::Datagram, Lane::Stream] {
                more |= fill(turn, lane, links, buffer);
            }
            (more, turn.deadline())
        });
        for contact in lookups {
            self.contacts.resolve(&mut self.links, contact);
        }
        self.needs_turn = more;
        // Dropping the driver ends all streams. The connections still send the queued packets.
        self.driver.take_if(|driver| !more && driver.has_left());
        let now = Instant::now();
        self.next_turn = deadline.unwrap_or(now + IDLE).max(now + RESOLUTION);
    }
}
