//! Whether the committee can decide, as far as a member knows.

use gossip_core::{Instant, Node, Peer};

use crate::committee::{Committee, News};
use crate::machine::Machine;

/// Whether the committee can decide, as far as a member knows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Mode {
    /// There is no committee.
    #[default]
    None,
    /// Enough seats seem to be alive for a decision.
    Normal,
    /// Too few seats seem to be alive, as on the smaller side of a split network. Nothing can be decided.
    ReadOnly,
}

impl<M: Machine> Committee<M> {
    /// Whether enough seats seem to be alive for a decision. Seats that the cluster holds down still count as seats.
    pub fn mode<P: Peer>(&self, node: &Node<P>) -> Mode {
        let seats = self.seats();
        let is_live = |id| node.members().get(id).is_some_and(|member| member.status.is_live());
        let live = seats.iter().filter(|id| is_live(**id)).count();
        match seats.len() {
            0 => Mode::None,
            all if live >= self.faults().quorum(all) => Mode::Normal,
            _ => Mode::ReadOnly,
        }
    }

    /// Reports a change of the mode. A member that has just started knows few others, so it waits for a majority first.
    pub(crate) fn note_mode<P: Peer>(&mut self, node: &Node<P>, now: Instant) {
        let mode = self.mode(node);
        self.revision += u64::from(self.read_only_since.is_some() != (mode == Mode::ReadOnly));
        self.read_only_since = (mode == Mode::ReadOnly).then(|| self.read_only_since.unwrap_or(now));
        let is_first = self.reported == Mode::None;
        if mode != self.reported && !(is_first && mode == Mode::ReadOnly) {
            self.reported = mode;
            if !is_first {
                self.news.push_back(News::Mode(mode));
            }
        }
    }
}
