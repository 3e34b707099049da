//! Commands `members`, `rtt`, `join`, `leave` and `force-leave`.

use gossip_api::current::{Distance, ForceLeave, GetRtt, Join, ListMembers, Member, Status};

use super::http::Client;
use super::why;
use crate::args::{ForceLeaveArgs, JoinArgs, MembersArgs, RttArgs};
use crate::exit::{Code, Failure};
use crate::output::{self, printable};

pub(super) async fn list(client: &Client, args: MembersArgs, json: bool) -> Result<(), Failure> {
    let MembersArgs { all, name, status, skill, tag, why, .. } = args;
    let request = ListMembers { all, name, status, skill, tag, why };
    let answer = client.call(&request).await?;
    if answer.joining {
        output::warn("the agent has not joined yet, so the cluster may have more members");
    }
    let has_routes = !json && answer.members.iter().any(|member| member.route.is_some());
    // A filter may hide the relays, whose names are needed.
    let all = if has_routes { client.call(&ListMembers::default()).await?.members.clone() } else { Vec::new() };
    answer.show(json, |answer| {
        if request.why.is_some() {
            let rows: Vec<Vec<String>> = answer.members.iter().map(why::row).collect();
            return output::table(&["NAME", "STATUS", "WHY"], &[], &rows);
        }
        let mut columns = vec!["NAME", "STATUS", "ADDR", "GENERATION", "ZONE", "TAGS"];
        columns.extend(answer.members.iter().find_map(|member| member.signed).map(|_| "SIGNED"));
        columns.extend(has_routes.then_some("ROUTE"));
        columns.push("VERSION");
        let row = |member: &Member| {
            let version = member.version.clone().unwrap_or_else(|| "-".into());
            let route = has_routes.then(|| route(member, &all));
            row(member.clone()).into_iter().chain(route).chain([version]).collect()
        };
        output::table(&columns, &[], &answer.members.iter().map(row).collect::<Vec<_>>())
    })
}

/// Says how this agent reaches a member, or how it is reached itself.
pub(crate) fn route(member: &Member, all: &[Member]) -> String {
    let Some(route) = &member.route else {
        let is_live = matches!(member.status, Status::Alive | Status::Suspect);
        return if is_live && !member.local { "direct".into() } else { String::new() };
    };
    let name = |id: &String| all.iter().find(|other| other.id == *id).map_or(id, |other| &other.name).clone();
    let way = match (&route.via, &route.address) {
        _ if route.unreachable => "unreachable".into(),
        _ if member.local && !route.relays.is_empty() => {
            format!("via {}", route.relays.iter().map(name).collect::<Vec<_>>().join(", "))
        }
        (Some(relay), _) => format!("via {}", name(relay)),
        (None, Some(address)) => format!("direct at {address}"),
        (None, None) => "direct".into(),
    };
    match (route.tcp_only, route.behind_nat) {
        (true, _) => format!("{way} (TCP only)"),
        (false, true) => format!("{way} (NAT)"),
        (false, false) => way,
    }
}

fn row(Member { name, status, addr, generation, zone, tags, signed, .. }: Member) -> Vec<String> {
    let tags: Vec<String> = tags.iter().map(|(key, value)| format!("{key}={value}")).collect();
    let cells = [name, status.to_string(), addr, generation.to_string(), zone, tags.join(" ")];
    cells.into_iter().chain(signed.map(|signed| signed.to_string())).collect()
}

pub(super) async fn rtt(client: &Client, RttArgs { a, b }: RttArgs, json: bool) -> Result<(), Failure> {
    let request = if b.is_some() { GetRtt { from: a, to: b } } else { GetRtt { from: None, to: a } };
    client.call(&request).await?.show(json, |answer| {
        let row = |to: &Distance| {
            let rtt = to.rtt_ms.map_or_else(|| "not known yet".into(), |ms| format!("{ms:.3} ms"));
            vec![answer.from.clone(), to.name.clone(), rtt]
        };
        output::table(&["FROM", "TO", "RTT"], &["RTT"], &answer.members.iter().map(row).collect::<Vec<_>>())
    })
}

pub(super) async fn join(client: &Client, args: JoinArgs, json: bool) -> Result<(), Failure> {
    client.call(&Join { contacts: args.contacts }).await?.show(json, |answer| {
        answer.contacts.iter().flat_map(|one| &one.error).for_each(|error| output::warn(&printable(error)));
        output::line(&format!("joined through {}: {} live members", answer.contact, answer.members))
    })
}

pub(super) async fn force_leave(client: &Client, args: ForceLeaveArgs, json: bool) -> Result<(), Failure> {
    let mut members = args.members;
    if args.all_down {
        let down = client.call(&ListMembers { status: vec![Status::Down], ..ListMembers::default() }).await?;
        members = down.members.iter().map(|member| member.id.clone()).collect();
        if members.is_empty() && !json {
            output::note("no member is down");
        }
    }

    let mut last_failure: Option<Failure> = None;
    for member in members {
        match client.call(&ForceLeave { member }).await {
            Ok(answer) => {
                answer.show(json, |member| output::line(&format!("{} is marked as left", printable(&member.name))))?;
            }
            Err(failure) if failure.code == Code::NoAgent => return Err(failure),
            Err(failure) => {
                if let Some(earlier) = last_failure.replace(failure) {
                    // The last failure determines the exit code.
                    _ = earlier.report(json);
                }
            }
        }
    }
    last_failure.map_or(Ok(()), Err)
}
