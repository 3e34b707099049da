//! Delays the event of a new member until its name and tags are known, which arrive a little later than the member.

use std::time::Duration;

use gossip_core::{Instant, MemberChange, MemberEvent};

/// Maximum time to wait for a member's name and tags. A bare node has none.
const METADATA_TIMEOUT: Duration = Duration::from_secs(2);

/// New members that were not reported yet.
#[derive(Debug)]
pub(crate) struct Arrivals<P>(Vec<(Instant, MemberEvent<P>)>);

impl<P> Arrivals<P> {
    pub(crate) fn new() -> Self {
        Self(Vec::new())
    }

    /// Takes a change of a member and returns the events to report now. `named`: the member's name is known.
    pub(crate) fn take(&mut self, now: Instant, event: MemberEvent<P>, named: bool) -> Vec<MemberEvent<P>> {
        let waiting = self.0.iter().position(|(_, waiting)| waiting.id == event.id);
        match (waiting, event.change) {
            (None, MemberChange::Up | MemberChange::Flapping) if !named => {
                self.0.push((now + METADATA_TIMEOUT, event));
                Vec::new()
            }
            (None, _) => vec![event],
            // Report one event for the new member, with its latest state.
            (Some(at), MemberChange::Up | MemberChange::Flapping | MemberChange::Updated) => {
                let change = self.0[at].1.change;
                let event = MemberEvent { change, ..event };
                if named {
                    self.0.remove(at);
                    return vec![event];
                }
                self.0[at].1 = event;
                Vec::new()
            }
            (Some(at), _) => vec![self.0.remove(at).1, event],
        }
    }

    /// The time at which the next member has waited long enough.
    pub(crate) fn due(&self) -> Option<Instant> {
        self.0.iter().map(|(due, _)| *due).min()
    }

    /// Removes and returns the members that have waited long enough.
    pub(crate) fn take_due(&mut self, now: Instant) -> Vec<MemberEvent<P>> {
        self.0.extract_if(.., |(due, _)| *due <= now).map(|(_, event)| event).collect()
    }
}

#[cfg(test)]
mod tests {
    use gossip_core::NodeId;

    use super::*;

    const NOW: Instant = Instant::ZERO;

    fn event(change: MemberChange, incarnation: u64) -> MemberEvent<u64> {
        let addr = 1;
        MemberEvent { id: NodeId::from_name("a"), generation: 1, incarnation, addr, change }
    }

    #[test]
    fn a_member_is_told_of_once_when_its_name_is_here() {
        let mut arrivals = Arrivals::new();
        assert_eq!(arrivals.take(NOW, event(MemberChange::Up, 1), false), []);
        assert_eq!(arrivals.take(NOW, event(MemberChange::Updated, 2), false), []);
        assert_eq!(arrivals.take(NOW, event(MemberChange::Updated, 3), true), [event(MemberChange::Up, 3)]);
        assert_eq!(arrivals.take(NOW, event(MemberChange::Updated, 4), true), [event(MemberChange::Updated, 4)]);
        assert_eq!(arrivals.due(), None);
    }

    #[test]
    fn a_member_without_a_name_is_told_of_after_a_while_or_with_its_end() {
        let mut arrivals = Arrivals::new();
        arrivals.take(NOW, event(MemberChange::Up, 1), false);
        assert_eq!(arrivals.take_due(NOW), []);
        assert_eq!(arrivals.take_due(NOW + METADATA_TIMEOUT), [event(MemberChange::Up, 1)]);
        arrivals.take(NOW, event(MemberChange::Up, 2), false);
        let both = [event(MemberChange::Up, 2), event(MemberChange::Down, 2)];
        assert_eq!(arrivals.take(NOW, event(MemberChange::Down, 2), false), both);
    }
}
