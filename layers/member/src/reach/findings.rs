//! Combines the members' reports from a reachability test, to find broken or one-way links and unreachable members.

use std::collections::{BTreeMap, BTreeSet};

use gossip_core::NodeId;

use super::message::{Link, Tcp};

/// The links of one member, as it reports them.
pub(super) type Report = BTreeMap<NodeId, Link>;

/// The results of a round. All lists are sorted by id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Findings {
    /// Number of members asked: all live members, including the initiator.
    pub asked: usize,
    /// Number of members that reported.
    pub answered: usize,
    /// Number of links known to work, counting each direction separately.
    pub working: usize,
    /// Broken links. A pair of members with no connectivity in either direction is listed once.
    pub broken: Vec<Broken>,
    /// Live members that no member hears from.
    pub unheard: Vec<NodeId>,
    /// Live members that did not report, although others hear from them.
    pub silent: Vec<NodeId>,
    /// Members that the initiator considers down, and that did not report.
    pub down: Vec<NodeId>,
    /// Pairs of members: the first one considers the second one down, although that one reported.
    pub contested: Vec<(NodeId, NodeId)>,
    /// Members that reach each other through a relay. Unless one is behind NAT, their direct link is also in `broken`.
    pub relayed: Vec<Relayed>,
    /// Number of new TCP connections that worked. Each member of a pair opens one.
    pub tcp_working: usize,
    /// Members that cannot open a TCP connection to another. A pair that fails in both directions is listed once.
    pub tcp_broken: Vec<Broken>,
    /// Reachable members to which no TCP connection was tested.
    pub tcp_untested: Vec<(NodeId, Untested)>,
}

/// The reason why no TCP connection to a member was tested.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Untested {
    /// The member is configured without TCP.
    Disabled,
    /// The member is not reachable at its advertised address, so it only opens connections.
    BehindNat,
    /// The member does not support the test: it runs 0.1.8 or earlier, or uses another transport.
    Unsupported,
    /// The member did not report, for example because it is a plain node.
    NoReport,
    /// The member accepts test connections, but no other member has completed a test.
    NoTester,
}

/// A member that reaches another one through a third.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Relayed {
    /// The sender.
    pub from: NodeId,
    /// The receiver.
    pub to: NodeId,
    /// The relay.
    pub via: NodeId,
}

/// A link that does not deliver packets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Broken {
    /// The sender.
    pub from: NodeId,
    /// The receiver.
    pub to: NodeId,
    /// Whether the reverse direction works, or `None` if unknown.
    pub back: Option<bool>,
}

impl Broken {
    /// Returns the broken link between two members, if either direction is known to fail.
    fn between(a: NodeId, b: NodeId, there: Option<bool>, back: Option<bool>) -> Option<Self> {
        match (there, back) {
            (Some(false), _) => Some(Self { from: a, to: b, back }),
            (_, Some(false)) => Some(Self { from: b, to: a, back: there }),
            _ => None,
        }
    }
}

impl Findings {
    /// Combines the reports. `live` and `down` are the initiator's view of the membership.
    pub(super) fn new(live: &BTreeSet<NodeId>, down: Vec<NodeId>, reports: &BTreeMap<NodeId, Report>) -> Self {
        let answered = |id: &NodeId| reports.contains_key(id);
        let mut findings = Self { asked: live.len(), answered: reports.len(), ..Self::default() };
        findings.down = down.into_iter().filter(|id| !answered(id)).collect();
        let mut heard: BTreeSet<NodeId> = BTreeSet::new();
        for (a, b) in pairs(reports) {
            let (there, back) = (delivers(reports, a, b), delivers(reports, b, a));
            findings.working += [there, back].iter().filter(|delivers| **delivers == Some(true)).count();
            heard.extend(
                [(there, a), (back, b)].iter().filter(|(delivers, _)| *delivers == Some(true)).map(|(_, id)| *id),
            );
            findings.broken.extend(Broken::between(a, b, there, back));
        }
        for id in live.iter().filter(|id| !answered(id)) {
            let list = if heard.contains(id) { &mut findings.silent } else { &mut findings.unheard };
            list.push(*id);
        }
        for (by, report) in reports {
            let held = report.iter().filter(|(id, link)| link.down && answered(id));
            findings.contested.extend(held.map(|(id, _)| (*by, *id)));
        }
        findings.broken.sort_unstable();
        findings.relayed = relayed(live, reports);
        findings.add_tcp(live, reports);
        findings
    }

    fn add_tcp(&mut self, live: &BTreeSet<NodeId>, reports: &BTreeMap<NodeId, Report>) {
        let state = |by, of| reports.get(&by).and_then(|report| report.get(&of)).map_or(Tcp::Unknown, |link| link.tcp);
        let connects = |from, to| match state(from, to) {
            Tcp::Works => Some(true),
            Tcp::Blocked => Some(false),
            _ => None,
        };
        let mut tested = BTreeSet::new();
        for (a, b) in pairs(reports) {
            let (there, back) = (connects(a, b), connects(b, a));
            self.tcp_working += usize::from(there == Some(true)) + usize::from(back == Some(true));
            self.tcp_broken.extend(Broken::between(a, b, there, back));
            tested.extend(there.map(|_| b).into_iter().chain(back.map(|_| a)));
        }
        self.tcp_broken.sort_unstable();

        let reason = |id| match state(id, id) {
            Tcp::Disabled => Untested::Disabled,
            Tcp::BehindNat => Untested::BehindNat,
            Tcp::Accepts => Untested::NoTester,
            _ if reports.contains_key(&id) => Untested::Unsupported,
            _ => Untested::NoReport,
        };
        let untested = live.iter().filter(|id| !tested.contains(*id) && self.unheard.binary_search(id).is_err());
        if live.len() > 1 {
            self.tcp_untested = untested.map(|id| (*id, reason(*id))).collect();
        }
    }

    /// Returns whether no link or TCP connection is known to be broken, and no member is unheard from, down or declared
    /// down by another.
    pub fn all_reachable(&self) -> bool {
        let links_work = self.broken.is_empty() && self.tcp_broken.is_empty();
        links_work && self.unheard.is_empty() && self.down.is_empty() && self.contested.is_empty()
    }
}

/// Returns the relayed routes in all reports whose endpoints the initiator knows.
fn relayed(live: &BTreeSet<NodeId>, reports: &BTreeMap<NodeId, Report>) -> Vec<Relayed> {
    let by_half: BTreeMap<&[u8], NodeId> = live.iter().map(|id| (&id.as_bytes()[..8], *id)).collect();
    let entries = reports.iter().flat_map(|(from, report)| report.iter().map(move |entry| (*from, entry)));
    let routes = entries.filter(|(_, (_, link))| link.is_route).filter_map(|(from, (id, _))| {
        let (to, via) = id.as_bytes().split_at(8);
        Some(Relayed { from, to: *by_half.get(to)?, via: *by_half.get(via)? })
    });
    routes.collect()
}

/// All pairs of members with a report about their link, each once.
fn pairs(reports: &BTreeMap<NodeId, Report>) -> BTreeSet<(NodeId, NodeId)> {
    let links = reports.iter().flat_map(|(from, report)| report.keys().map(|to| (*from, *to)));
    links.filter(|(from, to)| from != to).map(|(from, to)| (from.min(to), from.max(to))).collect()
}

/// Returns whether packets from `from` reach `to`, or `None` if their reports are inconclusive.
fn delivers(reports: &BTreeMap<NodeId, Report>, from: NodeId, to: NodeId) -> Option<bool> {
    let link = |by, of| reports.get(&by).map(|report| report.get(&of).copied().unwrap_or_default());
    let (theirs, ours) = (link(from, to), link(to, from));
    let (sender, receiver) = (theirs.unwrap_or_default(), ours.unwrap_or_default());
    // An acknowledgement needs both directions.
    if receiver.heard || sender.acknowledged || receiver.acknowledged {
        return Some(true);
    }
    let token_lost = sender.tried && ours.is_some();
    let answer_lost = sender.heard && receiver.tried;
    (token_lost || answer_lost).then_some(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    const BOTH: Link =
        Link { tried: true, acknowledged: true, heard: true, down: false, is_route: false, tcp: Tcp::Unknown };

    fn id(name: char) -> NodeId {
        NodeId::from_bytes([name as u8; 16])
    }

    /// Builds the reports of members that send tokens to all others. `broken` links drop everything, and `mute` members
    /// do not report.
    fn reports(members: &str, broken: &[(char, char)], mute: &str) -> BTreeMap<NodeId, Report> {
        let works = |from, to| !broken.contains(&(from, to));
        let report = |by: char| {
            let links = members.chars().filter(|of| *of != by).map(|of| {
                let acknowledged = works(by, of) && works(of, by);
                (id(of), Link { acknowledged, heard: works(of, by), ..BOTH })
            });
            (id(by), links.collect())
        };
        members.chars().filter(|by| !mute.contains(*by)).map(report).collect()
    }

    fn found(members: &str, broken: &[(char, char)], mute: &str) -> Findings {
        let live = members.chars().map(id).collect();
        Findings::new(&live, Vec::new(), &reports(members, broken, mute))
    }

    #[test]
    fn a_healthy_cluster_has_every_link_in_both_directions() {
        let found = found("abcd", &[], "");
        assert_eq!((found.asked, found.answered, found.working), (4, 4, 12));
        assert!(found.all_reachable());
    }

    #[test]
    fn a_one_way_link_is_named_with_its_direction() {
        for (from, to) in [('a', 'b'), ('b', 'a')] {
            let found = found("abc", &[(from, to)], "");
            assert_eq!(found.broken, [Broken { from: id(from), to: id(to), back: Some(true) }]);
            assert_eq!((found.working, found.all_reachable()), (5, false));
        }
    }

    #[test]
    fn a_pair_without_any_link_is_named_once() {
        let found = found("abc", &[('a', 'b'), ('b', 'a')], "");
        assert_eq!(found.broken, [Broken { from: id('a'), to: id('b'), back: Some(false) }]);
    }

    #[test]
    fn a_link_that_one_end_alone_tried_tells_its_direction_by_what_the_other_heard() {
        let mut reports = reports("abc", &[], "");
        let link = |tried, heard| Link { tried, acknowledged: false, heard, ..BOTH };
        reports.get_mut(&id('a')).unwrap().insert(id('b'), link(true, false));
        reports.get_mut(&id('b')).unwrap().insert(id('a'), link(false, true));
        let live = "abc".chars().map(id).collect();
        let found = Findings::new(&live, Vec::new(), &reports);
        assert_eq!(found.broken, [Broken { from: id('b'), to: id('a'), back: Some(true) }]);
        reports.get_mut(&id('b')).unwrap().remove(&id('a'));
        let found = Findings::new(&live, Vec::new(), &reports);
        assert_eq!(found.broken, [Broken { from: id('a'), to: id('b'), back: None }]);
    }

    #[test]
    fn who_does_not_report_is_silent_if_heard_and_unheard_if_not() {
        let found_silent = found("abc", &[], "c");
        assert_eq!((&found_silent.silent[..], &found_silent.unheard[..]), (&[id('c')][..], &[][..]));
        assert!(found_silent.all_reachable(), "no agent is there, but the member is");
        let dead = found("abc", &[('a', 'c'), ('c', 'a'), ('b', 'c'), ('c', 'b')], "c");
        assert_eq!((&dead.silent[..], &dead.unheard[..]), (&[][..], &[id('c')][..]));
        assert!(dead.broken.is_empty() && !dead.all_reachable());
    }

    #[test]
    fn members_that_are_down_are_unreachable_and_one_that_answers_is_contested() {
        let live: BTreeSet<NodeId> = "ab".chars().map(id).collect();
        let mut reports = reports("ab", &[], "");
        let found = Findings::new(&live, vec![id('c')], &reports);
        assert_eq!((&found.down[..], found.all_reachable()), (&[id('c')][..], false));
        reports.insert(id('c'), [(id('b'), BOTH)].into());
        reports.get_mut(&id('a')).unwrap().insert(id('c'), Link { down: true, ..Link::default() });
        let found = Findings::new(&live, vec![id('c')], &reports);
        assert_eq!((&found.down[..], &found.contested[..]), (&[][..], &[(id('a'), id('c'))][..]));
        assert!(!found.all_reachable());
    }
}
