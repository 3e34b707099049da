//! Locks, elections and agreed keys.

use gossip_mesh::ErrorKind;
use gossip_mesh::testing::Network;
use tokio::time::timeout;

use crate::{S, sized};

#[test]
fn a_lock_has_one_holder_and_passes_on_when_it_is_dropped_or_cut_off() {
    Network::run(1, async |net| {
        let [a, b, c, d] = net.start(["a", "b", "c", "d"]).await?;
        assert_eq!(a.lock("x").await.unwrap_err().kind, ErrorKind::NotFound);
        let names = ["a", "b", "c"];
        // All may found it, and a member may ask for a lock before it has heard of the committee.
        let (first, ..) = tokio::try_join!(d.lock("x"), a.found_committee(names), b.found_committee(names))?;
        assert!(timeout(sized(15, 30) * S, b.lock("x")).await.is_err() && first.is_held());
        let token = first.token();
        drop(first);
        let mut second = a.lock("x").await?;
        assert!(second.token() > token);

        net.partition(&["a"]);
        let (third, lost) =
            tokio::join!(async { (c.lock("x").await, net.elapsed()) }, async { (second.lost().await, net.elapsed()) });
        assert!(lost.1 < third.1 && !second.is_held() && third.0?.token() > second.token());
        c.found_committee(["c"]).await?;
        assert_eq!(c.committee().with(|layer, _, _| layer.seats().len()), 3);
        Ok(())
    });
}

#[test]
fn members_without_a_seat_vote_and_a_failed_seat_shows_in_the_metrics() {
    Network::run(3, async |net| {
        let [a, b, c, d, e] = net.start(["a", "b", "c", "d", "e"]).await?;
        a.found_committee(["a", "b", "c"]).await?;
        let (committee, tags) = (d.committee(), std::collections::BTreeMap::new());
        d.agreed().get("k").await?;
        assert_eq!(committee.voters(&["nobody"], &tags).unwrap_err().kind, ErrorKind::NotFound);
        let id = committee.propose_to(&committee.voters(&["d", "e"], &tags)?, "move", 100, 60 * S).await.unwrap();
        assert!(c.committee().vote(id, false, "").await.is_err(), "a seat is no voter");
        committee.vote(id, true, "cheaper").await.unwrap();
        e.committee().vote(id, true, "nearer").await.unwrap();
        assert_eq!(b.committee().decision(id).await.unwrap().count(), (2, 0));

        let page = a.metrics().into_text();
        assert!(page.contains("_spare_seats 1\n") && page.contains("_decide_seconds_bucket{le=\"0.25\"}"), "{page}");
        net.partition(&["c"]);
        tokio::time::sleep(30 * S).await;
        for _ in 0..70 {
            a.agreed().set("k", "v").await?;
        }
        let page = a.metrics().into_text();
        assert!(page.contains("_spare_seats 0\n") && page.contains("_committee_participation 0\n"), "{page}");
        let me = a.committee().with(|_, node, _| node.identity().id);
        assert_eq!(a.committee().with(|layer, _, _| layer.participation(me)), Some(1.0));
        Ok(())
    });
}

#[test]
fn members_agree_on_a_leader_and_on_keys() {
    Network::run(2, async |net| {
        let [a, b, c] = net.start(["a", "b", "c"]).await?;
        a.found_committee(["a", "b", "c"]).await?;
        let _leading = b.elect("primary").await?;
        let version = a.agreed().set_if("k", 0, "one").await?;
        assert_eq!(c.agreed().set_if("k", 0, "two").await.unwrap_err().kind, ErrorKind::Conflict);
        assert_eq!(c.agreed().get("k").await?.map(|it| (it.value, it.version)), Some(("one".into(), version)));
        assert_eq!(c.leader("primary").await?.as_deref(), Some("b"));
        assert_eq!((b.agreed().delete("k").await?, b.agreed().delete("k").await?), (true, false));
        net.partition(&["c"]);
        assert_eq!(c.agreed().set("k", "alone").await.unwrap_err().kind, ErrorKind::Timeout);
        Ok(())
    });
}

#[test]
fn partitioned_lock_holder_is_stopped_before_lease_expiry() {
    Network::run(5, async |net| {
        let [a, _b, _c] = net.start(["a", "b", "c"]).await?;
        a.found_committee(["a", "b", "c"]).await?;
        let mut lock = a.lock("x").await?;
        assert!(timeout(sized(20, 60) * S, lock.ending()).await.is_err());
        net.partition(&["a"]);
        lock.ending().await;
        let told = net.elapsed();
        assert!(lock.is_held());
        lock.lost().await;
        assert_eq!((net.elapsed() - told).as_secs_f64().round(), 3.0);
        Ok(())
    });
}

#[test]
fn further_locks_extend_the_lease_of_a_holder_once_a_second() {
    Network::run(1, async |net| {
        let [a] = net.start(["a"]).await?;
        a.found_committee(["a"]).await?;
        let first = a.committee().lock("first").await?;
        let mut others = Vec::new();
        let mut lease_ends = Vec::new();
        for number in 0..35 {
            net.sleep(S / 10).await;
            others.push(a.lock(&number.to_string()).await?);
            lease_ends.push(first.valid_until());
        }
        lease_ends.dedup();
        assert_eq!(lease_ends.len(), 4);

        net.sleep(30 * S).await;
        assert!(first.token().is_some() && others.iter().all(|lock| lock.is_held()));
        Ok(())
    });
}
