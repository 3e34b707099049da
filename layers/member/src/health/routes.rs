//! Health checks for routes: reports blocked UDP, members that no relay can reach, and relays that are a single point
//! of failure.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_core::{Instant, Node, NodeId, Peer, Route, Status};

use super::{Kind, Problem, count, names};

/// How long a route must have used only TCP before it is reported. A restart or a pause can cause a brief fallback,
/// which ends with the next keepalive.
const TCP_FALLBACK_GRACE: Duration = Duration::from_secs(7);

const NO_RELAY: &str = "relaying requires a member that both ends can reach and that has agent.relay_bytes_per_second \
                        above 0; `gossip reachability` shows which links are failing";
const ADD_RELAY: &str = "open the firewall for UDP and TCP, or add a second member that both sides can reach";
const OPEN_UDP: &str = "allow UDP on the members' port (7946 by default) in both directions; until then the cluster \
                        works, but with more connections and relayed traffic";

pub(super) fn problems<P: Peer>(node: &Node<P>, now: Instant) -> Vec<Problem> {
    let members = node.members();
    let routes: Vec<(NodeId, Route<P>)> =
        members.iter().filter_map(|member| Some((member.id, node.route(member.id)?))).collect();
    let blocked_udp = blocked_udp(node, now, &routes);
    let relays = relay_problems(node, &routes, blocked_udp.is_some());
    blocked_udp.into_iter().chain(relays).collect()
}

fn blocked_udp<P: Peer>(node: &Node<P>, now: Instant, routes: &[(NodeId, Route<P>)]) -> Option<Problem> {
    let members = node.members();
    let is_alive = |id| members.get(id).is_some_and(|member| member.status == Status::Alive);
    // A member without UDP announces that it needs relays. Other fallbacks are brief, but an idle route can keep one.
    let tcp_only: BTreeMap<NodeId, Instant> = routes
        .iter()
        .filter(|(id, route)| route.is_behind_nat && is_alive(*id))
        .filter_map(|(id, route)| Some((*id, route.stream_only_since?)))
        .filter(|(_, since)| now >= *since + TCP_FALLBACK_GRACE)
        .collect();

    if let Some(since) = tcp_only.get(&node.identity().id) {
        let message = "UDP is blocked between this agent and other members, so it has fallen back to TCP";
        return (members.live() > 1).then(|| Problem::warning(Kind::UdpBlocked, Some(*since), message, OPEN_UDP));
    }
    let since = *tcp_only.values().min()?;
    let ids: Vec<NodeId> = tcp_only.into_keys().collect();
    let message = format!("UDP is blocked between this agent and {}, so only TCP is used", names(node, &ids));
    Some(Problem::warning(Kind::UdpBlocked, Some(since), message, OPEN_UDP).with_extent(ids.len()))
}

/// `is_udp_reported` means that blocked UDP is reported too, which implies the dependence on a relay that it causes.
fn relay_problems<P: Peer>(node: &Node<P>, routes: &[(NodeId, Route<P>)], is_udp_reported: bool) -> Vec<Problem> {
    let single_relay = |message: String, is_tcp_only: bool| {
        let next = if is_tcp_only { OPEN_UDP } else { ADD_RELAY };
        let is_implied = is_tcp_only && is_udp_reported;
        Problem { is_implied, ..Problem::warning(Kind::SingleRelay, None, message, next) }
    };
    let me = node.identity().id;
    let mut problems = Vec::new();
    let mut unreachable = Vec::new();
    let mut behind: BTreeMap<NodeId, Vec<NodeId>> = BTreeMap::new();
    for &(id, ref route) in routes {
        if id == me && route.is_unreachable {
            let message = "other members cannot reach this agent at its address, and it has found no relay";
            problems.push(Problem::warning(Kind::NoRelay, None, message, NO_RELAY));
        } else if id == me && route.is_only_way {
            let relay = names(node, &route.relays);
            let cause = if route.is_stream_only {
                "UDP does not reach this agent"
            } else {
                "other members cannot reach this agent at its advertised address"
            };
            let message = format!("{cause}, and {relay} is its only relay");
            problems.push(single_relay(message, route.is_stream_only));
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
        let relay = names(node, &[*relay]);
        let who = count(ids.len(), "member", "members");
        let is_tcp_only = ids.iter().all(|id| node.route(*id).is_some_and(|route| route.is_stream_only));
        let cause = if is_tcp_only { "UDP does not reach" } else { "cannot be reached directly" };
        let message = format!("{relay} is the only relay for {who} that {cause}: {}", names(node, ids));
        single_relay(message, is_tcp_only).with_extent(ids.len())
    }));
    problems
}
