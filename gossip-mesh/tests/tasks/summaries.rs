//! Task counts by skill (task type), and the workloads of other members.

use gossip_mesh::tasks::Submission;
use gossip_mesh::testing::Network;
use gossip_mesh::{BoxError, Bytes};

use crate::S;

#[test]
fn a_wait_counts_from_the_end_of_the_delay_and_only_at_the_owner() {
    Network::run(1, async |net| {
        let [a, b] = net.start(["a", "b"]).await?;
        b.work("x", 1, |_| std::future::pending::<Result<Bytes, BoxError>>())?;
        for delay in [0, 60, 600] {
            a.enqueue(Submission::new("x", "").delay(delay * S)).await?;
        }
        net.sleep(100 * S).await;

        let row = a.tasks_by_skill().remove(0);
        assert_eq!((row.due, row.delayed, row.running, row.oldest_wait.unwrap().as_secs()), (1, 1, 1, 40));
        assert_eq!(b.tasks_by_skill(), []);
        assert_eq!(a.workloads().await[&b.id()].busy, 1);
        net.partition(&["b"]);
        assert!(a.workloads().await.is_empty());
        Ok(())
    });
}

#[test]
fn the_metrics_have_a_bounded_number_of_skills() {
    Network::run(1, async |net| {
        let [a] = net.start(["a"]).await?;
        a.enqueue_all((0..200).map(|number| Submission::new(&format!("s{number}"), ""))).await;
        let page = a.metrics().into_text();
        assert_eq!(page.matches("gossip_skill_oldest_wait_seconds{").count(), 129);
        assert!(page.contains("gossip_skill_tasks{skill=\"(other)\",state=\"due\"} 72\n"), "{page}");
        Ok(())
    });
}
