//! Responds to queries by running the `--on-query` commands.

use std::sync::Arc;
use std::time::Duration;

use gossip_mesh::queries::Request;
use gossip_mesh::{BoxError, Mesh};

use super::hooks::{Context, Counts, Hooks, Job, Limits, Outcome};

/// Maximum number of queued queries and requests. Each has at most 64 KiB, so their queue is limited to 64 MiB too.
const MAX_WAITING: usize = 1024;

/// Replaces the handlers of `former` by those of `hooks`.
pub(super) fn serve(mesh: &Mesh, former: &Hooks, hooks: &Hooks, context: &Arc<Context>, counts: &Arc<Counts>) {
    let limits = hooks.limits;
    mesh.set_handler_limits(limits.at_once, limits.waiting.min(MAX_WAITING));
    let removed = former.queries.iter().filter(|rule| hooks.queries.iter().all(|new| new.name != rule.name));
    removed.for_each(|rule| mesh.stop_serving(&rule.name));
    for rule in &hooks.queries {
        let (command, context, counts) = (rule.command.clone(), Arc::clone(context), Arc::clone(counts));
        let handler = move |request: Request| {
            let job = Job {
                command: command.clone(),
                kind: "query",
                input: request.input.into(),
                context: Arc::clone(&context),
            };
            run(job, limits, request.time_left, request.max_output, Arc::clone(&counts))
        };
        mesh.serve(&rule.name, handler).expect("the settings have checked the name");
    }
}

async fn run(job: Job, limits: Limits, left: Duration, max: usize, counts: Arc<Counts>) -> Result<Vec<u8>, BoxError> {
    let limit = limits.time.min(left);
    let (outcome, output) = job.run(limit, limits.grace, Some(max)).await;
    counts.end(outcome);
    match outcome {
        // The member reports that the answer is too long.
        _ if output.len() > max => Ok(output),
        Outcome::Succeeded => Ok(output),
        Outcome::Failed => Err("the handler failed".into()),
        Outcome::TimedOut => Err(format!("the handler took longer than {limit:.1?}").into()),
        Outcome::NotStarted => Err("the handler could not be started".into()),
    }
}
