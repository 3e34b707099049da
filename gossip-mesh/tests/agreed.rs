//! Agreed maps, and the watches of the committee.

use std::collections::BTreeMap;

use gossip_mesh::committee::{Agreed, AgreedMap};
use gossip_mesh::keys::Change;
use gossip_mesh::testing::Network;
use gossip_mesh::{BoxError, ErrorKind, Mesh, Result, Subscription};
use tokio::time::timeout;

use crate::{S, sized};

const SEATS: [&str; 3] = ["a", "b", "c"];

fn numbers(mesh: &Mesh) -> AgreedMap<u32> {
    mesh.agreed().map("n/")
}

/// Applies changes until the watch has been silent for a while. Returns their number.
async fn follow(
    changes: &mut Subscription<Result<Change<Agreed<u32>>>>,
    copy: &mut BTreeMap<String, Agreed<u32>>,
) -> usize {
    let mut count = 0;
    while let Ok(Some(change)) = timeout(sized(10, 30) * S, changes.next()).await {
        match change.unwrap() {
            Change::Set(key, value) => _ = copy.insert(key, value),
            Change::Deleted(key) => assert!(copy.remove(&key).is_some()),
        }
        count += 1;
    }
    count
}

#[test]
fn updates_of_several_members_lose_no_addition() {
    let rounds = sized(10, 30);
    for seed in 1..=sized(1, 3) {
        Network::check(seed, async |net| {
            let [a, b, _c, d] = net.start(["a", "b", "c", "d"]).await?;
            a.found_committee(SEATS).await?;
            net.set_jitter(S / 100);
            net.set_loss(0.02);
            let count = async |member: &Mesh| {
                for _ in 0..rounds {
                    numbers(member).update("starts", |old| old.unwrap_or(0) + 1).await?;
                }
                Ok::<(), BoxError>(())
            };
            tokio::try_join!(count(&a), count(&b), count(&d))?;
            assert_eq!(numbers(&d).get("starts").await?.unwrap().value, 3 * rounds);
            Ok(())
        });
    }
}

#[test]
fn an_update_that_is_always_too_slow_gives_up() {
    Network::check(1, async |net| {
        let [a, b] = net.start(["a", "b"]).await?;
        a.found_committee(["a"]).await?;
        net.set_latency(S / 10);
        let steady = async {
            while numbers(&a).update("k", |old| old.unwrap_or(0) + 1).await.is_ok() {
                net.sleep(S / 50).await;
            }
        };
        let slow = numbers(&b);
        tokio::select! {
            () = steady => panic!("the steady writer has failed"),
            outcome = timeout(20 * S, slow.update("k", |_| 0)) => assert_eq!(outcome?.unwrap_err().kind, ErrorKind::Conflict),
        }
        Ok(())
    });
}

#[test]
fn a_leader_that_is_cut_off_does_not_name_itself_after_its_lease() {
    Network::check(1, async |net| {
        let [a, b, _c] = net.start(SEATS).await?;
        a.found_committee(SEATS).await?;
        let term = b.elect("boss").await?;
        let mut leaders = b.watch_leader("boss");
        assert!(leaders.next().await.flatten().is_some());
        net.partition(&["b"]);
        assert_eq!(timeout(11 * S, leaders.next()).await?, Some(None));
        assert_eq!((term.is_held(), b.leader("boss").await?), (false, None));
        Ok(())
    });
}

#[test]
fn a_list_has_every_answered_write_or_fails() {
    Network::check(1, async |net| {
        let [a, _b, c, d] = net.start(["a", "b", "c", "d"]).await?;
        a.found_committee(SEATS).await?;
        a.agreed().set("other", "x").await?;
        net.set_jitter(S / 10);
        for round in 0..10 {
            numbers(&a).set("round", round).await?;
            let reader = if round % 2 == 0 { &c } else { &d };
            let list = numbers(reader).list().await?;
            assert!(list.len() == 1 && list["round"].value == round, "{list:?}");
        }

        a.agreed().set("n/text", "x").await?;
        let error = numbers(&d).list().await.unwrap_err();
        assert_eq!((error.kind, error.key.as_deref()), (ErrorKind::Decode, Some("text")));
        assert!(numbers(&d).entries().await?["round"].is_ok());

        net.partition(&["d"]);
        assert_eq!(numbers(&d).entries().await.unwrap_err().kind, ErrorKind::Timeout);
        Ok(())
    });
}

#[test]
fn a_watch_arrives_at_the_present_keys_after_an_absence_and_a_restore() {
    Network::check(1, async |net| {
        let [a, b, _c, d] = net.start(["a", "b", "c", "d"]).await?;
        let mut watches = [&a, &d].map(|member| (numbers(member).watch(), BTreeMap::new()));
        let mut check = async |most| {
            let expected = numbers(&b).list().await.unwrap();
            for (changes, copy) in &mut watches {
                assert!(follow(changes, copy).await <= most);
                assert_eq!(*copy, expected);
            }
        };

        a.found_committee(SEATS).await?;
        numbers(&b).set("kept", 1).await?;
        numbers(&b).set("gone", 1).await?;
        b.agreed().set("other", "x").await?;
        check(2).await;
        let snapshot = a.save_snapshot().await?;

        // Seats keep the last 128 decisions, so the absent member needs the whole state.
        net.partition(&["d"]);
        numbers(&b).delete("gone").await?;
        for round in 0..sized(150, 1200) {
            numbers(&b).set("round", round).await?;
        }
        net.sleep(sized(20, 60) * S).await;
        net.heal();
        check(4).await;

        a.force_restore_snapshot(snapshot, None).await?;
        net.sleep(sized(10, 30) * S).await;
        check(6).await;
        assert!(watches[1].1.contains_key("gone"));

        d.leave().await;
        assert!(watches[1].0.next().await.is_none());
        Ok(())
    });
}

#[test]
fn a_watch_of_the_leader_reports_each_term() {
    Network::check(1, async |net| {
        let [a, b, c, d] = net.start(["a", "b", "c", "d"]).await?;
        let mut leaders = d.watch_leader("boss");
        assert_eq!(leaders.next().await, Some(None));
        a.found_committee(SEATS).await?;

        let first = b.elect("boss").await?;
        let leader = leaders.next().await.flatten().unwrap();
        assert_eq!((leader.name.as_str(), leader.token), ("b", first.token()));

        let (second, ()) = tokio::join!(c.elect("boss"), net.crash(&b));
        assert_eq!(leaders.next().await.flatten().unwrap().id, c.id());
        drop(second?);
        assert_eq!(leaders.next().await, Some(None));

        d.leave().await;
        assert_eq!(leaders.next().await, None);
        Ok(())
    });
}

#[test]
fn claims_that_are_given_up_without_a_majority_do_not_pile_up() {
    Network::check(1, async |net| {
        let [a, b, _c] = net.start(SEATS).await?;
        a.found_committee(SEATS).await?;
        drop(a.lock("earlier").await?);
        net.partition(&["a"]);
        // A member can have 256 pending commands.
        for turn in 0..sized(300, 600) {
            let outcome = timeout(S / 10, a.lock(&format!("job/{}", turn % 50))).await;
            assert!(outcome.is_err(), "turn {turn}: {outcome:?}");
        }

        net.heal();
        drop(a.lock("job/0").await?);
        drop(timeout(5 * S, b.lock("job/1")).await??);
        Ok(())
    });
}
