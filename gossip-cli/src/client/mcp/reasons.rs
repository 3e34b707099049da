//! Adds context for the model to the agent's explanation of why a task is still waiting.

use std::collections::BTreeSet;

use gossip_api::current::{ListWorkers, WhyKind, Worker};
use serde_json::Value;

use super::mesh::Mesh;

/// Maximum number of skills that a task names as existing.
const MAX_SKILLS: usize = 20;
/// Maximum number of neighbouring letters that a typing error changes.
const MAX_TYPO: usize = 2;
const NOT_ASKING: &str = "its workers have no running tasks, but currently ask for none: a model receives a task when \
                          it next calls `wait`";

impl Mesh {
    /// Improves the reasons of the waiting tasks. They stay as they are if the agent does not list its workers.
    pub(super) async fn explain(&self, tasks: &mut [Value]) {
        let waits = |task: &Value| task["state"] == "waiting";
        if tasks.iter().any(waits)
            && let Ok(found) = self.request(&ListWorkers).await
        {
            tasks.iter_mut().filter(|task| waits(task)).for_each(|task| explain(task, &found.workers));
        }
    }
}

fn explain(task: &mut Value, workers: &[Worker]) {
    let skill = task["can"].as_str().unwrap_or_default().to_owned();
    let able: Vec<&Worker> = workers.iter().filter(|worker| worker.can.contains(&skill)).collect();
    if able.is_empty() {
        let existing: BTreeSet<&str> = workers.iter().flat_map(|worker| &worker.can).map(String::as_str).collect();
        if let Some(similar) = existing.iter().find(|other| is_similar(&skill, other)) {
            task["similar_skill"] = (*similar).into();
        }
        task["existing_skills"] = existing.into_iter().take(MAX_SKILLS).collect();
    } else if able.iter().all(|worker| worker.busy == Some(0) && worker.running == 0)
        && task["why_kind"] == WhyKind::Busy.name()
    {
        task["why"] = NOT_ASKING.into();
    }
}

/// Whether one name has the other in it, or differs from it in one place.
fn is_similar(one: &str, other: &str) -> bool {
    let one = one.to_lowercase();
    let other = other.to_lowercase();
    let start = one.bytes().zip(other.bytes()).take_while(|(a, b)| a == b).count();
    let end = one.bytes().rev().zip(other.bytes().rev()).take_while(|(a, b)| a == b).count();
    let is_typo = start + end + MAX_TYPO >= one.len().max(other.len());
    one.len().min(other.len()) > MAX_TYPO && (is_typo || one.contains(&other) || other.contains(&one))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistyped_skill_is_similar_and_another_one_is_not() {
        assert!(["reveiw", "Review", "revew", "code-review"].iter().all(|skill| is_similar(skill, "review")));
        assert!(!["render", "e", "translate"].iter().any(|skill| is_similar(skill, "review")));
    }
}
