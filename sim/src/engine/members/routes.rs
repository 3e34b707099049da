//! Decides whether a warning about routes is true. Obstacles can outlast a scenario's last event, and members are right
//! to report them for as long as they exist.

use gossip_core::Route;
use gossip_member::Kind;

use crate::engine::obstacles::Obstacles;
use crate::engine::workloads::Cx;

/// Whether the obstacles that are in place justify a warning of this kind at `node`, for each member that it is about.
pub(super) fn is_true_warning(cx: &mut Cx<'_>, node: usize, kind: Kind) -> bool {
    let live = cx.live();
    let mut routes = Vec::new();
    for other in &live {
        let id = cx.facts.ids[*other];
        routes.extend(cx.with(node, |_, core, _| core.route(id)).flatten().map(|route| (*other, route)));
    }
    let own_id = cx.facts.ids[node];
    let network = Network { obstacles: &cx.stage.network.obstacles, live };

    let is_subject = |route: &Route<u64>| match kind {
        Kind::UdpBlocked => route.is_behind_nat && route.stream_only_since.is_some(),
        Kind::SingleRelay => route.is_only_way || route.relays == [own_id],
        Kind::NoRelay => route.is_unreachable,
        _ => false,
    };
    let is_true = |subject| match kind {
        Kind::UdpBlocked => network.lacks_udp(node, subject),
        Kind::SingleRelay => network.relays_needed(node, subject).is_some_and(|available| available <= 1),
        _ => network.relays_needed(node, subject) == Some(0),
    };
    let subjects: Vec<usize> = routes.iter().filter(|(_, route)| is_subject(route)).map(|(other, _)| *other).collect();
    !subjects.is_empty() && subjects.into_iter().all(is_true)
}

struct Network<'a> {
    obstacles: &'a Obstacles,
    live: Vec<usize>,
}

impl Network<'_> {
    /// Whether UDP is blocked between two members. If they are the same, whether it is blocked to all others.
    fn lacks_udp(&self, node: usize, subject: usize) -> bool {
        let is_blocked = |other: usize| self.obstacles.is_tcp_only(node) || self.obstacles.is_tcp_only(other);
        if subject == node { self.others(node).all(is_blocked) } else { is_blocked(subject) }
    }

    /// If an obstacle makes two members depend on relays, returns how many members can serve as one.
    fn relays_needed(&self, node: usize, subject: usize) -> Option<usize> {
        let hidden_ends = [node, subject].into_iter().filter(|end| self.obstacles.is_hidden(*end));
        let of_hidden_ends = hidden_ends.map(|end| self.relays_of(end).count());
        let common = self.relays_of(node).filter(|relay| *relay != subject && !self.is_cut(*relay, subject));
        of_hidden_ends.chain(self.is_cut(node, subject).then(|| common.count())).min()
    }

    /// The members that accept packets from anybody, and have a working link to this one.
    fn relays_of(&self, node: usize) -> impl Iterator<Item = usize> {
        self.others(node).filter(move |other| !self.obstacles.is_hidden(*other) && !self.is_cut(node, *other))
    }

    fn others(&self, node: usize) -> impl Iterator<Item = usize> {
        self.live.iter().copied().filter(move |other| *other != node)
    }

    fn is_cut(&self, a: usize, b: usize) -> bool {
        self.obstacles.is_cut(a, b) || self.obstacles.is_cut(b, a)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::super::recovery::wrong_health;
    use super::super::tests::run_until;
    use super::*;
    use crate::Scenario;
    use crate::engine::World;

    /// Runs until the members report an obstacle. Returns what the health check finds then, and what it finds after
    /// `remove` has taken the obstacle away without the members noticing.
    fn findings(nodes: usize, obstacle: &str, remove: impl FnOnce(&mut Obstacles)) -> [Option<String>; 2] {
        let text = format!(
            r#"
            name = "t"
            nodes = {nodes}
            duration = "200s"
            keyring = [1]
            network = {{ latency = {{ fixed = "5ms" }} }}
            member = {{}}
            event = [{{ at = "0s", {obstacle} }}, {{ at = "100s", loss = 0.0 }}]
            "#
        );
        let spec = Scenario::parse(&text, "t").unwrap().spec;
        let mut world = World::new(&spec, 1);
        run_until(&mut world, Duration::from_secs(90)).unwrap();
        let with_obstacle = wrong_health(&mut world.cx());
        remove(&mut world.stage.network.obstacles);
        [with_obstacle, wrong_health(&mut world.cx())]
    }

    #[track_caller]
    fn assert_needs_its_cause([with_obstacle, without]: [Option<String>; 2], warning: &str) {
        assert_eq!(with_obstacle, None);
        assert!(without.as_ref().is_some_and(|found| found.contains(warning)), "{without:?}");
    }

    #[test]
    fn blocked_udp_may_be_reported_only_for_members_that_lack_it() {
        for nodes in [2, 4] {
            let found = findings(nodes, r#"tcp_only = { nodes = ["n1"] }"#, |it| it.set_filter(1, None));
            assert_needs_its_cause(found, "UDP is blocked");
        }
        let one_of_two = findings(5, r#"tcp_only = { nodes = ["n1", "n2"] }"#, |it| it.set_filter(2, None));
        assert_needs_its_cause(one_of_two, "UDP is blocked");
    }

    #[test]
    fn a_single_relay_may_be_reported_only_if_there_is_no_other() {
        let nat = r#"nat = { nodes = ["n1", "n2", "n3"], kind = "strict" }"#;
        assert_needs_its_cause(findings(4, nat, |it| it.set_nat(&[3], None)), "only relay");
        let cut = r#"cut = { groups = [["n1"], ["n2"]] }"#;
        assert_needs_its_cause(findings(3, cut, |it| it.reconnect(0)), "only relay");
    }
}
