//! Tasks keep reaching their workers when copies need more bandwidth than `max_bytes_per_second` allows.

use gossip_core::{Config, Instant};
use gossip_sim::lab::{Lab, Step};
use gossip_tasks::{News, Task, Tasks, TasksConfig};

use crate::cluster::{MS, S, skill};

/// Member 0 submits batches of tasks, one per second. Member 1 ends each task immediately.
struct Load {
    max_bytes_per_second: u64,
    input_len: usize,
    batch_len: usize,
    batches: u32,
    seconds: u32,
}

/// The numbers of tasks that have run, and of those that have reached their replicas.
#[derive(Debug, Default)]
struct Progress {
    ran: usize,
    replicated: usize,
}

fn run(load: &Load) -> Progress {
    let mut lab = Lab::with_settings(1, &[("nodes", "3"), ("network.stream", "true")]);
    lab.network.latency = (MS, MS);
    for member in 0..3 {
        let mut config = Config::lan();
        config.max_bytes_per_second = load.max_bytes_per_second;
        config.transport.stream = Some(65_536);
        lab.start(member, 1, config, (member > 0).then_some(0), |node| Tasks::new(node, TasksConfig::default()));
    }
    lab.with(1, |tasks, node, now| tasks.work(node, now, &[skill()], 16).unwrap());
    let begin = 10 * S;
    (0..load.batches).for_each(|batch| lab.after(begin + batch * S, 0));

    let task = Task::new(skill(), &vec![7; load.input_len]);
    let mut progress = Progress::default();
    while let Some(step) = lab.run_until(Instant::ZERO + begin + load.seconds * S) {
        match step {
            Step::Alarm(_) => lab.with(0, |tasks, node, now| {
                (0..load.batch_len).for_each(|_| _ = tasks.submit(node, now, task.clone()).unwrap());
            }),
            Step::News(member) => lab.with(member, |tasks, node, now| {
                while let Some(news) = tasks.poll_news() {
                    match news {
                        News::Run { id, .. } => {
                            progress.ran += 1;
                            tasks.end(node, now, id, Ok(b""));
                        }
                        News::Kept(_) => progress.replicated += 1,
                        _ => {}
                    }
                }
            }),
        };
    }
    progress
}

#[test]
fn a_burst_of_tasks_runs_under_a_low_rate_limit() {
    let progress =
        run(&Load { max_bytes_per_second: 100_000, input_len: 2000, batch_len: 40, batches: 1, seconds: 10 });
    assert_eq!((progress.ran, progress.replicated), (40, 40));
}

#[test]
fn assignments_and_copies_share_an_overloaded_link() {
    let load = Load { max_bytes_per_second: 1_000_000, input_len: 10_000, batch_len: 100, batches: 20, seconds: 20 };
    let progress = run(&load);
    assert!(progress.ran >= 150 && progress.replicated >= 500, "{progress:?}");
}

#[test]
fn small_tasks_keep_running_under_overload() {
    let load = Load { max_bytes_per_second: 200_000, input_len: 500, batch_len: 200, batches: 20, seconds: 20 };
    let progress = run(&load);
    assert!(progress.ran >= 1000 && progress.replicated >= 2000, "{progress:?}");
}
