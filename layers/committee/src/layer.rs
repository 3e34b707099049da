//! The committee's [`Layer`] implementation, which handles the node's events and timers.

use gossip_core::{Event, Instant, Layer, Node, Peer};

use crate::committee::{Committee, PORT};
use crate::discovery::notice::KEY;
use crate::machine::Machine;
use crate::wire::bytes::Reader;
use crate::wire::note::Note;

impl<P: Peer, M: Machine> Layer<P> for Committee<M> {
    fn port(&self) -> u8 {
        PORT
    }

    fn handle_event(&mut self, node: &mut Node<P>, now: Instant, event: &Event<P>) -> bool {
        self.start_clock(now);
        match event {
            Event::Direct(direct) if direct.port == PORT => {
                self.record_link_result(node, now, direct.from.id, Ok(()));
                self.review_history(node);
                let mut reader = Reader::new(&direct.data);
                match (reader.fixed(), direct.from.id) {
                    (Some(committee), from) if Some(committee) == self.id() => self.receive(now, from, reader),
                    (Some(0), from) => match Note::read(&mut reader) {
                        Some(Note::Rival(other)) => self.handle_rival_note(now, from, other),
                        Some(note) => self.handle_note(node, now, from, note),
                        None => {}
                    },
                    (Some(other), from) => self.handle_rival_datagram(now, from, other, reader),
                    (None, _) => {}
                }
                self.make_progress(node, now);
                true
            }
            Event::Sent { id, result } if self.in_flight.contains(*id) => {
                self.on_send_result(*id, result.is_ok());
                self.run_feeds(node, now);
                self.record_link_result(node, now, id.to, *result);
                if result.is_ok() {
                    self.record_rival_ack(id.to);
                    self.count_witness(node, now, id.to);
                }
                self.update_mode(node, now);
                true
            }
            // A member that does not follow the committee sends it nothing, so it must probe to learn which seats are
            // reachable.
            Event::Partition { .. } if self.id().is_some() => {
                self.links.probe_now(now);
                false
            }
            Event::Lagged(_) => {
                // The dropped events may have included delivery results.
                self.in_flight = Default::default();
                self.refresh_discovery(node, now);
                self.make_progress(node, now);
                false
            }
            Event::Kv(event) if &*event.key == KEY => {
                self.refresh_discovery(node, now);
                self.make_progress(node, now);
                false
            }
            Event::Members(_) => {
                self.make_progress(node, now);
                false
            }
            _ => false,
        }
    }

    fn handle_timeout(&mut self, node: &mut Node<P>, now: Instant) {
        self.start_clock(now);
        self.poll_during_stall(now);
        self.handle_round_timeout(now);
        self.handle_command_timeouts(node, now);
        self.handle_heartbeat(now);
        self.flush_if_due(now);
        if self.links.poll_timeout().is_some_and(|at| at <= now) {
            self.probe(node, now);
        }
        if self.discovery.is_founding_due(now) {
            self.advance_founding(node, now);
        }
        self.make_progress(node, now);
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let deadlines = [
            self.heartbeat.poll_timeout(),
            self.voter_timeout(),
            self.receiver.poll_timeout(),
            self.source.poll_timeout(),
            self.requests.poll_timeout(),
            self.reads.poll_timeout(),
            self.discovery.poll_timeout(),
            self.links.poll_timeout(),
            self.log.poll_timeout(),
            self.stall_timeout(),
            self.census.poll_timeout(),
        ];
        deadlines.into_iter().flatten().min()
    }

    fn has_news(&self) -> bool {
        !self.news.is_empty() || self.journal.has_write()
    }
}

impl<M: Machine> Committee<M> {
    /// Runs after each input: advances consensus and reads, and releases the output that no longer waits for the disk.
    #[inline(never)]
    pub(crate) fn make_progress<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) {
        self.yield_to_restored(now);
        self.review_majority(node, now);
        self.review_rivals(node, now);
        self.review_halt_reports(now);
        self.review_history(node);
        self.review_census(node, now);
        self.update_mode(node, now);
        self.find_down_seats(node, now);
        self.advance_consensus(now);
        if self.advance_reads(now) {
            self.advance_consensus(now);
        }
        self.update_waiting_since(now);
        self.review_source(node, now);
        self.publish();
        self.schedule_flush(now);
        self.release_held_output(node, now);
        self.start_write_timer(now);
    }
}
