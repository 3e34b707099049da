//! Prints a single snapshot of the cluster, as text or JSON.

use std::time::{Duration, Instant};

use gossip_api::current::Status;
use serde_json::{Map, Value, json};

use super::cluster::{Cluster, Row};
use super::rates::{NAMES, Rates};
use super::work::{Table, Work};
use crate::client::Client;
use crate::exit::Failure;
use crate::output::{self, short};

/// Time over which the rates are measured.
const SPAN: Duration = Duration::from_millis(500);
/// Maximum number of rows for members that have left. JSON has all.
const MAX_LEFT: usize = 10;

pub(super) async fn show(client: &Client, json: bool) -> Result<(), Failure> {
    let mut rates = Rates::default();
    rates.add(Instant::now(), &Cluster::look(client).await?.info);
    tokio::time::sleep(SPAN).await;
    let cluster = Cluster::look(client).await?;
    rates.add(Instant::now(), &cluster.info);
    if json { output::json(&object(&cluster, &rates)) } else { print(&cluster, &rates) }
}

fn object(cluster: &Cluster, rates: &Rates) -> Value {
    let rates: Map<String, Value> =
        NAMES.iter().zip(rates.now()).map(|(name, rate)| ((*name).to_string(), rate.into())).collect();
    let member = |row: &Row| {
        json!({
            "name": row.name, "id": row.id, "status": row.status, "addr": row.addr, "zone": row.zone,
            "route": row.route, "rtt_ms": row.rtt_ms, "lacks_writes": row.lacks.map_or(0, |(writes, _)| writes),
        })
    };
    let members: Vec<Value> = cluster.rows.iter().map(member).collect();
    let Work { tasks, task_counts, skills, workers, locks, votes, is_stale, .. } = &cluster.work;
    json!({
        "name": cluster.info.name, "status": cluster.status.json, "rates": rates, "members": members,
        "tasks": tasks, "workers": workers, "locks": locks, "open_votes": votes,
        "task_counts": task_counts, "skills": skills, "stale": is_stale,
    })
}

fn print(cluster: &Cluster, rates: &Rates) -> Result<(), Failure> {
    output::line(&cluster.verdict())?;
    cluster.problems().iter().try_for_each(|problem| output::line(problem))?;
    cluster.work.committee_in_words().iter().try_for_each(|seats| output::line(seats))?;
    let [sent, received, packets_sent, packets_received, writes] = rates.now().map(short);
    output::line(&format!(
        "out {sent}B/s {packets_sent} packets/s, in {received}B/s {packets_received} packets/s, {writes} writes/s\n"
    ))?;
    // The members that have left come last.
    let hidden = cluster.rows.iter().filter(|row| row.status == Status::Left).skip(MAX_LEFT).count();
    let shown = &cluster.rows[..cluster.rows.len() - hidden];
    let rows: Vec<Vec<String>> = shown.iter().map(|row| row.cells().to_vec()).collect();
    output::table(&Row::HEADER, &["RTT"], &rows)?;
    if hidden > 0 {
        output::line(&format!("and {hidden} more that have left; run `gossip members --status left` to list them"))?;
    }
    for Table { caption, header, rows, .. } in cluster.work.tables(&cluster.info) {
        output::line("")?;
        caption.iter().try_for_each(|caption| output::line(caption))?;
        if !rows.is_empty() {
            output::table(header, &[], &rows)?;
        }
    }
    Ok(())
}
