//! Commands `members`, `rtt`, `join`, `leave` and `force-leave`.

use gossip_api::{Distance, ForceLeave, GetRtt, Join, Leave, ListMembers, Member};

use super::http::Client;
use super::why;
use crate::args::{ForceLeaveArgs, JoinArgs, MembersArgs, RttArgs};
use crate::exit::Failure;
use crate::output::{self, printable};

pub(super) async fn list(client: &Client, args: MembersArgs, json: bool) -> Result<(), Failure> {
    let MembersArgs { all, name, status, skill, tag, why, .. } = args;
    let request = ListMembers { all, name, status, skill, tag, why };
    client.call(&request).await?.show(json, |answer| {
        if request.why.is_some() {
            let rows: Vec<Vec<String>> = answer.members.iter().map(why::row).collect();
            return output::table(&["NAME", "STATUS", "WHY"], &[], &rows);
        }
        let mut columns = vec!["NAME", "STATUS", "ADDR", "GENERATION", "ZONE", "TAGS"];
        columns.extend(answer.members.iter().find_map(|member| member.signed).map(|_| "SIGNED"));
        output::table(&columns, &[], &answer.members.iter().cloned().map(row).collect::<Vec<_>>())
    })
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

pub(super) async fn leave(client: &Client, json: bool) -> Result<(), Failure> {
    client.call(&Leave).await?.show(json, |_| output::line("left the cluster; the agent stops"))
}

pub(super) async fn force_leave(client: &Client, args: ForceLeaveArgs, json: bool) -> Result<(), Failure> {
    let answer = client.call(&ForceLeave { member: args.member }).await?;
    answer.show(json, |member| output::line(&format!("{} is marked as left", printable(&member.name))))
}
