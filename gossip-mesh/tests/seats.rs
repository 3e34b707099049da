//! The committee while members start and stop.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_member::{Kind, Profile, UnfinishedWork};
use gossip_mesh::committee::{Declared, Faults, Growth};
use gossip_mesh::internal::CommitteeExt as _;
use gossip_mesh::testing::{Network, Simulated};
use gossip_mesh::{Builder, Cause, ErrorKind, Mesh, Result};
use tokio::time::timeout;

use crate::{S, sized};

const NAMES: [&str; 3] = ["a", "b", "c"];
const MS: Duration = Duration::from_millis(1);

fn size(size: usize) -> Growth {
    Growth { size, tags: BTreeMap::new() }
}

async fn resize(mesh: &Mesh, seats: usize) -> Result<()> {
    mesh.committee().resize(size(seats), Faults::Crashes, 60 * S).await
}

async fn ready(builder: Builder<Simulated>) -> Result<Mesh> {
    let mesh = builder.start().await?;
    mesh.ready().await?;
    Ok(mesh)
}

fn seats(mesh: &Mesh) -> Vec<String> {
    let mut names: Vec<String> = mesh
        .committee()
        .inspect(|layer, node| layer.seats().iter().map(|id| Profile::of(&node.members(), *id).name).collect());
    names.sort();
    names
}

fn votes(mesh: &Mesh) -> bool {
    mesh.committee().inspect(|layer, _| layer.has_vote())
}

fn warning(mesh: &Mesh) -> String {
    mesh.problems().into_iter().filter(|it| it.kind == Kind::CommitteeSeats).map(|it| it.message).collect()
}

#[test]
fn a_founding_returns_when_any_seat_may_fail() {
    Network::run(1, async |net| {
        let [a, b, _c] = net.start(NAMES).await?;
        a.found_committee(NAMES).await?;
        assert_eq!(seats(&a), NAMES);
        net.crash(&a).await;
        b.agreed().set("k", "v").await?;
        Ok(())
    });
}

#[test]
fn the_advice_on_a_missing_seat_keeps_automatic_replacement() {
    Network::run(1, async |net| {
        let [a, _b, c] = net.start(NAMES).await?;
        resize(&a, 3).await?;
        net.crash(&c).await;
        net.sleep(20 * S).await;
        let problem = a.problems().into_iter().find(|it| it.kind == Kind::CommitteeSeats).unwrap();
        assert!(problem.next.contains("spare member") && !problem.next.contains("NAME"), "{problem:?}");
        Ok(())
    });
}

#[test]
fn members_that_have_not_met_found_one_committee_later() {
    Network::run(2, async |net| {
        net.set_loss(1.0);
        let a = net.member("a").join(NAMES).stream_lane(false).start().await?;
        let b = net.member("b").stream_lane(false).start().await?;
        let c = net.member("c").stream_lane(false).start().await?;
        let meet = async {
            net.sleep(20 * S).await;
            assert!([&a, &b, &c].iter().all(|mesh| seats(mesh).is_empty()));
            net.set_loss(0.0);
            Ok(())
        };
        tokio::try_join!(resize(&a, 3), resize(&b, 3), resize(&c, 3), meet)?;
        net.sleep(3 * S).await;
        assert_eq!([&a, &b, &c].map(seats), [NAMES; 3]);
        Ok(())
    });
}

#[test]
fn a_declared_committee_is_founded_once_although_members_start_alone() {
    for declared in [Declared::Size(size(3)), Declared::Names(NAMES.map(String::from).into())] {
        Network::run(3, async |net| {
            // The first member has no contacts at either start.
            let [first, again] = [(); 2].map(|()| net.member("a").committee(declared.clone()));
            let a = ready(first).await?;
            assert!(warning(&a).contains("not founded"));
            let b = ready(net.member("b").committee(declared.clone())).await?;
            let c = ready(net.member("c").committee(declared.clone())).await?;
            assert_eq!(seats(&c), NAMES);
            b.agreed().set("k", "v").await?;

            a.drain().await;
            net.partition(&["a"]);
            let a = again.start().await?;
            assert!(timeout(4 * S, a.ready()).await.is_err());
            net.heal();
            a.ready().await?;
            assert!(votes(&a) && a.agreed().get("k").await?.is_some());
            assert_eq!(warning(&a), "");
            resize(&a, 2).await?;
            assert!([&a, &b, &c].iter().any(|mesh| warning(mesh).contains("differs")));
            Ok(())
        });
    }
}

#[test]
fn named_seats_without_disks_stop_together_and_get_their_seats_back() {
    for seed in 0..sized(1, 4) {
        Network::run(seed, async |net| {
            let [a, b, c] = net.start(NAMES).await?;
            a.found_committee(NAMES).await?;
            let mut lock = c.lock("x").await?;
            // A member answers for `probe_timeout` after its goodbye.
            let limit = 500 * MS + gossip_mesh::Config::lan().membership.probe_timeout;
            let owed = timeout(limit, async { tokio::join!(a.drain(), b.drain()) }).await?;
            assert_eq!(owed, (vec![], vec![]));
            assert!(timeout(15 * S, lock.ending()).await.is_err());
            assert!(warning(&c).contains("lacks"));
            let (a, b) = tokio::try_join!(ready(net.member("a")), ready(net.member("b")))?;
            assert!(votes(&a) && votes(&b));
            Ok(())
        });
    }
}

#[test]
fn a_stand_in_gives_the_seat_back_unless_the_operator_has_named_others() {
    Network::run(4, async |net| {
        let [a, b, _c, d] = net.start(["a", "b", "c", "d"]).await?;
        a.found_committee(NAMES).await?;
        a.drain().await;
        assert!(votes(&d));
        let a = ready(net.member("a")).await?;
        assert_eq!(seats(&a), NAMES);
        b.committee().set_members(&[b.id(), d.id()], Faults::Crashes).await?;
        net.sleep(10 * S).await;
        assert_eq!(seats(&b), ["b", "d"]);
        Ok(())
    });
}

/// Restarts five members, and waits only for ready. The committee never pauses, and another member keeps its lock.
fn roll_out(has_disks: bool, renames: bool) {
    let folder = tempfile::tempdir().unwrap();
    Network::run(5, async |net| {
        let start = |name: String| {
            let builder = net.member(&name).tag("role", "db");
            ready(if has_disks { builder.data_dir(folder.path().join(name)) } else { builder })
        };
        let user = ready(net.member("user")).await?;
        let mut members = Vec::new();
        for index in 0..5 {
            members.push(start(format!("m{index}")).await?);
        }
        let wish = Growth { size: 3, tags: [("role".into(), "db".into())].into() };
        user.committee().resize(wish, Faults::Crashes, 10 * S).await?;
        let before = seats(&user);
        let lock = user.lock("x").await?;
        for index in 5..10 {
            let old = members.remove(0);
            assert_eq!(old.drain().await, []);
            timeout(2 * S, user.agreed().set("k", "stopped")).await??;
            members.push(start(if renames { format!("m{index}") } else { old.name().into() }).await?);
            timeout(2 * S, user.agreed().set("k", "started")).await??;
        }
        net.sleep(8 * S).await;
        assert!(lock.is_held());
        assert_eq!(members.iter().filter(|mesh| votes(mesh)).count(), 3);
        assert!(!has_disks || renames || seats(&user) == before, "seats with disks have moved");
        Ok(())
    });
}

#[test]
fn a_rollout_without_disks_under_the_same_names_keeps_the_committee() {
    roll_out(false, false);
}

#[test]
fn committee_survives_rolling_replacement_of_diskless_members() {
    roll_out(false, true);
}

#[test]
fn a_rollout_with_disks_under_the_same_names_keeps_the_committee() {
    roll_out(true, false);
}

#[test]
fn a_rollout_with_disks_under_new_names_keeps_the_committee() {
    roll_out(true, true);
}

#[test]
fn a_seat_that_stops_beside_a_crashed_one_leaves_a_majority() {
    Network::run(6, async |net| {
        let [a, b, c] = net.start(NAMES).await?;
        a.found_committee(NAMES).await?;
        net.crash(&c).await;
        assert_eq!(a.drain().await, []);
        b.agreed().set("k", "v").await?;
        Ok(())
    });
}

#[test]
fn a_lost_committee_blocks_neither_a_start_nor_a_stop() {
    Network::run(7, async |net| {
        let [a, b, c] = net.start(NAMES).await?;
        a.found_committee(NAMES).await?;
        tokio::join!(net.crash(&b), net.crash(&c));
        let b = timeout(15 * S, ready(net.member("b"))).await??;
        assert!(!votes(&b) && !b.problems().is_empty());
        assert!(a.drain().await.contains(&UnfinishedWork::Seat));
        Ok(())
    });
}

#[test]
fn a_write_that_a_stop_interrupts_is_unconfirmed_and_a_later_one_is_refused() {
    Network::run(7, async |net| {
        let [a, _b, _c, user] = net.start(["a", "b", "c", "user"]).await?;
        a.found_committee(NAMES).await?;
        user.agreed().set("k", "first").await?;
        net.partition(&["user"]);

        let keys = user.agreed();
        let (interrupted, _) = tokio::join!(keys.set("k", "second"), user.drain());
        let interrupted = interrupted.unwrap_err();
        assert_eq!((interrupted.kind, interrupted.cause), (ErrorKind::Stopped, Some(Cause::Unconfirmed)));

        let refused = keys.set("k", "third").await.unwrap_err();
        assert_eq!((refused.kind, refused.cause), (ErrorKind::Stopped, None));
        Ok(())
    });
}

#[test]
fn a_seat_with_a_disk_is_reported_if_its_stop_ends_the_majority() {
    let folder = tempfile::tempdir().unwrap();
    Network::run(7, async |net| {
        let start = |name| ready(net.member(name).data_dir(folder.path().join(name)));
        let a = start("a").await?;
        let b = start("b").await?;
        let c = start("c").await?;
        resize(&a, 3).await?;

        assert_eq!(c.drain().await, []);
        net.sleep(7 * S).await;
        assert_eq!(b.drain().await, [UnfinishedWork::Seat]);
        Ok(())
    });
}

#[test]
fn seats_go_to_disks_and_follow_the_size() {
    let folder = tempfile::tempdir().unwrap();
    Network::run(8, async |net| {
        let [a, _b] = net.start(["a", "b"]).await?;
        net.sleep(S).await;
        let c = ready(net.member("c").data_dir(folder.path())).await?;
        resize(&a, 4).await?;
        assert!(warning(&a).contains("3 of 4"));
        resize(&a, 1).await?;
        assert_eq!(seats(&a), ["c"]);
        assert_eq!(c.drain().await, []);
        assert_eq!(seats(&a), ["c"]);
        Ok(())
    });
}

#[test]
fn a_first_look_is_current_or_says_that_it_is_not() {
    Network::run(9, async |net| {
        let [a, b, c] = net.start(NAMES).await?;
        a.found_committee(["a"]).await?;
        b.agreed().get("k").await?;
        let _leading = a.elect("primary").await?;
        assert_eq!(c.leader("primary").await?.as_deref(), Some("a"));
        assert!(c.committee().refresh().await);
        net.partition(&["c"]);
        assert!(!timeout(3 * S, c.committee().refresh()).await?);
        Ok(())
    });
}

#[test]
fn a_member_that_has_only_read_at_its_start_gets_the_answer_to_its_first_command() {
    Network::run(10, async |net| {
        let [a] = net.start(["a"]).await?;
        a.found_committee(["a"]).await?;
        let b = ready(net.member("b")).await?;
        let height = |mesh: &Mesh| mesh.committee().inspect(|layer, _| layer.moment().height);
        assert_eq!(height(&b), height(&a));
        net.sleep(20 * S).await;
        for _ in 0..200 {
            a.agreed().set("k", "v").await?;
        }
        net.sleep(S).await;
        assert!(height(&b) < 10, "it follows without a need");
        b.agreed().set("k", "w").await?;
        Ok(())
    });
}

#[test]
fn a_waiter_that_stops_gives_up_its_place() {
    Network::run(11, async |net| {
        let [a, b, c] = net.start(NAMES).await?;
        a.found_committee(["a"]).await?;
        let held = a.lock("x").await?;
        let mut waiting = Box::pin(b.lock("x"));
        assert!(timeout(S, &mut waiting).await.is_err());
        b.drain().await;
        drop(held);
        let _next = timeout(S, c.lock("x")).await??;
        assert!(waiting.await.is_err());
        Ok(())
    });
}

#[test]
fn seats_move_to_disks_once_there_are_enough() {
    let folder = tempfile::tempdir().unwrap();
    Network::run(12, async |net| {
        let with_disk = |name| ready(net.member(name).data_dir(folder.path().join(name)));
        let a = with_disk("a").await?;
        let _jobs = net.start(["x", "y"]).await?;
        resize(&a, 3).await?;
        let lock = a.lock("l").await?;
        let _b = with_disk("b").await?;
        net.sleep(15 * S).await;
        assert_eq!(seats(&a), ["a", "x", "y"]);

        let _c = with_disk("c").await?;
        net.sleep(15 * S).await;
        assert_eq!(seats(&a), NAMES);
        assert!(lock.is_held());
        Ok(())
    });
}

#[test]
fn only_a_change_that_would_end_the_majority_is_refused_unless_it_is_forced() {
    Network::run(13, async |net| {
        let [a, b, c, d] = net.start(["a", "b", "c", "d"]).await?;
        a.found_committee(NAMES).await?;
        net.sleep(S).await;
        net.crash(&c).await;
        for asker in [&a, &d] {
            let refused = asker.committee().change(&[a.id(), c.id()], Faults::Crashes, None, 10 * S).await.unwrap_err();
            assert_eq!(refused.kind, ErrorKind::Conflict);
        }
        b.agreed().set("k", "v").await?;
        a.committee().change(&[a.id(), c.id(), d.id()], Faults::Crashes, None, 10 * S).await?;

        let forced = a.committee().force_change(&[a.id(), c.id()], Faults::Crashes, None, 5 * S).await;
        assert_eq!(forced.unwrap_err().kind, ErrorKind::Timeout);
        assert_eq!(seats(&a), ["a", "c"]);
        Ok(())
    });
}

#[test]
fn seats_stay_with_the_oldest_disks_through_reboots() {
    let folder = tempfile::tempdir().unwrap();
    Network::run(1, async |net| {
        let start = |name: &str| ready(net.member(name).data_dir(folder.path().join(name)));
        let mut members = Vec::new();
        for name in ["a", "b", "c", "x"] {
            members.push(start(name).await?);
            net.sleep(S).await;
        }
        resize(&members[0], 3).await?;
        for (reboot, meanwhile) in [(20 * S, NAMES), (60 * S, ["a", "c", "x"])] {
            members[1].leave().await;
            net.sleep(reboot).await;
            assert_eq!(seats(&members[0]), meanwhile);
            members[1] = start("b").await?;
            net.sleep(10 * S).await;
            assert_eq!(seats(&members[0]), NAMES);
        }
        Ok(())
    });
}

#[test]
fn members_that_leave_for_good_give_their_seats_up() {
    for is_named in [false, true] {
        let folder = tempfile::tempdir().unwrap();
        Network::run(1, async |net| {
            let start = |name: &str| ready(net.member(name).data_dir(folder.path().join(name)));
            let [a, b, c] = [start("a").await?, start("b").await?, start("c").await?];
            net.sleep(S).await;
            if is_named {
                a.found_committee(NAMES).await?;
            } else {
                resize(&a, 3).await?;
            }
            assert_eq!(b.leave_for_good().await, []);
            assert_eq!(c.leave_for_good().await, []);
            let _lock = timeout(10 * S, a.lock("x")).await??;
            Ok(())
        });
    }
}

#[test]
fn a_seat_that_the_majority_needs_is_not_given_up() {
    let folder = tempfile::tempdir().unwrap();
    Network::run(1, async |net| {
        let start = |name: &str| ready(net.member(name).data_dir(folder.path().join(name)));
        let [a, b, c] = [start("a").await?, start("b").await?, start("c").await?];
        resize(&a, 3).await?;
        net.crash(&c).await;
        net.sleep(15 * S).await;
        assert!(b.leave_for_good().await.iter().any(|owed| owed.name() == "seat"));
        let _b = start("b").await?;
        let _lock = timeout(10 * S, a.lock("x")).await??;
        Ok(())
    });
}

#[test]
fn a_stalled_leader_does_not_wait_for_the_vote_of_a_seat_that_is_down() {
    const STALL: Duration = Duration::from_millis(3300);
    Network::run(1, async |net| {
        let [a, b, c] = net.start(NAMES).await?;
        a.found_committee(NAMES).await?;
        net.crash(&a).await;
        net.sleep(20 * S).await;
        b.agreed().set("key", "before").await?;

        let is_b_leader = b.committee().inspect(|layer, _| layer.leader()) == Some(b.id());
        let (leader, other) = if is_b_leader { (&b, &c) } else { (&c, &b) };
        net.pause(leader, STALL);
        let stalled_at = net.elapsed();
        other.agreed().set("key", "after").await?;
        let delay = net.elapsed().saturating_sub(stalled_at + STALL);
        assert!(delay < 700 * MS, "{delay:?}");
        Ok(())
    });
}

#[test]
fn the_halves_of_a_split_leave_no_bootstrap_pending() {
    Network::run(1, async |net| {
        let [a, b, c, _d] = net.start(["a", "b", "c", "d"]).await?;
        net.partition(&["c", "d"]);
        let (left, right) = (a.committee(), c.committee());
        let named = [a.id(), b.id()];
        let (by_names, by_size) = tokio::join!(
            left.force_change(&named, Faults::Crashes, None, 60 * S),
            right.resize(size(1), Faults::Crashes, 60 * S)
        );
        for refused in [by_names, by_size] {
            let error = refused.unwrap_err();
            assert!(error.kind == ErrorKind::Incomplete && error.message.contains("majority"), "{error}");
        }

        net.heal();
        net.sleep(60 * S).await;
        assert!([left, right].iter().all(|committee| !committee.inspect(|layer, _| layer.exists())));
        resize(&a, 3).await?;
        Ok(())
    });
}

#[test]
fn a_declared_committee_waits_for_a_majority_of_the_cluster() {
    Network::run(1, async |net| {
        let [a, _b, _c, _d] = net.start(["a", "b", "c", "d"]).await?;
        net.partition(&["b", "c", "d"]);
        let e = ready(net.member("e").committee(Declared::Names(vec!["a".into(), "e".into()]))).await?;
        net.sleep(60 * S).await;
        assert!(!votes(&a) && warning(&e).contains("majority"), "{}", warning(&e));

        net.heal();
        net.until(|| votes(&a) && votes(&e)).await;
        Ok(())
    });
}
