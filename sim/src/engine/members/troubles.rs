//! A log of faults by member and time, which checkers use to decide whether a fault explains a loss.

use std::fmt;
use std::time::Duration;

use gossip_core::Instant;

/// Time for which the cluster may still be wrong about its members after a fault.
pub(in crate::engine) const AFTERMATH: Duration = Duration::from_secs(15);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) enum Harm {
    Killed,
    /// The member cannot receive, cannot send, or is in a partition without a majority.
    CutOff,
    BadLink,
    Stalled,
    BadDisk,
    /// The writes of this time are gone: the disk was wiped or replaced by an old copy, or the member has none.
    LostWrites,
    /// An orderly stop has reported tasks that it could not hand over.
    OwedTasks,
}

/// A fault of one member.
#[derive(Clone, Copy, Debug)]
pub(in crate::engine) struct Trouble {
    pub(in crate::engine) node: usize,
    pub(in crate::engine) harm: Harm,
    pub(in crate::engine) from: Instant,
    pub(in crate::engine) until: Instant,
}

impl Trouble {
    /// Whether a running member may be declared down for it.
    pub(in crate::engine) fn is_outage(&self) -> bool {
        matches!(self.harm, Harm::CutOff | Harm::BadLink | Harm::Stalled)
    }
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let harm = match self.harm {
            Harm::Killed => "is killed",
            Harm::CutOff => "is cut off",
            Harm::BadLink => "has a bad link",
            Harm::Stalled => "pauses or lags",
            Harm::BadDisk => "has a full or slow disk",
            Harm::LostWrites => "loses its writes",
            Harm::OwedTasks => "stops with tasks that it has not handed over",
        };
        write!(f, "n{} {harm} at {:.3?}", self.node, self.from.since(Instant::ZERO))?;
        if self.until > self.from {
            write!(f, " for {:.3?}", self.until.since(self.from))?;
        }
        Ok(())
    }
}

#[derive(Debug, Default)]
pub(in crate::engine) struct Troubles(Vec<Trouble>);

impl Troubles {
    pub(in crate::engine) fn add(&mut self, node: usize, harm: Harm, from: Instant, lasts: Duration) {
        self.0.push(Trouble { node, harm, from, until: from + lasts });
    }

    pub(in crate::engine) fn iter(&self) -> impl Iterator<Item = &Trouble> {
        self.0.iter()
    }

    /// The faults of a member that had an effect between these times.
    pub(in crate::engine) fn of(&self, node: usize, from: Instant, until: Instant) -> impl Iterator<Item = &Trouble> {
        self.iter().filter(move |trouble| {
            let aftermath = if trouble.is_outage() { AFTERMATH } else { Duration::ZERO };
            trouble.node == node && trouble.from <= until && from <= trouble.until + aftermath
        })
    }

    pub(in crate::engine) fn is_well(&self, node: usize, from: Instant, until: Instant) -> bool {
        self.of(node, from, until).next().is_none()
    }

    pub(in crate::engine) fn is_cut_off(&self, node: usize, now: Instant) -> bool {
        self.of(node, now, now).any(|trouble| trouble.harm == Harm::CutOff && now < trouble.until)
    }
}
