//! Health problems that are only visible as events, such as lost messages. Most are reported until the events have
//! stopped for a while.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_core::{Event, Instant, Node, Peer};

use super::partition::Partition;
use super::{Kind, Problem, count};
use crate::disk::WriteFailure;

/// Time for which a loss of messages or events is reported.
const LOSS_REPORT_TTL: Duration = Duration::from_secs(300);
/// Time for which a keyring mismatch is reported. The node repeats its event every minute.
#[cfg(feature = "identities")]
const FOREIGN_KEY_REPORT_TTL: Duration = Duration::from_secs(90);

/// A series of events of one kind: when it began, when its report expires, and a detail to show.
#[derive(Debug)]
struct RecentEvents<T> {
    since: Instant,
    until: Instant,
    detail: T,
}

impl<T> RecentEvents<T> {
    fn current(events: Option<&Self>, now: Instant) -> Option<&Self> {
        events.filter(|events| events.until > now)
    }
}

#[derive(Debug)]
pub(crate) struct EventProblems<P> {
    /// The number of gaps in the messages.
    gaps: Option<RecentEvents<usize>>,
    /// The number of events that the host application's handlers have missed.
    dropped_events: Option<RecentEvents<u64>>,
    /// The address of a member that encrypts with an unknown key.
    foreign_key: Option<RecentEvents<P>>,
    partition: Option<Partition>,
    /// When a reload first failed since the last successful one.
    pub(crate) reload_refused_at: Option<Instant>,
    /// Why the cluster key could not be saved.
    pub(crate) unsaved_key: Option<WriteFailure>,
    /// The reasons why packets cannot reach contacts, by the contact's name.
    pub(crate) obstacles: BTreeMap<String, String>,
}

impl<P> Default for EventProblems<P> {
    fn default() -> Self {
        Self {
            gaps: None,
            dropped_events: None,
            foreign_key: None,
            partition: None,
            reload_refused_at: None,
            unsaved_key: None,
            obstacles: BTreeMap::new(),
        }
    }
}

impl<P: Peer> EventProblems<P> {
    pub(crate) fn handle_event(&mut self, node: &Node<P>, now: Instant, event: &Event<P>) {
        match event {
            Event::Gap { .. } => {
                let (since, gaps) =
                    RecentEvents::current(self.gaps.as_ref(), now).map_or((now, 0), |it| (it.since, it.detail));
                self.gaps = Some(RecentEvents { since, until: now + LOSS_REPORT_TTL, detail: gaps.saturating_add(1) });
            }
            Event::Partition { reachable, roster } => {
                self.partition = Some(Partition::new(node, now, self.partition.as_ref(), *reachable, *roster));
            }
            Event::Healed { .. } => self.partition = None,
            // With an admin, members that return after a key change fetch the new key by themselves.
            #[cfg(feature = "access")]
            Event::ForeignKey { .. } if node.access_status().is_some() => {}
            // Anyone can send such a packet, so only members' addresses count.
            #[cfg(feature = "identities")]
            Event::ForeignKey { peer, .. } if node.members().iter().any(|member| member.addr == peer) => {
                let since = RecentEvents::current(self.foreign_key.as_ref(), now).map_or(now, |it| it.since);
                self.foreign_key =
                    Some(RecentEvents { since, until: now + FOREIGN_KEY_REPORT_TTL, detail: peer.clone() });
            }
            _ => {}
        }
    }

    pub(crate) fn handle_dropped_events(&mut self, now: Instant, count: u64) {
        let (since, earlier) =
            RecentEvents::current(self.dropped_events.as_ref(), now).map_or((now, 0), |it| (it.since, it.detail));
        let detail = earlier.saturating_add(count);
        self.dropped_events = Some(RecentEvents { since, until: now + LOSS_REPORT_TTL, detail });
    }

    pub(crate) fn problems(&self, node: &Node<P>, now: Instant) -> impl Iterator<Item = Problem> {
        let gaps = RecentEvents::current(self.gaps.as_ref(), now).map(|gaps| {
            Problem::warning(
                Kind::MessagesLost,
                Some(gaps.since),
                format!(
                    "published messages were lost: this agent missed them, and has reported {} to its subscribers",
                    count(gaps.detail, "gap", "gaps")
                ),
                "`gossip reachability` tests the links; a larger broadcast.history keeps messages for longer",
            )
        });
        let dropped_events = RecentEvents::current(self.dropped_events.as_ref(), now).map(|dropped| {
            let message = format!("the event handlers are too slow, and have missed events: {}", dropped.detail);
            let next = "make the handlers faster, or raise agent.on_event_at_once; a handler of `lagged` can read the \
                        current keys and members again";
            Problem::warning(Kind::EventsDropped, Some(dropped.since), message, next).with_extent(dropped.detail)
        });
        let foreign_key = RecentEvents::current(self.foreign_key.as_ref(), now).map(|foreign| {
            Problem::warning(
                Kind::Keyring,
                Some(foreign.since),
                format!("the member at {:?} encrypts with a key that is not in this keyring", foreign.detail),
                "give all members the same keyring, or stop that agent if you have removed it; `gossip keyring` shows the keys in use; \
                 if the cluster now has an admin, give this agent an invite from `gossip invite --admin FILE`",
            )
        });
        let partition = self.partition.as_ref().and_then(|partition| partition.problem(node));
        let reload = self.reload_refused_at.map(super::refused_reload);
        #[cfg(feature = "identities")]
        let key_rotation = super::key_rotation(node);
        #[cfg(not(feature = "identities"))]
        let key_rotation = None;
        let unsaved_key = self.unsaved_key.as_ref().map(super::unsaved_key);
        [partition, gaps, dropped_events, foreign_key, reload, key_rotation, unsaved_key].into_iter().flatten()
    }
}
