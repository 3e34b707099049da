//! Health checks for relaying: reports members that no relay can reach, and relays that are a single point of failure.

use std::collections::BTreeMap;

use gossip_core::{Node, NodeId, Peer};

use super::{Kind, Problem, count, names};

pub(super) fn problems<P: Peer>(node: &Node<P>) -> Vec<Problem> {
    const NO_RELAY: &str = "relaying requires a member that both ends can reach, that has \
                            agent.relay_bytes_per_second above 0, and that is not running an older version; `gossip \
                            reachability` shows which links are failing";
    const SECOND: &str = "open the firewall, or add a second member that both sides can reach";
    let me = node.identity().id;
    let (mut problems, mut unreachable) = (Vec::new(), Vec::new());
    let mut behind: BTreeMap<NodeId, Vec<NodeId>> = BTreeMap::new();
    for (id, route) in node.members().iter().filter_map(|member| Some((member.id, node.route(member.id)?))) {
        if id == me && route.is_unreachable {
            let message = "other members cannot reach this agent at its address, and it has found no relay";
            problems.push(Problem::warning(Kind::NoRelay, None, message, NO_RELAY));
        } else if id == me && route.is_only_way {
            let message = format!("{} is the only way to reach this agent", names(node, &route.relays));
            problems.push(Problem::warning(Kind::SingleRelay, None, message, SECOND));
        } else if route.is_unreachable {
            unreachable.push(id);
        } else if let Some(relay) = route.via.filter(|_| route.is_only_way) {
            behind.entry(relay).or_default().push(id);
        } else if route.relays == [me] && node.members().live() > 2 {
            behind.entry(me).or_default().push(id);
        }
    }
    if !unreachable.is_empty() {
        let who = count(unreachable.len(), "live member is", "live members are");
        let message = format!("{who} not reachable, either directly or through a relay: {}", names(node, &unreachable));
        problems.push(Problem::warning(Kind::NoRelay, None, message, NO_RELAY).with_extent(unreachable.len()));
    }
    problems.extend(behind.iter().map(|(relay, ids)| {
        let (relay, who) = (names(node, &[*relay]), count(ids.len(), "member", "members"));
        Problem::warning(
            Kind::SingleRelay,
            None,
            format!("{relay} is the only way to reach {who}: {}", names(node, ids)),
            SECOND,
        )
        .with_extent(ids.len())
    }));
    problems
}
