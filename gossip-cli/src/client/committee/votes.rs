//! Commands `propose`, `vote` and `decisions`.

use serde_json::{Value, json};
use tokio::time::Instant;

use super::millis::millis;
use crate::args::{Ballot, ProposeArgs, Share, VoteArgs};
use crate::client::http::{Client, Query};
use crate::client::input::{Kind, file_or_stdin};
use crate::client::show::text;
use crate::exit::Failure;
use crate::output;

/// Puts a text to the vote, and waits for the outcome if that is asked for.
pub(in crate::client) async fn propose(client: &Client, args: &ProposeArgs, json: bool) -> Result<(), Failure> {
    let Ok(proposal) = String::from_utf8(file_or_stdin(client, &args.file, Kind::Proposal).await?) else {
        return Err(Failure::input("the proposal is not text in UTF-8"));
    };
    let (open_ms, timeout_ms) = (millis(args.open), millis(args.limit.timeout));
    let percent = match args.threshold {
        Share::Percent(percent) => percent.into(),
        // The committee counts in whole percents, and rounds the number of votes up.
        Share::Fraction(part, whole) => {
            let committee = client.get("/v1/committee", Query::new()).await?;
            let members = committee["members"].as_array().into_iter().flatten();
            let seats = members.filter(|member| member["seat"] == true).count().max(1);
            100 * (seats * usize::from(part)).div_ceil(whole.into()) / seats
        }
    };
    let body = json!({ "text": proposal, "percent": percent, "open_ms": open_ms, "timeout_ms": timeout_ms });
    let proposed = client.post("/v1/committee/propose", &body).await?;
    let id = text(&proposed["id"]);
    let Some(wait) = args.wait else {
        return if json { output::json(&proposed) } else { output::line(&format!("proposal {id}")) };
    };
    output::note(&format!("proposal {id}: waiting for votes"));
    let deadline = Instant::now() + wait;
    loop {
        let left = deadline.saturating_duration_since(Instant::now()).as_millis().min(60_000);
        let query = Query::new().add("id", &id).add("wait_ms", &left.to_string());
        let answer = client.get("/v1/committee/decisions", query).await?;
        let decision = &answer["decisions"][0];
        let outcome = text(&decision["outcome"]);
        if outcome == "open" && left > 0 {
            continue;
        }
        if json {
            output::json(decision)?;
        } else {
            output::line(&format!("proposal {id}: {outcome}"))?;
        }
        return match outcome.as_str() {
            "accepted" => Ok(()),
            "open" => Err(Failure::unacknowledged(format!("proposal {id} is still open"))),
            _ => Err(Failure::failed(format!("proposal {id} is not accepted"))),
        };
    }
}

/// Votes for this agent.
pub(in crate::client) async fn vote(client: &Client, args: &VoteArgs, json: bool) -> Result<(), Failure> {
    let timeout_ms = millis(args.limit.timeout);
    let yes = args.vote == Ballot::Yes;
    let body = json!({ "id": args.id, "yes": yes, "reason": args.reason, "timeout_ms": timeout_ms });
    let answer = client.post("/v1/committee/vote", &body).await?;
    if json { output::json(&answer) } else { output::line(&format!("voted {}", text(&answer["vote"]))) }
}

/// Lists proposals, and who voted what and why.
pub(in crate::client) async fn decisions(client: &Client, json: bool) -> Result<(), Failure> {
    let answer = client.get("/v1/committee/decisions", Query::new()).await?;
    if json {
        return output::json(&answer);
    }
    let vote = |vote: &Value| {
        let [member, said, reason] = ["member", "vote", "reason"].map(|field| text(&vote[field]));
        if reason.is_empty() { format!("{member}: {said}") } else { format!("{member}: {said}, {reason}") }
    };
    let row = |decision: &Value| {
        let votes = decision["votes"].as_array().map_or(&[][..], Vec::as_slice);
        let votes: Vec<String> = votes.iter().filter(|vote| !vote["vote"].is_null()).map(vote).collect();
        let proposal = text(&decision["text"]);
        let first = proposal.lines().next().unwrap_or_default();
        let [id, by, outcome] = ["id", "by", "outcome"].map(|field| text(&decision[field]));
        vec![id, outcome, by, first.to_owned(), votes.join("; ")]
    };
    let decisions = answer["decisions"].as_array().map_or(&[][..], Vec::as_slice);
    output::table(
        &["ID", "OUTCOME", "BY", "PROPOSAL", "VOTES"],
        &["ID"],
        &decisions.iter().map(row).collect::<Vec<_>>(),
    )
}
