//! Command `workers`, and the busy slots of a worker.

use std::fmt;

use gossip_api::current::{GetInfo, Info, ListWorkers, Worker};

use super::result::seconds;
use crate::client::http::Client;
use crate::exit::Failure;
use crate::output;

/// The busy slots of a worker. Without an answer of the worker, an agent knows only the runs of its own tasks there.
#[derive(Clone, Copy)]
pub(crate) struct BusySlots {
    pub(crate) slots: usize,
    /// Whether no further slot can be busy.
    pub(crate) is_exact: bool,
}

impl BusySlots {
    /// Explains the mark of a number that is not exact.
    pub(crate) const LEGEND: &str = "+: may also be running tasks from other members";

    pub(crate) fn of(worker: &Worker, agent: &Info) -> Self {
        let is_local = worker.id == agent.id;
        let running = worker.busy.unwrap_or(if is_local { agent.tasks.running } else { worker.running });
        let all = worker.slots as usize;
        Self { slots: running.min(all), is_exact: worker.busy.is_some() || is_local || running >= all }
    }
}

impl fmt::Display for BusySlots {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}{}", self.slots, if self.is_exact { "" } else { "+" })
    }
}

pub(in crate::client) async fn workers(client: &Client, json: bool) -> Result<(), Failure> {
    let answer = client.call(&ListWorkers).await?;
    if json {
        return output::json(&answer.json);
    }

    let agent = client.call(&GetInfo).await?;
    let rows: Vec<Vec<String>> = answer.workers.iter().map(|worker| row(worker, &agent)).collect();
    let header = ["NAME", "CAN", "SLOTS", "DONE", "FAILED", "LOST", "TYPICAL", "BUSY", ""];
    output::table(&header, &header[2..8], &rows)?;
    if answer.workers.iter().any(|worker| !BusySlots::of(worker, &agent).is_exact) {
        output::note(BusySlots::LEGEND);
    }
    Ok(())
}

fn row(worker: &Worker, agent: &Info) -> Vec<String> {
    let notes = [
        worker.avoided.then_some("avoided: see `gossip trust`"),
        worker.hot.then_some("hot (above its CPU load limit)"),
    ];
    vec![
        worker.name.clone(),
        worker.can.join(","),
        worker.slots.to_string(),
        format!("{:.0}", worker.done),
        format!("{:.0}", worker.failed),
        format!("{:.0}", worker.lost),
        worker.typical_ms.map_or("-".into(), seconds),
        BusySlots::of(worker, agent).to_string(),
        notes.into_iter().flatten().collect::<Vec<_>>().join("; "),
    ]
}
