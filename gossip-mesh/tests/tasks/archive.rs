//! With a data directory, evicted results move to files.

use std::fs;
use std::path::Path;

use gossip_mesh::internal::tasks::MeshTasksExt as _;
use gossip_mesh::tasks::{Submission, TasksConfig, Verdict};
use gossip_mesh::testing::Network;
use gossip_mesh::{BoxError, ErrorKind, Mesh};

use crate::S;

const LEN: usize = 70_000;
const QUOTA: u64 = 1 << 30;

/// Starts a member whose memory holds four results of [`LEN`] bytes.
async fn start(net: &Network, name: &str, folder: &Path, quota: u64) -> gossip_mesh::Result<Mesh> {
    let limits = TasksConfig { max_bytes: 1_000_000, ..TasksConfig::default() };
    net.member(name).task_limits(limits).max_result_disk_bytes(quota).data_dir(folder.join(name)).start().await
}

/// Runs tasks whose results repeat their number `len` times, and returns their ids.
async fn fill(mesh: &Mesh, count: u8, len: usize) -> Result<Vec<String>, BoxError> {
    mesh.work("fill", 1, move |job| async move { Ok(vec![job.input[0]; len]) })?;
    let mut ids = Vec::new();
    for number in 0..count {
        let task = mesh.submit("fill", vec![number]).await?;
        task.result().await?;
        ids.push(task.id().to_string());
    }
    Ok(ids)
}

/// Returns for each task whether its result is available.
async fn available(mesh: &Mesh, ids: &[String], len: usize) -> Vec<bool> {
    let mut found = Vec::new();
    for (number, id) in (0..=u8::MAX).zip(ids) {
        let result = mesh.task(id).unwrap().result().await;
        match &result {
            Ok(result) => assert!(*result == vec![number; len], "{id} has another result"),
            Err(error) => assert_eq!(error.kind, ErrorKind::NotFound, "{error}"),
        }
        found.push(result.is_ok());
    }
    found
}

fn reports_drops(mesh: &Mesh) -> bool {
    mesh.problems().iter().any(|problem| problem.kind.name() == "results_dropped")
}

fn file_count(folder: &Path) -> usize {
    fs::read_dir(folder.join("a/results")).unwrap().count()
}

// `Network::run` stops a test after an hour, which is the retention time.
#[tokio::test(start_paused = true)]
async fn results_survive_a_crash_until_their_retention_ends() -> Result<(), BoxError> {
    let folder = tempfile::tempdir().unwrap();
    let net = Network::new(1);
    let a = start(&net, "a", folder.path(), QUOTA).await?;
    let ids = fill(&a, 12, LEN).await?;
    assert_eq!(available(&a, &ids, LEN).await, [true; 12]);
    a.task(&ids[0])?.rate(Verdict::Good).await?;
    assert!(!reports_drops(&a));
    let files = file_count(folder.path());
    net.crash(&a).await;

    let a = start(&net, "a", folder.path(), QUOTA).await?;
    net.sleep(3000 * S).await;
    assert_eq!(available(&a, &ids, LEN).await, [true; 12]);
    assert_eq!((file_count(folder.path()), reports_drops(&a)), (files, false));

    net.sleep(601 * S).await;
    assert_eq!(available(&a, &ids, LEN).await, [false; 12]);
    assert_eq!((file_count(folder.path()), reports_drops(&a)), (0, false));
    Ok(())
}

#[test]
fn a_member_without_a_copy_fetches_results_from_the_disk_of_another() {
    for len in [LEN, 50_000] {
        let folder = tempfile::tempdir().unwrap();
        Network::run(1, async |net| {
            let a = start(&net, "a", folder.path(), QUOTA).await?;
            let ids = fill(&a, 25, len).await?;
            let [b] = net.start(["b"]).await?;
            assert_eq!(available(&b, &ids, len).await, [true; 25]);
            Ok(())
        });
    }
}

#[test]
fn a_fetched_result_stays_in_memory_until_its_caller_has_read_it() {
    let folder = tempfile::tempdir().unwrap();
    Network::run(1, async |net| {
        let a = start(&net, "a", folder.path(), QUOTA).await?;
        let ids = fill(&a, 20, LEN).await?;
        let limits = TasksConfig { max_bytes: 1_000_000, ..TasksConfig::default() };
        let b = net.member("b").task_limits(limits).start().await?;
        net.sleep(10 * S).await;

        // The oldest result would be the first to make way for the next one.
        let queue = b.task_queue();
        let [oldest, next] = [0, 1].map(|at| queue.find(&ids[at]).unwrap());
        queue.fetch(oldest).await;
        queue.fetch(next).await;
        assert!(queue.load(oldest).await?.is_some() && queue.load(next).await?.is_some());
        Ok(())
    });
}

#[test]
fn the_quota_drops_the_oldest_results_and_reports_them() {
    let folder = tempfile::tempdir().unwrap();
    Network::run(1, async |net| {
        let a = start(&net, "a", folder.path(), 3 * LEN as u64).await?;
        let ids = fill(&a, 12, LEN).await?;
        let found = available(&a, &ids, LEN).await;
        assert!(found.is_sorted() && !found[0] && found[6], "{found:?}");
        assert_eq!((file_count(folder.path()), reports_drops(&a)), (3, true));
        Ok(())
    });
}

#[test]
fn results_outlast_a_backlog_that_needs_all_the_memory() {
    let folder = tempfile::tempdir().unwrap();
    Network::run(1, async |net| {
        let a = start(&net, "a", folder.path(), QUOTA).await?;
        let ids = fill(&a, 5, 10).await?;
        while a.enqueue(Submission::new("later", vec![0; 50_000])).await.is_ok() {}
        assert!(a.task_queue().inspect(|view| view.tasks().iter().all(|(_, record)| !record.has_ended())));
        a.leave().await;

        let a = start(&net, "a", folder.path(), QUOTA).await?;
        assert_eq!(available(&a, &ids, 10).await, [true; 5]);
        Ok(())
    });
}

#[test]
fn a_failed_write_is_reported_and_stops_no_task() {
    let folder = tempfile::tempdir().unwrap();
    Network::run(1, async |net| {
        let a = start(&net, "a", folder.path(), QUOTA).await?;
        fs::write(folder.path().join("a/results"), "not a directory")?;
        let ids = fill(&a, 8, LEN).await?;
        assert!(!available(&a, &ids, LEN).await[0] && reports_drops(&a));
        Ok(())
    });
}

#[test]
fn results_survive_the_replacement_of_every_member() {
    for len in [LEN, 50_000] {
        let folder = tempfile::tempdir().unwrap();
        Network::run(1, async |net| {
            let mut members = Vec::new();
            for name in ["a", "b", "c"] {
                members.push(start(&net, name, folder.path(), QUOTA).await?);
            }
            net.sleep(10 * S).await;
            let ids = fill(&members[0], 24, len).await?;

            for name in ["d", "e", "f"] {
                members.push(start(&net, name, folder.path(), QUOTA).await?);
                net.sleep(10 * S).await;
                let owed = members.remove(0).leave_for_good().await;
                assert!(owed.is_empty(), "{owed:?}");
            }
            assert_eq!(available(&members[2], &ids, len).await, [true; 24]);
            Ok(())
        });
    }
}

#[test]
fn a_drain_reports_archived_results_unless_a_member_with_a_disk_has_them() {
    for has_disk in [true, false] {
        let folder = tempfile::tempdir().unwrap();
        Network::run(1, async |net| {
            let a = start(&net, "a", folder.path(), QUOTA).await?;
            let ids = fill(&a, 12, LEN).await?;
            let limits = TasksConfig { max_bytes: 1_000_000, ..TasksConfig::default() };
            let b = if has_disk {
                start(&net, "b", folder.path(), QUOTA).await?
            } else {
                net.member("b").task_limits(limits).start().await?
            };
            net.sleep(10 * S).await;

            let owed = a.drain().await;
            assert_eq!(owed.is_empty(), has_disk, "{owed:?}");
            assert_eq!(available(&b, &ids, LEN).await == [true; 12], has_disk);
            Ok(())
        });
    }
}

#[test]
fn a_restart_sends_no_archived_results_that_a_replica_already_has() {
    let folder = tempfile::tempdir().unwrap();
    Network::run(1, async |net| {
        let a = start(&net, "a", folder.path(), QUOTA).await?;
        let _b = start(&net, "b", folder.path(), QUOTA).await?;
        net.sleep(10 * S).await;
        let ids = fill(&a, 12, LEN).await?;
        let c = start(&net, "c", folder.path(), QUOTA).await?;
        net.sleep(10 * S).await;

        assert!(a.drain().await.is_empty());
        let queue = c.task_queue();
        assert!(queue.load(queue.find(&ids[0]).unwrap()).await?.is_none());
        assert_eq!(available(&c, &ids, LEN).await, [true; 12]);
        Ok(())
    });
}
