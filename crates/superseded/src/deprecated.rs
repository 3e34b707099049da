//! Hidden items that a release has deprecated. They already caused a warning in that release.

#![allow(deprecated)]

use std::time::Duration;

use gossip_api::Route;
#[allow(unused_imports, reason = "an import is enough to show that a type exists")]
use gossip_api::{
    AddPart, AgreedKeys, BatchEvent, Decisions, EndTask, EndTasks, Error, ErrorAnswer, Health, LaterOperation, Locks,
    Member, Members, NewTask, NewTasks, Operation, Request, RunEnd, RunEnds, SetCommittee, SetSlots, SubmitTask,
    SubmitTasks, Task, TaskAccepted, TaskEnded, TaskRefused, Tasks, Worker, Workers,
};
use gossip_mesh::tasks::{self, Extras, Needs, Submitted};
use gossip_mesh::transport::Address;
use gossip_mesh::{Mesh, Result};

fn route_fields(route: &Route) -> (Operation, Option<LaterOperation>) {
    (route.operation, route.later_operation)
}

async fn submissions<P: Address>(mesh: &Mesh<P>, task: tasks::Task, needs: &Needs) {
    let _: Result<Submitted<P>> = mesh.submit_task(task.clone()).await;
    let _: Result<Submitted<P>> = mesh.submit_after(task.clone(), Duration::ZERO).await;
    let _: Result<Submitted<P>> = mesh.submit_with(task.clone(), needs).await;
    let _: Vec<Result<Submitted<P>>> = mesh.submit_all([(task, Extras::default())]).await;
    let _ = mesh.typed_skill::<u8, u8>("skill").submit_with(1, |task| task.retries = 0).await;
}
