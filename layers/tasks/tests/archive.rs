//! The order in which the journal and the archive store an evicted result.

use gossip_core::{Instant, Node};
use gossip_tasks::{ArchiveJob, Task, Tasks, TasksConfig};

use crate::budgets::alone;
use crate::cluster::skill;

const NOW: Instant = Instant::ZERO;

fn restored(saved: &[Vec<u8>]) -> Tasks {
    let (mut node, mut tasks) = alone(TasksConfig::default());
    for bytes in saved {
        tasks.restore(&mut node, NOW, std::time::Duration::ZERO, bytes).unwrap();
    }
    tasks
}

fn submit(node: &mut Node<u64>, tasks: &mut Tasks) -> gossip_tasks::TaskId {
    tasks.submit(node, NOW, Task::new(skill(), &[7; 6000])).unwrap()
}

#[test]
fn an_evicted_record_stays_in_the_journal_until_its_file_is_durable() {
    for is_saved_before_eviction in [false, true] {
        let (mut node, mut tasks) = alone(TasksConfig { max_bytes: 10_000, ..TasksConfig::default() });
        tasks.enable_archive(1 << 20);
        tasks.track_changes();
        let mut journal = Vec::new();
        let first = submit(&mut node, &mut tasks);
        tasks.cancel(&mut node, NOW, first);
        if is_saved_before_eviction {
            journal.extend(tasks.save_changes(NOW));
        }

        submit(&mut node, &mut tasks);
        assert!(matches!(tasks.poll_archive_job(NOW, 0), Some(ArchiveJob::Write { .. })));
        journal.extend(tasks.save_changes(NOW));
        for saved in [journal.clone(), vec![tasks.save(NOW)]] {
            assert_eq!(restored(&saved).get(first).map(|record| record.task.payload.len()), Some(6000));
        }

        tasks.handle_archive_job(&mut node, NOW, Some(&[]));
        journal.extend(tasks.save_changes(NOW));
        let after = restored(&journal);
        assert!(tasks.is_archived(first) && after.get(first).is_none() && after.receipt(first).is_some());
    }
}
