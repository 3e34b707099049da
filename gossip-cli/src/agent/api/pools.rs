//! Worker pools, which multiplex all workers of a client process over one stream.

use std::collections::{BTreeMap, BTreeSet};

use gossip_api::current::{self as api, OpenPool, Pool, PoolOrder, PoolRun, PoolStop, UpdatePool};
use gossip_core::kv::KvError;
use gossip_mesh::internal::tasks::Order;
use gossip_tasks::{PoolError, PoolState, PoolWorker, Ticket};

use super::error::{ApiError, of_key};
use super::http::stream::{self, Stream, Writer};
use super::state::State;
use super::tasks::{describe_run, worker_skills};
use crate::{mesh_error, task};

const MAX_WORKERS: usize = 1024;

/// Streams the orders of a new pool, as long as the process reads.
pub(super) fn open(state: &State, request: &OpenPool) -> Result<Stream<PoolOrder>, ApiError> {
    let queue = state.tasks.clone();
    let (pool, mut orders) = queue.open_pool(request.outlives_agent).ok_or_else(|| of_key("work", KvError::Leaving))?;
    let start = PoolOrder::Start(filled!(Pool { pool: format!("{}.{pool}", state.run()) }));

    let (mut to, lines) = stream::writer();
    task::spawn(async move {
        to.write(&start, None).await;
        let mut batch = Vec::new();
        while to.flush().await {
            tokio::select! {
                _ = orders.recv_many(&mut batch, usize::MAX) => {}
                () = to.closed() => {}
            }
            if batch.is_empty() {
                break;
            }
            for (worker, order) in batch.drain(..) {
                write_order(&mut to, worker, order).await;
            }
        }
        queue.close_pool(pool);
    });
    Ok(lines)
}

async fn write_order(to: &mut Writer<PoolOrder>, worker: u32, order: Order) {
    match order {
        Order::Run { id, start, task } => {
            let ticket = Ticket::new(id, start, &task).to_string();
            let run = filled!(PoolRun { worker, ticket, run: describe_run(id, start, &task) });
            to.write(&PoolOrder::Run(run), Some(("data", &task.payload))).await;
        }
        Order::Stop(id) => to.write(&PoolOrder::Stop(filled!(PoolStop { worker, task: id.to_string() })), None).await,
    }
}

pub(super) async fn update(state: &State, request: UpdatePool) -> Result<Pool, ApiError> {
    let pool = find(state, &request.pool)?;
    if request.workers.len() > MAX_WORKERS {
        return Err(ApiError::input(format!("a pool can have at most {MAX_WORKERS} workers")));
    }
    let mut workers = BTreeMap::new();
    for worker in &request.workers {
        if workers.insert(worker.worker, read_worker(worker)?).is_some() {
            return Err(ApiError::input(format!("duplicate worker number {}", worker.worker)));
        }
    }

    let limits: BTreeSet<u8> = request.workers.iter().filter_map(|worker| worker.max_load).collect();
    for limit in limits {
        state.tasks.meter_pool(pool, limit).await.map_err(mesh_error::failure)?;
    }

    let wanted = filled!(PoolState { workers, slots: request.slots, is_stopping: request.stopping });
    match state.tasks.update_pool(pool, &wanted) {
        Ok(()) => Ok(filled!(Pool { pool: request.pool })),
        Err(PoolError::Closed) => Err(closed(&request.pool)),
        Err(PoolError::Advert(error)) => Err(of_key("work", error)),
        Err(error) => {
            Err(ApiError::input(error.to_string()).hint("stop another worker, or start an additional member"))
        }
    }
}

fn read_worker(worker: &api::PoolWorker) -> Result<PoolWorker, ApiError> {
    let runs = worker.runs.iter().map(|text| Ticket::parse(text)).collect::<Option<_>>().ok_or_else(|| {
        ApiError::input(format!("worker {} has an invalid ticket", worker.worker))
            .hint("pass the `ticket` field of the `run` event")
    })?;
    Ok(filled!(PoolWorker {
        skills: worker_skills(&worker.can)?,
        slots: worker.slots,
        max_load: worker.max_load,
        runs
    }))
}

/// Returns the number of an open pool.
pub(super) fn find(state: &State, id: &str) -> Result<u64, ApiError> {
    let number = id.strip_prefix(&state.run()).and_then(|rest| rest.strip_prefix('.')?.parse().ok());
    let is_open = |pool: &u64| state.tasks.inspect(|view| view.tasks().pool_seats(*pool).is_some());
    number.filter(is_open).ok_or_else(|| closed(id))
}

fn closed(id: &str) -> ApiError {
    ApiError::not_found(format!("the pool {id:?} is not open"))
        .hint("open a new pool, and list the runs that are still in progress")
}
