//! The task queue.

use gossip_mesh::Mesh;
use gossip_mesh::tasks::{Submission, Submitted};

use super::{cost_of_monitoring, start};
use crate::meter::{cost, cost_of_each, expect_count};
use crate::table::Table;
use crate::{Result, VALUE};

/// The usual number of tasks.
const TASKS: usize = 300;

async fn submit(mesh: &Mesh, skill: &str, count: usize) -> Result<Vec<Submitted>> {
    let submitted = mesh.enqueue_all((0..count).map(|_| Submission::new(skill, VALUE))).await;
    Ok(submitted.into_iter().collect::<gossip_mesh::Result<_>>()?)
}

async fn run(mesh: &Mesh, count: usize) -> Result {
    for task in submit(mesh, "echo", count).await? {
        expect_count(task.result().await?.len(), VALUE.len())?;
    }
    Ok(())
}

pub(super) async fn tasks(table: &mut Table) {
    let batch = async |count| {
        let [a, b] = start().await?;
        let _worker = b.work("echo", 32, |job| async move { Ok(job.input) })?;
        cost(count, run(&a, count)).await
    };
    table.row("run N tasks, per task", TASKS, batch).await;

    let one = async |waiting| {
        let [a, b] = start().await?;
        let _worker = b.work("echo", 32, |job| async move { Ok(job.input) })?;
        let _waiting = submit(&a, "unserved", waiting).await?;
        cost_of_each(50, async |_| run(&a, 1).await).await
    };
    table.row("run a task, among N waiting ones", TASKS, one).await;

    let cancel = async |count| {
        let [mesh] = start().await?;
        let tasks = submit(&mesh, "unserved", count).await?;
        cost_of_each(count, async |number| {
            tasks[number].cancel();
            expect_count(tasks[number].result().await.iter().len(), 0)
        })
        .await
    };
    table.row("cancel N tasks, per task", TASKS, cancel).await;

    let monitoring = async |waiting| {
        let [mesh] = start().await?;
        let _waiting = submit(&mesh, "unserved", waiting).await?;
        cost_of_monitoring(&mesh).await
    };
    table.row("problems and metrics, among N waiting tasks", TASKS, monitoring).await;
}
