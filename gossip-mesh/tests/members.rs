//! Membership, startup, shutdown and the test kit.

use gossip_core::aggregate::Values;
use gossip_mesh::health::Kind;
use gossip_mesh::members::MemberChange::{Down, Left, Up, Updated};
use gossip_mesh::testing::Network;
use gossip_mesh::{ErrorKind, Mesh, Result};

use crate::S;

/// An application's own async code: it counts the seconds that it has run.
async fn service(node: Mesh) -> Result<()> {
    for _ in 0..30 {
        tokio::time::sleep(S).await;
        node.counter("seconds").add(1).await?;
    }
    Ok(())
}

#[test]
fn three_members_of_a_service_run_through_a_partition_in_ten_lines() {
    Network::run(1, async |net| {
        let nodes = net.start(["a", "b", "c"]).await?;
        net.partition(&["a"]);
        nodes.iter().for_each(|node| drop(tokio::spawn(service(node.clone()))));
        net.sleep(60 * S).await;
        assert_eq!(nodes.each_ref().map(|node| node.counter("seconds").get()), [30, 60, 60].map(Ok));
        net.heal();
        net.until(|| nodes.iter().all(|node| node.counter("seconds").get() == Ok(90))).await;
        Ok(())
    });
}

#[test]
fn a_watch_lists_the_members_and_then_reports_each_change_by_name() {
    Network::run(2, async |net| {
        let [a, b] = net.start(["a", "b"]).await?;
        let mut watch = a.members().watch();
        let mut next = async || match watch.next().await.unwrap() {
            Up(member) => format!("up {} {:?}", member.name, member.tags),
            Updated(member) => format!("updated {} {:?}", member.name, member.tags),
            Down(member) => format!("down {}", member.name),
            Left(member) => format!("left {}", member.name),
        };
        assert_eq!([next().await, next().await], ["up a {}", "up b {}"]);
        let c = net.member("c").tag("role", "db").start().await?;
        assert_eq!(next().await, r#"up c {"role": "db"}"#);
        b.set_tags([("role".into(), "web".into())].into())?;
        assert_eq!(next().await, r#"updated b {"role": "web"}"#);
        b.leave().await;
        assert_eq!((next().await.as_str(), b.stopped().await), ("left b", Ok(())));
        assert_eq!(b.counter("late").add(1).await.unwrap_err().kind, ErrorKind::Stopped);
        drop(c);
        assert_eq!(next().await, "down c");
        assert_eq!(a.members().list().len(), 1);
        Ok(())
    });
}

#[test]
fn health_metrics_and_aggregates_follow_the_cluster() {
    Network::run(3, async |net| {
        let [a, b, c] = net.start(["a", "b", "c"]).await?;
        [(&a, 1.0), (&b, 2.0), (&c, 6.0)].into_iter().try_for_each(|(node, load)| node.contribute("load", load))?;
        let sum = || a.aggregate("load").unwrap().and_then(|load| Some(load.values.numbers()?.sum()));
        net.until(|| sum() == Some(9.0) && a.problems().is_empty()).await;
        let findings = a.reachability(5 * S).await?;
        assert!(findings.all_reachable() && findings.answered == 3, "{findings:?}");
        net.crash(&c).await;
        net.until(|| sum() == Some(3.0)).await;
        let text = a.metrics().into_text();
        for line in [
            "gossip_members{status=\"down\"} 1\n",
            "gossip_problems{reason=\"members_down\"} 1\n",
            "gossip_tasks_waiting 0\n",
        ] {
            assert!(text.contains(line), "{line}");
        }
        Ok(())
    });
}

#[test]
fn a_partition_is_a_problem_by_its_name_until_it_heals() {
    Network::run(4, async |net| {
        let nodes = net.start(["a", "b", "c", "d", "e"]).await?;
        let problem = |kind| nodes[0].problems().into_iter().find(|problem| problem.kind == kind);
        net.partition(&["a", "b"]);
        net.sleep(120 * S).await;
        let partition = problem(Kind::Partition).unwrap();
        assert!(partition.message.starts_with("partition: 2 of 5 members") && !partition.is_failure, "{partition:?}");
        let down = problem(Kind::MembersDown).unwrap();
        assert_eq!((down.extent, down.since), (3, partition.since));

        net.heal();
        net.until(|| nodes[0].members().list().len() == 5 && problem(Kind::MembersDown).is_none()).await;
        assert_eq!(problem(Kind::Partition), None);
        Ok(())
    });
}

#[tokio::test]
async fn a_wrong_setting_is_named_before_anything_runs() {
    let (folder, free) = (tempfile::tempdir().unwrap(), |name| Mesh::builder(name).bind("127.0.0.1:0"));
    let first = free("a").data_dir(folder.path()).start().await.unwrap();
    for (builder, kind, word) in [
        (free("a b"), ErrorKind::Invalid, "a b"),
        (free("b").tag("x=y", ""), ErrorKind::Invalid, "x=y"),
        (free("b").bind("localhost"), ErrorKind::Invalid, "cannot bind localhost"),
        (free("b").join(["7001"]), ErrorKind::Invalid, "127.0.0.1:7001"),
        (free("b").keyring_file(folder.path().join("none")), ErrorKind::Invalid, "gossip keygen"),
        (free("b").bind(first.local_addr()), ErrorKind::AddressInUse, "port"),
        (free("a").data_dir(folder.path()), ErrorKind::Disk, "uses the data"),
    ] {
        let error = builder.start().await.unwrap_err();
        assert!(error.kind == kind && error.to_string().contains(word), "{error:?}");
    }
    first.leave().await;
    assert_eq!(free("b").data_dir(folder.path()).start().await.unwrap_err().kind, ErrorKind::Invalid);
    let again = free("b").data_dir(folder.path()).prefer_stored_name().start().await.unwrap();
    assert_eq!((again.name(), again.id()), ("a", first.id()));
}

#[test]
fn text_contributions_are_counted_by_value() {
    Network::run(4, async |net| {
        let [a, b, c] = net.start(["a", "b", "c"]).await?;
        for (node, version) in [(&a, "1.0"), (&b, "1.1"), (&c, "1.1")] {
            node.contribute_text("version", version)?;
        }
        net.until(|| {
            let Ok(Some(aggregate)) = a.aggregate("version") else { return false };
            matches!(aggregate.values, Values::Texts(texts) if texts.top(2) == [("1.1", 2), ("1.0", 1)])
        })
        .await;
        assert_eq!(a.contribute("version", 1.0).unwrap_err().kind, ErrorKind::Conflict);
        Ok(())
    });
}
