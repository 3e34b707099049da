//! Large results evict neither idempotency keys nor small tasks.

use std::time::Duration;

use gossip_mesh::ErrorKind;
use gossip_mesh::internal::tasks::SubmissionExt as _;
use gossip_mesh::tasks::{Submission, TasksConfig};
use gossip_mesh::testing::Network;

use crate::sized;

#[test]
fn large_results_go_first_and_their_keys_stay() {
    let folder = tempfile::tempdir().unwrap();
    Network::run(1, async |net| {
        // The default memory limit and all results are scaled down by the same factor.
        let divisor = sized(8, 1);
        let limits = || TasksConfig { max_bytes: TasksConfig::default().max_bytes / divisor, ..TasksConfig::default() };
        let start =
            || net.member("a").task_limits(limits()).max_result_disk_bytes(0).data_dir(folder.path().join("a")).start();
        let mesh = start().await?;
        mesh.work(
            "fill",
            1,
            move |job| async move { Ok(vec![7; 1 + usize::from(job.input[0]) * 1_000_000 / divisor]) },
        )?;
        let keyed = |megabytes: u8| Submission::new("fill", [megabytes]).idempotency_key([megabytes]);
        let generated = Submission::new("fill", [12]).idempotency_key("generated");
        let first = mesh.enqueue_all([keyed(0), keyed(1), keyed(12), generated.clone().with_generated_key()]).await;
        for _ in 0..8 {
            net.sleep(Duration::from_secs(3)).await;
            mesh.submit("fill", vec![10]).await?.result().await?;
        }
        assert!(mesh.problems().iter().any(|problem| problem.kind.name() == "results_dropped"));
        mesh.leave().await;

        let mesh = start().await?;
        for (megabytes, first) in [0, 1, 12].into_iter().zip(first) {
            let again = mesh.enqueue(keyed(megabytes)).await?;
            assert_eq!(again.id(), first?.id());
            let error = again.result().await.err().map(|error| (error.kind, error.message.contains("is gone")));
            assert_eq!(error, (megabytes == 12).then_some((ErrorKind::NotFound, true)));
        }
        assert!(!mesh.enqueue(generated).await?.is_duplicate());
        Ok(())
    });
}
