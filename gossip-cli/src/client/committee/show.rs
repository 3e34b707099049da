//! Commands `committee` and `locks`.

use serde_json::{Value, json};

use super::millis::millis;
use crate::args::CommitteeArgs;
use crate::client::http::{Client, Query};
use crate::client::show::text;
use crate::exit::Failure;
use crate::output::{self, printable};

/// Shows the committee. If members are named, founds it or changes it first.
pub(in crate::client) async fn committee(client: &Client, args: &CommitteeArgs, json: bool) -> Result<(), Failure> {
    let CommitteeArgs { members, size, tag, byzantine, timeout } = args;
    let answer = if members.is_empty() && size.is_none() && tag.is_empty() {
        if *byzantine {
            return Err(Failure::input("--byzantine needs members, --size or --tag"));
        }
        client.get("/v1/committee", Query::new()).await?
    } else {
        let timeout_ms = millis(*timeout);
        let body =
            json!({ "members": members, "size": size, "tags": tag, "byzantine": byzantine, "timeout_ms": timeout_ms });
        client.put("/v1/committee", &body).await?
    };
    if json {
        output::json(&answer)?;
    } else {
        print(&answer)?;
    }
    if answer["mode"] == "read-only" {
        return Err(Failure::unacknowledged("too few members of the committee are live, so it is read-only")
            .hint("it decides again once a majority is back"));
    }
    Ok(())
}

fn print(answer: &Value) -> Result<(), Failure> {
    let members = answer["members"].as_array().map_or(&[][..], Vec::as_slice);
    if members.is_empty() {
        return output::line("this cluster has no committee: `gossip committee NAME NAME NAME` founds one");
    }
    let row = |member: &Value| {
        let seat = match (member["seat"] == true, member["wanted"] == true) {
            (true, true) => "yes",
            (true, false) => "until the new members have joined",
            _ => "joining",
        };
        let live = if member["live"] == true { "yes" } else { "no" };
        vec![text(&member["name"]), seat.to_owned(), live.to_owned()]
    };
    output::table(&["MEMBER", "SEAT", "LIVE"], &[], &members.iter().map(row).collect::<Vec<_>>())?;
    for liar in answer["liars"].as_array().into_iter().flatten() {
        let (name, height) = (printable(&text(&liar["name"])), &liar["height"]);
        output::warn(&format!("{name} lies: it has signed two votes about decision {height} that exclude each other"));
    }
    Ok(())
}

/// Lists locks and roles.
pub(in crate::client) async fn locks(client: &Client, json: bool) -> Result<(), Failure> {
    let answer = client.get("/v1/committee/locks", Query::new()).await?;
    if json {
        return output::json(&answer);
    }
    let row = |lock: &Value| {
        let waiting = lock["waiting"].as_array().map_or(&[][..], Vec::as_slice);
        let waiting: Vec<String> = waiting.iter().map(|claim| text(&claim["member"])).collect();
        let kind = if lock["role"] == true { "role" } else { "lock" };
        let [name, holder, note] = ["name", "holder", "note"].map(|field| text(&lock[field]));
        vec![name, kind.to_owned(), holder, text(&lock["token"]), waiting.join(", "), note]
    };
    let locks = answer["locks"].as_array().map_or(&[][..], Vec::as_slice);
    output::table(
        &["NAME", "KIND", "HOLDER", "TOKEN", "WAITING", "NOTE"],
        &["TOKEN"],
        &locks.iter().map(row).collect::<Vec<_>>(),
    )
}
