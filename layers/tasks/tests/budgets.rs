//! Limits and checks that reject task submissions.

use gossip_core::{Config, Identity, Instant, Node, NodeId};
use gossip_tasks::{Extras, Needs, SubmitError, Task, Tasks, TasksConfig};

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

#[test]
fn an_idempotency_key_with_other_needs_is_refused() {
    let changes: [fn(&mut Needs); 6] = [
        |needs| _ = needs.tags.insert("host".into(), "e".into()),
        |needs| needs.key = Some("u2".into()),
        |needs| needs.min_trust = 0.5,
        |needs| needs.share = 100,
        |needs| needs.skills.truncate(1),
        |needs| *needs = Needs::default(),
    ];
    for task in [Task::new(skill(), b""), Task { retries: 0, needs_permit: true, ..Task::new(skill(), b"") }] {
        let (mut node, mut tasks) = alone(TasksConfig::default());
        let mut submit = |change: fn(&mut Needs)| {
            let mut needs = Needs::default();
            needs.skills = vec!["gpu".parse().unwrap(), "ssd".parse().unwrap()];
            needs.tags.insert("host".into(), "d".into());
            change(&mut needs);

            let mut extras = Extras::default();
            extras.set_idempotency_key(b"monday");
            extras.set_needs(&needs).unwrap();
            tasks.submit_with(&mut node, Instant::ZERO, task.clone(), extras)
        };
        let first = submit(|_| ()).unwrap();
        assert_eq!(changes.map(&mut submit), [Err(SubmitError::KeyInUse { by: first }); 6]);
        assert_eq!([submit(|_| ()), submit(|needs| needs.skills.reverse())], [Ok(first); 2]);
    }
}
