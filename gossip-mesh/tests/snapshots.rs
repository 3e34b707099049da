//! Snapshots: saved while the cluster works, and restored as a new committee.

use gossip_mesh::committee::Snapshot;
use gossip_mesh::internal::CommitteeExt as _;
use gossip_mesh::testing::Network;
use gossip_mesh::{Bytes, ErrorKind, Mesh, Result};

use crate::S;

const SEATS: [&str; 3] = ["a", "b", "c"];

/// Saves a snapshot, and reads it back from its bytes.
async fn save(mesh: &Mesh) -> Result<Snapshot> {
    Ok(Snapshot::from_bytes(&mesh.save_snapshot().await?.to_bytes()).unwrap())
}

async fn agreed(mesh: &Mesh, key: &str) -> Result<Option<Vec<u8>>> {
    Ok(mesh.agreed().get(key).await?.map(|agreed| agreed.value.to_vec()))
}

#[test]
fn another_cluster_gets_all_keys_with_the_rest_of_their_time_and_higher_tokens() {
    Network::run(1, async |net| {
        let [a, _b, _c] = net.start(SEATS).await?;
        a.found_committee(SEATS).await?;
        a.keys("").set("colour", Bytes::from("blue")).await?;
        a.keys("").set_for("soon", Bytes::from("x"), 60 * S).await?;
        a.counter("visits").add(7).await?;
        let version = a.agreed().set("config", "v1").await?;
        let snapshot = save(&a).await?;
        let token = a.lock("after the save").await?.token();

        let other = Network::new(2);
        let [x, y] = other.start(["x", "y"]).await?;
        // A second restore must not add to the counter.
        for _ in 0..2 {
            let restored = x.force_restore_snapshot(snapshot.clone(), None).await?;
            assert_eq!((restored.shared_keys, restored.agreed_keys, restored.seats.len()), (3, 1, 1));
        }
        net.sleep(S).await;
        assert_eq!(y.keys("").get("colour")?, Some(Bytes::from("blue")));
        assert_eq!(y.counter("visits").get()?, 7);
        assert!(y.agreed().set_if("config", version, "v2").await? > token);
        assert!(y.lock("after the save").await?.token() > token);
        assert!(y.keys("").get("soon")?.is_some());
        net.sleep(60 * S).await;
        assert_eq!(y.keys("").get("soon")?, None);
        Ok(())
    });
}

#[test]
fn one_survivor_saves_and_restores_and_the_former_seats_follow_when_they_return() {
    Network::run(3, async |net| {
        let [a, b, c] = net.start(SEATS).await?;
        a.found_committee(SEATS).await?;
        a.agreed().set("config", "saved").await?;
        net.partition(&["a"]);
        net.sleep(30 * S).await;
        b.agreed().set("config", "later").await?;
        let token = b.lock("l").await?.token();

        assert_eq!(a.save_snapshot().await.unwrap_err().kind, ErrorKind::Incomplete);
        let snapshot = a.force_save_snapshot().await?;
        assert!(!snapshot.is_partial && snapshot.committee.as_ref().is_some_and(|committee| !committee.is_confirmed));
        assert_eq!(a.restore_snapshot(snapshot, None).await?.missing_seats.len(), 2);
        assert!(a.lock("l").await?.token() > token);

        net.heal();
        net.until(|| [&a, &b, &c].iter().all(|mesh| mesh.committee().inspect(|it, _| it.has_vote()))).await;
        net.until(|| a.committee().inspect(|it, _| it.seats().len()) == 3).await;
        for mesh in [&a, &b, &c] {
            assert_eq!(agreed(mesh, "config").await?, Some(b"saved".to_vec()));
        }
        Ok(())
    });
}

#[test]
fn a_restore_waits_until_the_locks_of_the_former_committee_are_lost() {
    Network::run(4, async |net| {
        let [a, b, c] = net.start(SEATS).await?;
        a.found_committee(SEATS).await?;
        let snapshot = save(&a).await?;
        a.agreed().set("later", "x").await?;
        let held = c.lock("l").await?;
        a.force_restore_snapshot(snapshot, None).await?;
        assert!(!held.is_held());
        assert!(b.lock("l").await?.token() > held.token());
        assert_eq!(agreed(&c, "later").await?, None);
        Ok(())
    });
}

#[test]
fn the_others_name_an_unfinished_restore_and_a_second_one_replaces_it() {
    Network::run(7, async |net| {
        let [a, b, c] = net.start(SEATS).await?;
        a.found_committee(SEATS).await?;
        let snapshot = save(&a).await?;
        let second = async {
            net.sleep(7 * S).await;
            let problems: Vec<String> = b.problems().into_iter().map(|problem| problem.message).collect();
            assert_eq!(problems, ["the committee waits for the restore of a snapshot at a"]);
            c.force_restore_snapshot(snapshot.clone(), None).await
        };
        let (first, second) = tokio::join!(a.restore_snapshot(snapshot.clone(), None), second);
        assert!(first.unwrap_err().to_string().contains("another restore"));
        assert_eq!(second?.seats.len(), 3);
        net.until(|| [&a, &b, &c].iter().all(|mesh| mesh.problems().is_empty())).await;
        Ok(())
    });
}

#[test]
fn a_snapshot_that_exceeds_a_limit_changes_nothing() {
    Network::run(5, async |net| {
        let [a] = net.start(["a"]).await?;
        a.found_committee(["a"]).await?;
        a.keys("").set("first", Bytes::from("x")).await?;
        a.keys("").set("long", Bytes::from(vec![0; 500])).await?;

        let mut config = gossip_core::Config::default();
        config.kv.max_value = 100;
        let x = Network::new(6).member("x").config(config).start().await?;
        let error = x.restore_snapshot(save(&a).await?, None).await.unwrap_err();
        assert!(error.kind == ErrorKind::Invalid && error.to_string().contains("long"), "{error}");
        assert_eq!(x.keys("").get("first")?, None);
        assert!(!x.committee().inspect(|it, _| it.exists()));
        Ok(())
    });
}

#[test]
fn a_restore_discards_the_agreed_keys_of_a_quorum_only_by_force() {
    Network::run(8, async |net| {
        let [a, _b, _c, follower] = net.start(["a", "b", "c", "d"]).await?;
        a.keys("").set("colour", Bytes::from("saved")).await?;
        let without_committee = save(&a).await?;
        a.found_committee(SEATS).await?;
        let snapshot = save(&a).await?;
        // The committee has nothing to lose yet.
        a.restore_snapshot(snapshot.clone(), None).await?;

        a.agreed().set("invoice", "4711").await?;
        for mesh in [&a, &follower] {
            mesh.keys("").set("colour", Bytes::from("later")).await?;
            let error = mesh.restore_snapshot(snapshot.clone(), None).await.unwrap_err();
            assert!(error.message.contains("has a quorum"), "{error}");
            assert_eq!(mesh.keys("").get("colour")?, Some(Bytes::from("later")));
        }

        a.restore_snapshot(without_committee, None).await?;
        assert_eq!(agreed(&a, "invoice").await?, Some(b"4711".to_vec()));
        Ok(())
    });
}

#[test]
fn a_restore_needs_no_force_right_after_a_majority_has_crashed() {
    Network::run(9, async |net| {
        let [a, b, c] = net.start(SEATS).await?;
        a.found_committee(SEATS).await?;
        a.agreed().set("config", "saved").await?;
        let snapshot = save(&a).await?;
        net.crash(&b).await;
        net.crash(&c).await;
        assert_eq!(a.restore_snapshot(snapshot, None).await?.agreed_keys, 1);
        Ok(())
    });
}

#[test]
fn a_member_that_has_not_joined_saves_only_a_partial_snapshot_and_restores_none() {
    Network::run(10, async |net| {
        let [_a] = net.start(["a"]).await?;
        net.partition(&["a"]);
        let b = net.member("b").start().await?;
        assert_eq!(b.save_snapshot().await.unwrap_err().kind, ErrorKind::Incomplete);
        let partial = b.force_save_snapshot().await?;
        assert!(partial.is_partial);
        assert_eq!(b.restore_snapshot(partial, None).await.unwrap_err().kind, ErrorKind::Incomplete);

        net.heal();
        b.ready().await?;
        assert!(!b.save_snapshot().await?.is_partial);
        Ok(())
    });
}
