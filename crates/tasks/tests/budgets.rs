//! Limits and checks that reject task submissions.

use gossip_core::{Config, Identity, Instant, Node, NodeId};
use gossip_tasks::{Extras, SubmitError, Task, Tasks, TasksConfig};

use crate::cluster::{S, skill};

pub(crate) fn alone(config: TasksConfig) -> (Node<u64>, Tasks) {
    let node = Node::new(Identity::new(NodeId::from_name("a"), 1), 1, Config::lan(), [1; 32], Instant::ZERO).unwrap();
    let tasks = Tasks::new(&node, config);
    (node, tasks)
}

#[test]
fn delayed_tasks_have_a_budget_of_their_own_until_they_are_due() {
    let (mut node, mut tasks) = alone(TasksConfig { max_tasks: 2, ..TasksConfig::default() });
    tasks.set_max_delayed(3);
    let mut submit = |at: u32, delay: u32| {
        let mut extras = Extras::default();
        extras.set_delay(delay * S);
        tasks.submit_with(&mut node, Instant::ZERO + at * S, Task::new(skill(), b""), extras).err()
    };
    assert_eq!([10; 4].map(|delay| submit(0, delay)), [None, None, None, Some(SubmitError::TooManyDelayed { max: 3 })]);
    assert_eq!(submit(9, 0), None);
    assert_eq!(submit(10, 0), Some(SubmitError::TooMany { max: 2 }));
}

#[test]
fn an_idempotency_key_of_another_skill_is_refused() {
    let (mut node, mut tasks) = alone(TasksConfig::default());
    let mut extras = Extras::default();
    extras.set_idempotency_key(b"order-17");
    let mut submit = |skill: &str| {
        tasks.submit_with(&mut node, Instant::ZERO, Task::new(skill.parse().unwrap(), b""), extras.clone())
    };
    let first = submit("charge").unwrap();
    assert_eq!(submit("receipt"), Err(SubmitError::KeyInUse { by: first }));
    assert_eq!(submit("charge"), Ok(first));
}
