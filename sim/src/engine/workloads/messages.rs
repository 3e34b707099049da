//! Broadcast workload. Checks that each member receives every accepted message once or is notified of a gap, and that
//! only faults cause gaps.
//!
//! This also holds if the sender shuts down gracefully, unless it reports an incomplete handoff.

use std::collections::{BTreeMap, BTreeSet};

use gossip_core::broadcast::{MessageId, SendOptions};
use gossip_core::{Event, Instant, Status};
use gossip_member::Output;

use super::{Check, Cx, Reached, Workload, serial_of};
use crate::scenario::spec::Work;

const TOPIC: &[u8] = b"t";

#[derive(Default)]
pub(super) struct Messages {
    sent: BTreeMap<MessageId, Sent>,
    /// Bytes of all accepted messages.
    bytes: usize,
    /// By member and life, after an orderly stop: whether it has reported messages.
    stops: BTreeMap<(usize, usize), bool>,
    /// The members, with their lives, whose stop had to hand off all messages.
    lossless_stops: BTreeSet<(usize, usize)>,
    /// By receiver and sender, each with its life: the number of the last ordered message that was delivered.
    last_ordered: BTreeMap<[(usize, usize); 2], u64>,
    /// By member: its last start.
    starts: BTreeMap<usize, Instant>,
}

struct Sent {
    serial: u64,
    at: Instant,
    is_ordered: bool,
    /// The bytes of the messages before it.
    offset: usize,
    /// Members with their lives: the sender, those that wait for the message, and those that have it.
    sender: (usize, usize),
    due: BTreeSet<(usize, usize)>,
    delivered: BTreeSet<(usize, usize)>,
    /// The members that the sender did not know yet. It may evict the payload before they request it.
    strangers: Vec<usize>,
}

impl Workload for Messages {
    fn opened(&mut self, cx: &mut Cx<'_>, node: usize) -> Check {
        self.starts.insert(node, cx.stage.now);
        Ok(())
    }

    fn act(&mut self, cx: &mut Cx<'_>, node: usize, work: &Work) -> bool {
        let (serial, payload) = cx.value(work.bytes);
        let options = if work.ordered { SendOptions::new().ordered() } else { SendOptions::new() };
        let sent = cx.with(node, |_, core, now| core.broadcasts_mut(now).send_with(options, TOPIC, &payload));
        let Some(Ok(id)) = sent else { return false };
        let mut due = cx.live();
        due.retain(|other| *other != node && cx.status(*other, node).is_some_and(Status::is_live));
        let (sender, due) = ((node, cx.life(node)), due.into_iter().map(|other| (other, cx.life(other))).collect());
        let (at, offset) = (cx.stage.now, self.bytes);
        let mut strangers = cx.live();
        strangers.retain(|other| !cx.status(node, *other).is_some_and(Status::is_live));
        let is_ordered = work.ordered;
        let delivered = BTreeSet::new();
        self.sent.insert(id, Sent { serial, at, is_ordered, offset, sender, due, delivered, strangers });
        self.bytes += payload.len();
        true
    }

    fn hear(&mut self, cx: &mut Cx<'_>, node: usize, output: &Output<u64>) -> Check {
        let me = (node, cx.life(node));
        match output {
            Output::Event(Event::Broadcast(message)) if message.topic() == TOPIC => {
                let id = message.id;
                let sent = self.sent.get_mut(&id).filter(|sent| Some(sent.serial) == serial_of(message.payload()));
                let sent =
                    sent.ok_or_else(|| format!("messages: n{node} delivers {id:?} in a form that nobody sent"))?;
                sent.due.remove(&me);
                if !sent.delivered.insert(me) {
                    return Err(format!("messages: n{node} delivers {id:?} twice"));
                }
                if sent.is_ordered && self.last_ordered.insert([me, sent.sender], id.sequence) > Some(id.sequence) {
                    return Err(format!("messages: n{node} delivers the ordered {id:?} after a later one"));
                }
            }
            Output::Event(Event::Gap { origin, first, last }) => {
                let id = |sequence: &u64| MessageId {
                    origin: origin.id,
                    generation: origin.generation,
                    sequence: *sequence,
                };
                let lacks_room = self.bytes > cx.spec.config.broadcast.bulk_bytes / 2;
                for (id, sent) in self.sent.range_mut(id(first)..=id(last.max(first))) {
                    let is_reported = self.stops.get(&sent.sender) == Some(&true);
                    let is_stranger = lacks_room && sent.strangers.contains(&node);
                    if sent.due.remove(&me) && !is_reported && !is_stranger && cx.is_quiet(sent.at, true) {
                        let age = sent.at.since(self.starts[&node]);
                        return Err(format!(
                            "messages: n{node} has lost {id:?} without a fault, sent {age:?} after its start"
                        ));
                    }
                }
            }
            // The application has dropped events, and knows it.
            Output::Event(Event::Lagged(_)) => self.sent.values_mut().for_each(|sent| _ = sent.due.remove(&me)),
            _ => {}
        }
        Ok(())
    }

    fn stopping(&mut self, cx: &mut Cx<'_>, node: usize) {
        let me = (node, cx.life(node));
        for sent in self.sent.values_mut() {
            sent.due.remove(&me);
            cx.facts.count_if(sent.sender == me && !sent.due.is_empty(), Reached::MessageAtStop);
        }
    }

    fn stopped(&mut self, cx: &mut Cx<'_>, node: usize) {
        let me = (node, cx.life(node));
        let presence = cx.facts.presence[node];
        self.stops.insert(me, presence.reported.messages);
        self.lossless_stops.extend(presence.must_hand_off.then_some(me));
    }

    fn pending(&mut self, cx: &mut Cx<'_>) -> Option<String> {
        let config = &cx.spec.config.broadcast;
        self.sent.iter().find_map(|(id, sent)| {
            let (sender, life) = sent.sender;
            if sent.delivered.is_empty() && self.lossless_stops.contains(&sent.sender) {
                return Some(format!("nobody has message {} from n{sender}, sent at {:?}", id.sequence, sent.at));
            }

            let (node, _) = sent.due.iter().find(|(node, life)| cx.runs(*node, *life))?;
            // A member that was cut off never hears of messages that have left every history meanwhile.
            let is_kept = sent.at + config.history > Instant::ZERO + cx.spec.calm()
                && self.bytes - sent.offset < config.history_bytes / 2;
            let is_quiet = cx.is_quiet(sent.at, true);
            let is_promised = match self.stops.get(&sent.sender) {
                Some(is_reported) => !is_reported && is_quiet,
                None => cx.runs(sender, life) && (is_kept || is_quiet),
            };
            is_promised
                .then(|| format!("n{node} is missing message {} from n{sender}, sent at {:?}", id.sequence, sent.at))
        })
    }
}
