//! Problems with workers that only the owner of their tasks can see, and only an operator can repair.

use std::collections::BTreeMap;

use gossip_core::{Instant, Node, NodeId, Peer};
use gossip_tasks::Tasks;

use super::{Kind, Problem, names};

pub(crate) fn problems<P: Peer>(node: &Node<P>, tasks: &Tasks, now: Instant) -> impl Iterator<Item = Problem> {
    let failing = describe(node, Kind::WorkerFailing, &tasks.failing_workers(now), |names| {
        let message =
            format!("tasks keep failing on {names}: either the workers there are broken, or the tasks are invalid");
        let next = format!(
            "read the errors in the output of the workers on {names}; repair or stop a broken worker, and cancel \
             invalid tasks, which `gossip tasks` lists; the next successful task there ends this warning"
        );
        (message, next)
    });
    let overdue = describe(node, Kind::TasksOverdue, &tasks.overdue_workers(now), |names| {
        let message = format!("tasks are still running on {names} over a minute after their timeout");
        let next = format!(
            "only the worker process enforces timeouts, so check whether it is suspended or hung on {names}: resume \
             it, or kill it to end those attempts"
        );
        (message, next)
    });
    failing.into_iter().chain(overdue)
}

/// Combines the workers into one warning. `text` receives their names, and returns the message and the advice.
fn describe<P: Peer>(
    node: &Node<P>,
    kind: Kind,
    workers: &BTreeMap<NodeId, Instant>,
    text: impl FnOnce(&str) -> (String, String),
) -> Option<Problem> {
    let since = *workers.values().min()?;
    let ids: Vec<NodeId> = workers.keys().copied().collect();
    let (message, next) = text(&names(node, &ids));
    Some(Problem::warning(kind, Some(since), message, next).with_extent(ids.len()))
}
