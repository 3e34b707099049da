//! The sans-IO state machine of a Maelstrom node, which turns input lines into output lines.

use std::time::Duration;

use gossip_core::Instant;

use super::member::Member;
use super::message::{Message, Request};
use super::refusal::Refusal;
use super::workload;
use crate::args::{MaelstromArgs, Workload};
use crate::exit::Failure;

/// How long the broadcast workload delays its response to `init`, which Maelstrom awaits for ten seconds. This lets the
/// broadcast tree converge, before which each message is sent many times.
pub(super) const SETTLING: Duration = Duration::from_secs(8);

pub(super) struct Session {
    workload: Workload,
    hold: Duration,
    seed: [u8; 32],
    /// The member, or `None` before the `init` message.
    member: Option<Member>,
    /// The delayed response to `init`, and when to send it.
    begun: Option<(Instant, Message)>,
}

impl Session {
    pub(super) fn new(args: &MaelstromArgs, seed: [u8; 32]) -> Self {
        Self { workload: args.workload, hold: args.hold, seed, member: None, begun: None }
    }

    /// Handles lines and timers, and returns the lines to write. `unix_ms` is the wall clock.
    pub(super) fn turn(&mut self, now: Instant, unix_ms: u64, lines: &[String]) -> Result<String, Failure> {
        let mut out = Vec::new();
        if let Some(member) = &mut self.member {
            member.advance(now, unix_ms);
        }
        for line in lines {
            self.handle(now, &Message::read(line)?, &mut out)?;
        }
        out.extend(self.begun.take_if(|(due, _)| *due <= now).map(|(_, answer)| answer));
        if let Some(member) = &mut self.member {
            member.turn(&mut out);
        }
        Ok(out.iter().map(|message| format!("{message}\n")).collect())
    }

    /// Time of the next turn, if no line comes before.
    pub(super) fn due(&self) -> Option<Instant> {
        let begun = self.begun.as_ref().map(|(due, _)| *due);
        begun.into_iter().chain(self.member.as_ref().and_then(Member::due)).min()
    }

    /// Handles a message: a packet of another node, or a request, which is answered.
    fn handle(&mut self, now: Instant, message: &Message, out: &mut Vec<Message>) -> Result<(), Failure> {
        if let Some(packet) = message.packet() {
            // A packet that comes before `init` is lost, as packets may be in any network.
            if let Some(member) = &mut self.member {
                member.receive(&message.src, packet);
            }
            return Ok(());
        }
        let request = Request::new(message);
        let answer = match (request.kind(), &mut self.member) {
            ("init", None) => {
                self.member = Some(Member::new(&message.body, self.hold, self.seed, now)?);
                let settling = if self.workload == Workload::Broadcast { SETTLING } else { Duration::ZERO };
                self.begun = request.answer(Ok(serde_json::Map::new())).map(|answer| (now + settling, answer));
                return Ok(());
            }
            ("init", Some(_)) => Err(Refusal::malformed("the node is already initialised")),
            (_, None) => Err(Refusal::unavailable("the node has not received `init` yet")),
            (_, Some(member)) => workload::answer(member, self.workload, &request),
        };
        out.extend(request.answer(answer));
        Ok(())
    }
}
