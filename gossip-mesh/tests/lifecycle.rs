//! A member knows when it is ready, and an orderly stop loses nothing.

use gossip_mesh::health::Kind;
use gossip_mesh::node::Keyring;
use gossip_mesh::testing::Network;
use gossip_mesh::{Awaited, Mesh, Phase, UnfinishedWork};
use tokio::time::{Instant, sleep, timeout};

use crate::{S, sized};

fn problems(mesh: &Mesh) -> Vec<(Kind, bool)> {
    mesh.problems().iter().map(|problem| (problem.kind, problem.is_failure)).collect()
}

#[test]
fn a_ready_member_has_all_keys_and_names_though_writes_go_on_and_packets_are_lost() {
    let mut waits = Vec::new();
    for seed in 1..=sized(9, 100) {
        Network::run(seed, async |net| {
            let [a, b] = net.start(["a", "b"]).await?;
            for number in 0..200 {
                a.map::<String>("old/").set(&number.to_string(), "x".repeat(200)).await?;
            }
            net.sleep(2 * S).await;
            net.set_latency(S / 50);
            net.set_loss(0.05);
            for writer in [a, b] {
                tokio::spawn(async move {
                    while writer.map::<u32>("new/").set(writer.name(), 1).await.is_ok() {
                        sleep(S / 100).await;
                    }
                });
            }

            let newcomers = [net.member("c").start().await?, net.member("d").start().await?];
            assert_eq!(problems(&newcomers[0]), [(Kind::Joining, false)]);
            let started = Instant::now();
            for newcomer in newcomers.iter().rev() {
                timeout(30 * S, newcomer.ready()).await??;
                assert_eq!(newcomer.map::<String>("old/").list()?.len(), 200);
                assert!(newcomer.members().get("a").is_some() && newcomer.members().get("b").is_some());
            }
            waits.push(started.elapsed());
            Ok(())
        });
    }

    waits.sort_unstable();
    assert!(waits[waits.len() / 2] < S, "{waits:?}");
    // About one seed in fifteen takes over 10 s.
    let slow = waits.iter().filter(|wait| **wait > 10 * S).count();
    assert!(slow <= 2 + waits.len() / 10, "{waits:?}");
}

#[test]
fn an_idle_member_starts_and_stops_within_half_a_second() {
    Network::run(1, async |net| {
        let [a, _b, _c] = net.start(["a", "b", "c"]).await?;
        a.map::<u32>("").set("key", 1).await?;
        net.sleep(5 * S).await;
        let d = net.member("d").start().await?;
        timeout(S / 4, d.ready()).await??;
        net.sleep(5 * S).await;
        assert_eq!(timeout(S / 2, d.drain()).await?, []);
        assert_eq!((d.phase(), problems(&d)), (Phase::Stopped, vec![(Kind::Stopped, true)]));
        assert!(d.ready().await.is_err());
        Ok(())
    });
}

#[test]
fn a_member_that_meets_nobody_fails_until_it_joins_and_then_stays_ready() {
    Network::run(1, async |net| {
        let [_a] = net.start(["a"]).await?;
        net.partition(&["a"]);
        let b = net.member("b").start().await?;
        net.sleep(15 * S).await;
        assert_eq!((b.awaited(), problems(&b)), (vec![Awaited::Contact], vec![(Kind::Contact, true)]));
        net.heal();
        b.ready().await?;
        net.partition(&["a"]);
        net.sleep(15 * S).await;
        assert_eq!(b.phase(), Phase::Ready);
        Ok(())
    });
}

#[test]
fn messages_arrive_though_their_publisher_and_another_member_leave_at_once() {
    for (count, len) in [(10, 20_000), (3_000, 100)] {
        Network::run(1, async |net| {
            let [a, b, c] = net.start(["a", "b", "c"]).await?;
            net.set_latency(S / 100);
            net.sleep(10 * S).await;
            let mut news = a.topic("news").subscribe();
            let reader = tokio::spawn(async move {
                for _ in 0..count {
                    assert!(news.next().await.unwrap().is_ok());
                }
            });
            for _ in 0..count {
                c.topic("news").publish(vec![1; len]).await?;
            }
            assert_eq!(tokio::join!(b.drain(), c.drain()), (vec![], vec![]));
            Ok(timeout(10 * S, reader).await??)
        });
    }
}

#[test]
fn drain_before_joining_loses_no_writes_or_messages() {
    for seed in 1..=sized(2, 4) {
        Network::run(seed, async |net| {
            let [a, _b] = net.start(["a", "b"]).await?;
            net.set_loss(0.05);
            let mut news = a.topic("news").subscribe();
            let script = net.member("script").start().await?;
            script.map::<u32>("release/").set("web", 2).await?;
            script.topic("news").publish("short").await?;
            script.topic("news").publish(vec![1; 100_000]).await?;
            assert_eq!(script.drain().await, []);

            net.sleep(5 * S).await;
            assert_eq!(a.map::<u32>("release/").get("web")?, Some(2));
            for _ in 0..2 {
                assert!(timeout(S, news.next()).await?.unwrap().is_ok());
            }
            Ok(())
        });
    }
}

#[test]
fn partitioned_member_reports_what_it_could_not_hand_off() {
    Network::run(1, async |net| {
        let [a, _b] = net.start(["a", "b"]).await?;
        a.map::<u32>("").set("delivered", 1).await?;
        net.sleep(5 * S).await;
        net.partition(&["a"]);
        a.map::<u32>("").set("lost", 1).await?;
        a.topic("news").publish("short").await?;
        a.topic("news").publish(vec![1; 100_000]).await?;
        assert_eq!(timeout(14 * S, a.drain()).await?, [UnfinishedWork::Writes(1), UnfinishedWork::Messages(2)]);
        Ok(())
    });
}

#[test]
fn a_draining_member_answers_its_requests_and_refuses_new_ones() {
    Network::run(1, async |net| {
        let [a, b] = net.start(["a", "b"]).await?;
        b.serve("charge", |_| async {
            sleep(2 * S).await;
            Ok("done")
        })?;
        let stop = async {
            sleep(S / 2).await;
            b.drain().await
        };
        let late_request = async {
            sleep(S).await;
            a.request("b", "charge", "").await
        };
        let (early, owed, late) = tokio::join!(a.request("b", "charge", ""), stop, late_request);
        assert_eq!((early?, owed), ("done".into(), vec![]));
        assert!(late.unwrap_err().to_string().contains("stopping"));
        Ok(())
    });
}

#[test]
fn the_first_member_is_found_again_after_a_restart_without_its_memory() {
    for (is_encrypted, pause) in [(false, S), (true, S), (true, 200 * S)] {
        Network::run(1, async |net| {
            let keyring = is_encrypted.then(|| Keyring::parse(&Keyring::line(&[7; 32])).unwrap());
            let member = |name| keyring.iter().cloned().fold(net.member(name), |builder, key| builder.keyring(key));
            let a_again = member("a").join(["a"]);
            let a = member("a").join(["a"]).start().await?;
            let others = [member("b").start().await?, member("c").start().await?];
            others[0].map::<u32>("").set("key", 1).await?;
            net.sleep(5 * S).await;
            a.leave().await;
            net.sleep(pause).await;

            let a = a_again.start().await?;
            a.ready().await?;
            if pause > S {
                assert_eq!(problems(&others[0]), [(Kind::Contact, false)]);
                net.sleep(20 * S).await;
            }
            assert_eq!(a.map::<u32>("").get("key")?, Some(1));
            timeout(5 * S, net.until(|| a.members().list().len() == 3)).await?;
            Ok(())
        });
    }
}

#[test]
fn subscriptions_end_and_the_member_fails_when_its_runtime_is_gone() {
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let first = runtime();
    let mesh = first.block_on(Mesh::builder("a").bind("127.0.0.1:0").start()).unwrap();
    let mut topic = mesh.topic("news").subscribe();
    let mut keys = mesh.keys("k/").watch();
    drop(first);
    runtime().block_on(async {
        assert!(timeout(60 * S, topic.next()).await.unwrap().is_none());
        assert!(timeout(60 * S, keys.next()).await.unwrap().is_none());
    });
    assert_eq!(problems(&mesh), [(Kind::Stopped, true)]);
}

#[test]
fn the_last_member_without_a_disk_reports_its_seat_and_the_writes_that_no_disk_has() {
    let folder = tempfile::tempdir().unwrap();
    Network::run(1, async |net| {
        let server = net.member("server").data_dir(folder.path()).start().await?;
        let [first, last] = net.start(["first", "last"]).await?;
        first.found_committee(["last"]).await?;
        first.map::<u32>("").set("saved", 1).await?;
        net.sleep(5 * S).await;
        server.drain().await;

        first.map::<u32>("").set("unsaved", 1).await?;
        assert_eq!(first.drain().await, []);
        assert_eq!(last.drain().await, [UnfinishedWork::Writes(1), UnfinishedWork::Seat]);
        Ok(())
    });
}

#[test]
fn a_first_member_that_returns_alone_warns_until_it_meets_another() {
    let folder = tempfile::tempdir().unwrap();
    Network::run(1, async |net| {
        // No other member exists yet, so these have no contact.
        let [first, second, third] = [(); 3].map(|()| net.member("a").data_dir(folder.path()));
        let a = first.start().await?;
        let [b] = net.start(["b"]).await?;
        net.sleep(S).await;
        a.drain().await;
        b.drain().await;

        let a = second.start().await?;
        a.ready().await?;
        assert_eq!(problems(&a), [(Kind::Isolated, false)]);

        let [b] = net.start(["b"]).await?;
        net.sleep(S).await;
        assert_eq!(problems(&a), []);

        // It was the last member this time, so nobody has newer keys.
        b.drain().await;
        net.sleep(S).await;
        a.drain().await;
        let a = third.start().await?;
        a.ready().await?;
        assert_eq!(problems(&a), []);
        Ok(())
    });
}

#[test]
fn an_encrypted_member_is_ready_at_once_after_a_restart_at_its_address() {
    Network::run(1, async |net| {
        let member = |name| net.member(name).keyring(Keyring::parse(&Keyring::line(&[7; 32])).unwrap());
        let _a = member("a").start().await?;
        for round in 0..4 {
            let b = member("b").start().await?;
            timeout(S / 4, b.ready()).await??;
            b.map::<u32>("").set("key", round).await?;
            b.drain().await;
        }
        Ok(())
    });
}

#[test]
fn a_ready_member_has_the_writes_behind_a_gap() {
    Network::run(1, async |net| {
        let [a, b] = net.start(["a", "b"]).await?;
        net.set_latency(S / 10);
        net.partition(&["a"]);
        a.map::<u32>("").set("lost", 1).await?;
        net.sleep(2 * S).await;
        net.heal();
        a.map::<u32>("").set("kept", 2).await?;
        net.until(|| b.map::<u32>("").get("kept").unwrap().is_some()).await;
        net.crash(&a).await;
        net.sleep(60 * S).await;
        assert_eq!(b.map::<u32>("").get("lost")?, None);

        net.set_loss(0.3);
        for _ in 0..20 {
            let c = net.member("c").start().await?;
            c.ready().await?;
            assert_eq!(c.map::<u32>("").get("kept")?, Some(2));
            c.drain().await;
        }
        Ok(())
    });
}

#[test]
fn the_first_of_two_members_is_ready_at_once_and_has_the_keys_after_any_short_pause() {
    Network::run(1, async |net| {
        let mut starts: Vec<_> = (0..20).map(|_| net.member("a").join(["a"])).collect();
        let mut a = starts.remove(0).start().await?;
        let [b] = net.start(["b"]).await?;
        b.map::<u32>("").set("key", 1).await?;
        for (step, start) in (0..).zip(starts) {
            net.sleep(10 * S).await;
            a.leave().await;
            net.sleep(S / 25 * step).await;
            a = start.start().await?;
            timeout(S / 2, a.ready()).await??;
            assert_eq!(a.map::<u32>("").get("key")?, Some(1), "step {step}");
        }
        Ok(())
    });
}
