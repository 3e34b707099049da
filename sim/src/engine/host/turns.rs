//! A driver that runs at fixed intervals, like the loop of a game. Packets and timers wait for its next turn.

use gossip_core::Layer;

use super::Host;
use crate::engine::stage::Stage;

impl<L: Layer<u64>> Host<L> {
    /// Whether the driver handles packets, timers and commands as they come.
    pub(in crate::engine) fn is_prompt(&self) -> bool {
        !self.halted && !self.takes_turns
    }

    /// Reads the packets that have waited, and then handles the timers. [`Host::flush`] ends the turn.
    pub(in crate::engine) fn begin_turn(&mut self, stage: &mut Stage) {
        let now = self.clock.now(stage.now);
        let Some(process) = self.process.as_mut().filter(|_| !self.halted) else { return };
        while let Some(mut packet) = self.inbox.pop(stage.now) {
            // The node itself counts invalid packets.
            let _ = process.node.handle_packet(now, packet.lane, &packet.from, &mut packet.bytes);
            stage.recycle(packet.bytes);
        }
        self.wakeups += u64::from(process.deadline().is_some_and(|deadline| deadline <= now));
        process.node.handle_timeout(now);
    }
}
