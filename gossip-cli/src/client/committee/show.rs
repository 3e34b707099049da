//! Commands `committee` and `locks`.

use gossip_api::current::{
    Committee, CommitteeMember, GetCommittee, Liar, ListLocks, ListMembers, Lock, Mode, SetCommittee, millis,
};

use crate::args::CommitteeArgs;
use crate::client::http::Client;
use crate::declared::TWO_SEATS;
use crate::exit::Failure;
use crate::output::{self, printable};

/// Shows the committee. If members are named, founds it or changes it first.
pub(in crate::client) async fn committee(client: &Client, args: CommitteeArgs, json: bool) -> Result<(), Failure> {
    let CommitteeArgs { members, size, tag, byzantine, force, timeout } = args;
    let answer = if members.is_empty() && size.is_none() && tag.is_empty() {
        if byzantine {
            return Err(Failure::input("--byzantine requires a list of members, --size or --tag"));
        }
        client.call(&GetCommittee).await?
    } else {
        let mut request = SetCommittee::default();
        request.size = size.or(size_among(client, &members).await?);
        if request.size.is_none() {
            request.members = members.iter().flat_map(|list| crate::list::items(list)).map(String::from).collect();
        }
        request.tags = tag;
        request.byzantine = byzantine;
        request.force = force;
        request.timeout_ms = Some(millis(timeout));
        let answer = client.call(&request).await?;
        if !json && request.size.map_or(answer.members.len() == 2, |size| size == 2) {
            output::warn(TWO_SEATS);
        }
        answer
    };
    answer.show(json, print)?;
    if answer.halted {
        return Err(super::claim::halted());
    }
    if answer.mode == Mode::ReadOnly {
        return Err(Failure::unacknowledged("the committee is read-only because too few of its members are alive")
            .hint(
                "it resumes once a majority is available; run `gossip status` to see whether it needs to be restored",
            ));
    }
    Ok(())
}

/// The size that a single number stands for, as in `--committee 3`. A member with that name goes first.
async fn size_among(client: &Client, words: &[String]) -> Result<Option<u64>, Failure> {
    let [word] = words else { return Ok(None) };
    let Ok(size) = word.parse::<u64>() else { return Ok(None) };
    let known = client.call(&ListMembers { all: true, ..ListMembers::default() }).await?;
    Ok(known.members.iter().all(|member| member.name != *word && member.id != *word).then_some(size))
}

fn print(Committee { members, liars, spare, halted, .. }: &Committee) -> Result<(), Failure> {
    if members.is_empty() {
        return output::line("this cluster has no committee; run `gossip committee NAME NAME NAME` to create one");
    }
    let row = |member: &CommitteeMember| {
        let seat = match (member.seat, member.wanted) {
            (true, true) => "yes",
            (true, false) => "until the new members have joined",
            _ => "joining",
        };
        let live = if member.live { "yes" } else { "no" };
        let voted = member.participation.map(|share| format!("{:.0} %", 100.0 * share));
        vec![member.name.clone(), seat.to_owned(), live.to_owned(), voted.unwrap_or_else(|| "-".into())]
    };
    output::table(&["MEMBER", "SEAT", "LIVE", "VOTED"], &["VOTED"], &members.iter().map(row).collect::<Vec<_>>())?;
    if let Some(spare) = spare.filter(|_| !halted) {
        output::note(&format!("seats that may still fail: {spare}"));
    }
    for Liar { name, height } in liars {
        let name = printable(name);
        output::warn(&format!("{name} is Byzantine: it signed two conflicting votes for decision {height}"));
    }
    Ok(())
}

/// Warns of a list that the agent has marked as possibly old.
pub(super) fn warn_if_stale(is_stale: bool) {
    if is_stale {
        output::warn(
            "this list may be out of date: no majority of the committee has confirmed it; see `gossip status`",
        );
    }
}

/// Lists locks and roles.
pub(in crate::client) async fn locks(client: &Client, local: bool, json: bool) -> Result<(), Failure> {
    let row = |Lock { name, role, token, holder, note, waiting }| {
        let waiting: Vec<String> = waiting.into_iter().map(|claim| claim.member).collect();
        let kind = if role { "role" } else { "lock" };
        vec![
            name,
            kind.into(),
            holder.unwrap_or_default(),
            token.to_string(),
            waiting.join(", "),
            note.unwrap_or_default(),
        ]
    };
    let answer = client.call(&ListLocks { local }).await?;
    warn_if_stale(answer.stale);
    answer.show(json, |answer| {
        let rows: Vec<Vec<String>> = answer.locks.iter().cloned().map(row).collect();
        output::table(&["NAME", "KIND", "HOLDER", "TOKEN", "WAITING", "NOTE"], &["TOKEN"], &rows)
    })
}
