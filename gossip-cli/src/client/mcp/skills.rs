//! Advertises the model's skills (task types) for the whole session, even while it is not requesting a task.

use std::time::Duration;

use gossip_api::current::StandBy;
use gossip_tasks::Skill;
use tokio::sync::watch;
use tokio::time::sleep;

use super::link::Link;
use crate::exit::Failure;
use crate::{output, task};

/// Maximum number of skills of a worker.
const MAX_SKILLS: usize = 16;
/// Pause between two attempts to advertise the skills.
const RETRY: Duration = Duration::from_millis(500);

/// The skills that the model has named, the latest ones last.
pub(super) struct Skills(watch::Sender<Vec<String>>);

impl Skills {
    pub(super) fn new(link: Link) -> Self {
        let (names, changes) = watch::channel(Vec::new());
        task::spawn(advertise(link, changes));
        Self(names)
    }

    /// Adds skills, evicting the least recently named ones above the limit.
    pub(super) fn add(&self, named: &[String]) -> Result<(), Failure> {
        if named.len() > MAX_SKILLS {
            return Err(Failure::input(format!("a worker needs 1 to {MAX_SKILLS} skills")));
        }
        for name in named {
            name.parse::<Skill>().map_err(|error| Failure::input(format!("{name:?}: {error}")))?;
        }
        self.0.send_if_modified(|names| merge(names, named));
        Ok(())
    }

    pub(super) fn all(&self) -> Vec<String> {
        self.0.borrow().clone()
    }
}

/// Returns whether a skill is new.
fn merge(names: &mut Vec<String>, named: &[String]) -> bool {
    let has_new = named.iter().any(|name| !names.contains(name));
    for name in named {
        names.retain(|other| other != name);
        names.push(name.clone());
    }
    names.drain(..names.len().saturating_sub(MAX_SKILLS));
    has_new
}

/// Stands by for the skills until the session ends, and again after each restart of the agent.
async fn advertise(link: Link, mut skills: watch::Receiver<Vec<String>>) -> Option<()> {
    let mut registration = None;
    // Only the first answer for some skills is worth a warning. Later refusals come from an agent that stops.
    let mut is_first = true;
    skills.changed().await.ok()?;
    loop {
        let request = StandBy { can: skills.borrow_and_update().clone() };
        match async { link.client()?.try_stream(&request).await }.await {
            Ok(Ok(lines)) => {
                // The former registration ends only now, so that no skill is missing in between.
                let lines = registration.insert(lines);
                is_first = false;
                tokio::select! {
                    changed = skills.changed() => {
                        changed.ok()?;
                        is_first = true;
                        continue;
                    }
                    () = async { while let Ok(Some(_)) = lines.next().await {} } => {}
                }
            }
            Ok(Err(refusal)) if is_first => {
                output::warn(&format!(
                    "the skills are advertised only while the model is waiting for a task: {}",
                    refusal.message
                ));
                is_first = false;
            }
            Ok(Err(_)) | Err(_) => {}
        }
        sleep(RETRY).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_skill_that_was_not_named_for_the_longest_time_ends_first() {
        let mut names: Vec<String> = (0..MAX_SKILLS).map(|number| number.to_string()).collect();
        assert!(!merge(&mut names, &["0".into()]));
        assert!(merge(&mut names, &["new".into()]));
        assert_eq!(names[0], "2");
        assert_eq!(names[MAX_SKILLS - 2..], ["0", "new"]);
    }
}
