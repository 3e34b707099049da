//! Direct message workload. Checks that each message arrives unchanged and at most once, that its sender receives an
//! outcome, and that delivery fails only during a fault.

use std::collections::BTreeMap;

use gossip_core::direct::DirectId;
use gossip_core::reserved::port::MESSAGES;
use gossip_core::{Event, Instant};
use gossip_member::Output;

use super::{Check, Cx, Reached, Workload, serial_of};
use crate::scenario::spec::Work;

#[derive(Default)]
pub(super) struct DirectMessages {
    /// By the number of the value.
    messages: BTreeMap<u64, Message>,
    /// The numbers of the messages without an outcome, by sender, life and id.
    open: BTreeMap<(usize, usize, DirectId), u64>,
}

struct Message {
    to: usize,
    at: Instant,
    has_arrived: bool,
}

impl Workload for DirectMessages {
    fn opened(&mut self, cx: &mut Cx<'_>, node: usize) -> Check {
        cx.with(node, |_, core, _| core.set_inbox_room(MESSAGES, usize::MAX));
        Ok(())
    }

    fn act(&mut self, cx: &mut Cx<'_>, node: usize, work: &Work) -> bool {
        let others: Vec<usize> = cx.live().into_iter().filter(|other| *other != node).collect();
        if others.is_empty() {
            return true;
        }
        let to = others[cx.facts.random.below(others.len())];
        let receiver = cx.facts.ids[to];
        let (serial, data) = cx.value(work.bytes);
        let Some(Ok(id)) = cx.with(node, |_, core, now| core.send_to(now, receiver, MESSAGES, &data)) else {
            return false;
        };
        self.messages.insert(serial, Message { to, at: cx.stage.now, has_arrived: false });
        self.open.insert((node, cx.life(node), id), serial);
        true
    }

    fn hear(&mut self, cx: &mut Cx<'_>, node: usize, output: &Output<u64>) -> Check {
        match output {
            Output::Event(Event::Direct(direct)) if direct.port == MESSAGES => {
                let known = serial_of(&direct.data).and_then(|serial| self.messages.get_mut(&serial));
                let Some(message) = known.filter(|message| message.to == node && !message.has_arrived) else {
                    return Err(format!(
                        "messages: n{node} received a direct message twice, or one that nobody sent to it"
                    ));
                };
                message.has_arrived = true;
            }
            Output::Event(Event::Sent { id, result }) => {
                let Some(serial) = self.open.remove(&(node, cx.life(node), *id)) else { return Ok(()) };
                let Message { to, at, has_arrived } = self.messages[&serial];
                cx.facts.count_if(result.is_err(), Reached::Undelivered);
                if result.is_ok() && !has_arrived {
                    return Err(format!(
                        "messages: n{node} got an acknowledgement for a message that n{to} does not have"
                    ));
                }
                if result.is_err() && cx.is_steady(at) {
                    return Err(format!("messages: n{node} got {result:?} for n{to} without a fault"));
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn pending(&mut self, cx: &mut Cx<'_>) -> Option<String> {
        let (node, ..) = self.open.keys().find(|(node, life, _)| cx.runs(*node, *life))?;
        Some(format!("n{node} has not received the outcome of a direct message"))
    }
}
