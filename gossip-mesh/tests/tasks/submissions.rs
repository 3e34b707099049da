//! The options of a submission.

use gossip_mesh::ErrorKind;
use gossip_mesh::internal::tasks::MeshTasksExt as _;
use gossip_mesh::queries::Query;
use gossip_mesh::tasks::Submission;
use gossip_mesh::testing::Network;
use tokio::time::timeout;

use crate::S;

#[test]
fn a_typed_task_has_a_delay_and_an_idempotency_key() {
    Network::run(1, async |net| {
        let [a] = net.start(["a"]).await?;
        let double = a.typed_skill::<u32, u32>("double");
        double.work(1, |job| async move { Ok(2 * job.input) })?;
        let options = |task: Submission| task.delay(60 * S).idempotency_key("k");
        let first = double.enqueue(1, options).await?;
        let second = double.enqueue(1, options).await?;

        assert!(!first.is_duplicate() && second.is_duplicate());
        assert_eq!(second.result().await?, 2);
        assert!(net.elapsed() >= 60 * S);
        assert_eq!(a.enqueue(options(Submission::new("other", ""))).await.unwrap_err().kind, ErrorKind::Conflict);
        // The input of a task that is done is no longer stored.
        let error = double.enqueue(5, options).await.unwrap_err();
        assert!(error.kind == ErrorKind::Conflict && error.message.contains(&first.id().to_string()), "{error}");
        Ok(())
    });
}

#[test]
fn a_task_outlasts_an_outage_of_minutes_by_default() {
    Network::run(1, async |net| {
        let [a] = net.start(["a"]).await?;
        a.work(
            "store",
            1,
            |job| async move { if job.attempt > 10 { Ok("stored") } else { Err("it is down".into()) } },
        )?;
        assert_eq!(a.submit("store", "").await?.result().await?, "stored");
        assert!(net.elapsed() > 180 * S);
        Ok(())
    });
}

#[test]
fn a_query_rejects_two_values_of_one_tag() {
    Network::run(1, async |net| {
        let [a] = net.start(["a"]).await?;
        let query = |second| a.query(Query::new("load", "").tag("role", "db").tag("role", second));
        assert_eq!(query("web").err().map(|error| error.kind), Some(ErrorKind::Invalid));
        assert!(query("db").is_ok());
        Ok(())
    });
}

#[test]
fn an_invalid_option_is_refused() {
    Network::run(1, async |net| {
        let [a] = net.start(["a"]).await?;
        let task = || Submission::new("x", "");
        for invalid in [
            task().delay(Submission::MAX_DELAY + S),
            task().idempotency_key(""),
            task().once().retries(1),
            task().retries(1).once(),
            task().skill("?"),
            task().tag("role", "db").tag("role", "web"),
            task().routing_key(""),
            task().min_trust(f64::NAN),
        ] {
            assert_eq!(a.enqueue(invalid.clone()).await.unwrap_err().kind, ErrorKind::Invalid, "{invalid:?}");
        }
        Ok(())
    });
}

#[test]
fn a_returned_task_of_another_member_can_be_awaited() {
    Network::run(1, async |net| {
        let [a, b] = net.start(["a", "b"]).await?;
        a.found_committee(["a"]).await?;
        let payment = Submission::new("pay", "x").once().idempotency_key("k");
        let first = a.enqueue(payment.clone()).await?;
        let second = b.enqueue(payment.clone()).await?;
        assert!(second.is_duplicate() && second.id() == first.id());

        let mut batch = b.task_queue().enqueue_all(vec![payment]).await?.unwrap();
        a.work("pay", 1, |job| async move { Ok(job.input) })?;
        while !timeout(60 * S, batch.next()).await?.unwrap()[&first.id()].has_ended {}
        assert_eq!(second.result().await?, "x");
        Ok(())
    });
}

#[test]
fn entries_after_a_rejected_one_say_where_the_batch_stopped() {
    Network::run(1, async |net| {
        let [a] = net.start(["a"]).await?;
        let keyed = |route: &str| Submission::new("backup", "").routing_key(route).idempotency_key("monday");
        let mut results = a.enqueue_all([keyed("u1"), keyed("u2"), Submission::new("backup", "")]).await;

        let first = results.remove(0)?.id().to_string();
        let errors: Vec<_> = results.into_iter().filter_map(Result::err).map(|error| error.message).collect();
        assert!(errors[0].contains(&first), "{errors:?}");
        assert_eq!(errors[1], "not submitted, because the batch stopped at index 1");
        Ok(())
    });
}
