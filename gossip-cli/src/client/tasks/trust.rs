//! Commands `trust`, `owners` and `task rate`.

use gossip_api::current::{self as api, Experience, GetOwners, GetTrust, Opinion, RateTask, TrustScore};

use crate::args::{OwnersArgs, TrustArgs, Verdict};
use crate::client::http::Client;
use crate::exit::Failure;
use crate::output::{self, printable};

pub(super) async fn rate(client: &Client, task: String, verdict: Verdict, json: bool) -> Result<(), Failure> {
    let verdict = if verdict == Verdict::Good { api::Rating::Good } else { api::Rating::Bad };
    let rated = client.call(&RateTask { task, verdict }).await?;
    rated.show(json, |it| output::line(&format!("{} has the score {:.2} now", printable(&it.worker), it.score)))
}

pub(in crate::client) async fn trust(client: &Client, args: TrustArgs, json: bool) -> Result<(), Failure> {
    let request = GetTrust { member: args.name };
    client.call(&request).await?.show(json, |answer| match answer.members.first() {
        Some(score) if request.member.is_some() => explain(score),
        _ => {
            let row = |it: &TrustScore| {
                let [score, own, others] = [Some(it.score), it.own, it.others].map(number);
                vec![it.name.clone(), score, own, others, it.opinions_count.to_string(), remark(it).into()]
            };
            let (header, rows) = (["NAME", "SCORE", "OWN", "OTHERS", "OPINIONS", ""], answer.members.iter().map(row));
            output::table(&header, &header[1..5], &rows.collect::<Vec<_>>())
        }
    })
}

fn explain(it: &TrustScore) -> Result<(), Failure> {
    let Experience { done, failed, good, bad } = it.experience;
    let own = it.own.map_or("no experience, which counts as 0.50".into(), |own| {
        format!(
            "{own:.2} from recent tasks: {done:.1} done, {failed:.1} failed, {good:.1} rated good, {bad:.1} rated bad"
        )
    });
    let others = it.others.map_or("no opinions".into(), |others| {
        format!("{others:.2}, which is {:.0} % of the score", 100.0 * it.others_weight)
    });
    output::line(format!("{} has the score {:.2}  {}", printable(&it.name), it.score, remark(it)).trim_end())?;
    output::line(&format!("own     {own}\nothers  {others}"))?;
    if it.opinions.is_empty() {
        return Ok(());
    }
    let row = |Opinion { from, score, weight, rated }: &Opinion| {
        vec![from.clone(), number(Some(*score)), number(Some(*weight)), if *rated { "verdicts" } else { "runs" }.into()]
    };
    output::line("")?;
    output::table(
        &["FROM", "SCORE", "WEIGHT", "BY"],
        &["SCORE", "WEIGHT"],
        &it.opinions.iter().map(row).collect::<Vec<_>>(),
    )
}

fn number(value: Option<f64>) -> String {
    value.map_or("-".into(), |value| format!("{value:.2}"))
}

fn remark(score: &TrustScore) -> &'static str {
    match (score.lied, score.avoided) {
        (true, _) => "avoided: the committee has proof of Byzantine behaviour",
        (_, true) => "avoided for wrong results",
        _ => "",
    }
}

pub(in crate::client) async fn owners(client: &Client, args: OwnersArgs, json: bool) -> Result<(), Failure> {
    let OwnersArgs { key, can, filter, limit } = args;
    let request = GetOwners { key, can, tag: filter.tag, share: filter.share.map(u64::from), limit: Some(limit) };
    client.call(&request).await?.show(json, |answer| {
        if answer.owners.is_empty() {
            return Err(Failure::failed("no live member has these skills and tags")
                .hint("run `gossip workers` to list the workers"));
        }
        answer.owners.iter().try_for_each(|owner| output::line(&printable(&owner.name)))
    })
}
