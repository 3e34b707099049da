//! Fuzz target for tasks: any messages from other members, between submissions, results and restarts.

use std::time::Duration;

use gossip_core::direct::Direct;
use gossip_core::{Config, Event, Identity, Instant, Layer, Node, NodeId};
use gossip_tasks::{News, Task, Tasks, TasksConfig};

use crate::input::Input;

/// Maximum memory for tasks. It is low, so that inputs reach it.
const MAX_BYTES: usize = 20_000;

/// Hands a worker among three other members the messages of the input. Returns the number of tasks that it started.
///
/// # Panics
/// If the tasks panic, cannot read what they have saved, or want to be called again and again.
pub fn tasks(bytes: &[u8]) -> usize {
    let mut input = Input(bytes);
    let identity = |number: usize| Identity::new(NodeId::from_bytes([number as u8; 16]), 1);
    let (mut now, skill) = (Instant::ZERO, || "s".parse().expect("a word"));
    let mut node = Node::new(identity(0), 0, Config::lan(), [0; 32], now).expect("the configuration is valid");
    node.assume(now, (1..4).map(|number| (identity(number), number as u64)));
    let start = |node: &mut Node<u64>, now| {
        let mut tasks = Tasks::new(node, TasksConfig { max_bytes: MAX_BYTES, ..TasksConfig::default() });
        tasks.work(node, now, &[skill()], 2).expect("the map has room");
        tasks
    };
    let (mut tasks, mut started) = (start(&mut node, now), Vec::new());
    while !input.is_empty() {
        match input.below(8) {
            0 => now = now + Duration::from_millis(input.number().min(100_000_000)),
            1 => _ = tasks.submit(&mut node, now, Task::new(skill(), input.bytes(255))),
            2 => started.last().into_iter().for_each(|id| tasks.end(&mut node, now, *id, Ok(b"done"))),
            3 => {
                let saved = tasks.save(now);
                tasks = start(&mut node, now);
                tasks.restore(&mut node, now, Duration::ZERO, &saved).expect("a member can read its own tasks");
            }
            _ => {
                let (from, port) = (identity(1 + input.below(3)), Layer::<u64>::port(&tasks));
                tasks.handle_event(
                    &mut node,
                    now,
                    &Event::Direct(Direct { from, port, data: input.bytes(255).into() }),
                );
            }
        }
        let mut calls = 0;
        while Layer::<u64>::poll_timeout(&tasks).is_some_and(|due| due <= now) {
            tasks.handle_timeout(&mut node, now);
            calls += 1;
            assert!(calls < 1000, "a deadline never passes");
        }
        while let Some(news) = tasks.poll_news() {
            if let News::Run { id, .. } = news {
                started.push(id);
            }
        }
    }
    started.len()
}
