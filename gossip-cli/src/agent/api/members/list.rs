//! Lists members, explains their status, and makes them leave.

use std::collections::{BTreeMap, HashSet};
use std::net::SocketAddr;

use gossip_api::current::{self as api, ListMembers, MarkedLeft, MemberCounts, Person, Verdict, Why, millis};
use gossip_core::internal::NodeExt as _;
use gossip_core::{CommandError, Instant, Members, NodeId, Route, Status};
use gossip_member::Placement;

use crate::agent::api::error::ApiError;
use crate::agent::api::gate;
use crate::agent::api::lists::{List, Rendered, with_rows};
use crate::agent::api::names::{member_named, member_preferring, name_of};
use crate::agent::api::state::State;
use crate::agent::api::status::card;
use crate::profile::{Profile, parse_tags};

/// Selects members. Every condition that is given must match.
struct Filter {
    statuses: Vec<api::Status>,
    name: Option<String>,
    tags: BTreeMap<String, String>,
}

pub(crate) async fn members(state: &State, request: &ListMembers) -> Result<Rendered<api::Members>, ApiError> {
    let filter = Filter::new(request)?;
    if request.name.is_some() || request.skill.is_some() || !request.tag.is_empty() {
        gate::await_members(state).await?;
    }
    let joining = gate::is_joining(state);
    let head = filled!(api::Members { joining });
    let render = || Ok(with_rows(&head, "members", rows(state, request, &filter)?.into_iter()));
    state.lists.respond(List::Members, format!("{joining} {request:?}"), render).await
}

fn rows(state: &State, request: &ListMembers, filter: &Filter) -> Result<Vec<api::Member>, ApiError> {
    let skilled = request.skill.as_deref().map(|skill| card::skilled(state, skill));
    let only =
        request.why.as_deref().filter(|name| !name.is_empty()).map(|name| member_named(state, name)).transpose()?;
    let is_asked =
        |id| only.as_ref().is_none_or(|(_, only)| *only == id) && skilled.as_ref().is_none_or(|ids| ids.contains(&id));
    let mut members: Vec<api::Member> = state.handle.inspect(|node, now| {
        let members = node.members();
        let neighbours: HashSet<&SocketAddr> = node.neighbours().collect();
        let rows = members.iter().filter(|member| is_asked(member.id)).filter_map(|member| {
            let (profile, status) = (Profile::decode(member.id, member.metadata), status_of(member.status));
            let placement = Placement::of(&member);
            filter.matches(&profile, status).then(|| {
                filled!(api::Member {
                    name: profile.name,
                    id: member.id.to_string(),
                    addr: member.addr.to_string(),
                    generation: member.generation,
                    incarnation: member.incarnation,
                    status,
                    tags: profile.tags,
                    local: member.id == state.me,
                    zone: String::from_utf8_lossy(member.zone).into_owned(),
                    neighbour: neighbours.contains(member.addr),
                    signed: node.takes_unsigned().map(|_| node.is_signed(member.id)),
                    why: request.why.as_ref().map(|_| why(&members, member.id, now)),
                    route: node.route(member.id).map(|route| route_of(&route)),
                    version: placement.version,
                    has_data_dir: placement.has_disk,
                })
            })
        });
        rows.collect()
    });
    members.sort_by(|a, b| (&a.name, &a.id).cmp(&(&b.name, &b.id)));
    Ok(members)
}

fn route_of(route: &Route<SocketAddr>) -> api::MemberRoute {
    api::MemberRoute {
        via: route.via.map(|id| id.to_string()),
        address: route.addr.map(|addr| addr.to_string()),
        tcp_only: route.is_stream_only,
        behind_nat: route.is_behind_nat,
        relays: route.relays.iter().map(NodeId::to_string).collect(),
        unreachable: route.is_unreachable,
        only_way: route.is_only_way,
    }
}

/// The reasons for a member's status: who accused and confirmed, when, and what this agent itself hears of it.
fn why(members: &Members<'_, SocketAddr>, id: NodeId, now: Instant) -> Why {
    let ms = |at: Instant| millis(now.since(at));
    let person = |id: NodeId| Person { name: name_of(members, id), id: id.to_string() };
    let (verdict, hearing) = (members.why(id), members.hearing(id));
    let round_trip = hearing.and_then(|hearing| hearing.round_trip);
    Why {
        verdict: verdict.map(|verdict| Verdict {
            by: person(verdict.by),
            accused: verdict.accused.map(person),
            confirmed: verdict.confirmed.iter().copied().map(person).collect(),
        }),
        down_ms: verdict.map(|verdict| ms(verdict.at)),
        pinged_ms: hearing.and_then(|hearing| hearing.pinged).map(ms),
        round_trip_us: round_trip.map(|time| u64::try_from(time.as_micros()).unwrap_or(u64::MAX)),
    }
}

/// Marks a member that is down as left.
pub(crate) fn force_leave(state: &State, member: &str) -> Result<MarkedLeft, ApiError> {
    let (name, id) = member_preferring(state, member, |status| status == Status::Down)?;
    let refused = |error: CommandError| {
        let refusal = ApiError::failed(format!("{name}: {error}"));
        match error {
            CommandError::NotDown if id == state.me => {
                refusal.hint("that member is this agent: use `gossip leave` to make it leave")
            }
            CommandError::NotDown => refusal.hint(
                "it would rejoin immediately: run `gossip leave` on that member; if it has failed, try again once it \
                 is shown as down",
            ),
            _ => refusal,
        }
    };
    state.handle.force_leave(id).map_err(refused)?;
    Ok(MarkedLeft { name, id: id.to_string(), left: true })
}

impl Filter {
    fn new(request: &ListMembers) -> Result<Self, ApiError> {
        let statuses = match (request.status.is_empty(), request.all || request.why.is_some()) {
            (false, _) => &request.status[..],
            (true, true) => api::Status::ALL,
            (true, false) => &[api::Status::Alive, api::Status::Suspect],
        };
        let tags = parse_tags(&request.tag)?;
        Ok(Self { statuses: statuses.to_vec(), name: request.name.clone(), tags })
    }

    fn matches(&self, profile: &Profile, status: api::Status) -> bool {
        self.statuses.contains(&status)
            && self.name.as_deref().is_none_or(|pattern| matches(pattern, &profile.name))
            && self.tags.iter().all(|(key, value)| profile.tags.get(key) == Some(value))
    }
}

pub(crate) fn status_of(status: Status) -> api::Status {
    match status {
        Status::Alive => api::Status::Alive,
        Status::Suspect => api::Status::Suspect,
        Status::Down => api::Status::Down,
        Status::Left => api::Status::Left,
    }
}

pub(crate) fn count_members(members: &Members<'_, SocketAddr>) -> MemberCounts {
    let [alive, suspect, down, left] = [Status::Alive, Status::Suspect, Status::Down, Status::Left]
        .map(|status| members.iter().filter(|member| member.status == status).count());
    MemberCounts { alive, suspect, down, left }
}

/// Whether the name fits the pattern, in which `*` stands for any text.
fn matches(pattern: &str, name: &str) -> bool {
    match pattern.split_once('*') {
        None => pattern == name,
        Some((head, rest)) => name.strip_prefix(head).is_some_and(|tail| {
            let ends = tail.char_indices().map(|(at, _)| at).chain([tail.len()]);
            ends.into_iter().any(|at| matches(rest, &tail[at..]))
        }),
    }
}

#[cfg(test)]
mod tests {
    use gossip_api::current::Request as _;

    use super::*;

    #[test]
    fn a_star_stands_for_any_text() {
        for (pattern, name, expected) in [
            ("web-1", "web-1", true),
            ("web-1", "web-10", false),
            ("web-*", "web-", true),
            ("*-1", "web-1", true),
            ("w*b*1", "web-1", true),
            ("*", "ä", true),
            ("a*c", "ab", false),
        ] {
            assert_eq!(matches(pattern, name), expected, "{pattern} {name}");
        }
    }

    #[test]
    fn without_a_status_the_filter_shows_live_members() {
        let profile = Profile::new("a", [("role".to_string(), "web".to_string())].into()).unwrap();
        let shown = |query, status| {
            Filter::new(&ListMembers::decode(query, b"").unwrap()).unwrap().matches(&profile, status_of(status))
        };
        assert!(shown("", Status::Suspect) && !shown("", Status::Down));
        assert!(shown("all=true", Status::Left));
        assert!(shown("status=down", Status::Down) && !shown("status=down", Status::Alive));
        assert!(shown("tag=role%3Dweb", Status::Alive) && !shown("tag=role%3Ddb", Status::Alive));
    }
}
