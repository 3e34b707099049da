//! A member that may be missing keys says so, and otherwise stays available.

use std::time::Duration;

use gossip_core::broadcast::Survey;
use gossip_core::kv::{Expect, KvError, Scope, Version, WriteOptions};
use gossip_handle::JoinFailure;
use gossip_mesh::internal::CommitteeExt as _;
use gossip_mesh::queries::Query;
use gossip_mesh::testing::Network;
use gossip_mesh::{Bytes, ErrorKind, Mesh, Result};
use tokio::time::timeout;

use crate::S;

fn set_if(mesh: &Mesh, key: &str, expect: Expect, expires: Option<Duration>) -> Result<Version, KvError> {
    let options = WriteOptions { expires, expect: Some(expect) };
    mesh.handle().set_with(Scope::Shared, key.as_bytes(), b"conditional", &options)
}

fn is_incomplete<T>(result: Result<T>) -> bool {
    result.is_err_and(|error| error.kind == ErrorKind::Incomplete)
}

/// Starts the member `a` with the key `url`.
async fn start_cluster(net: &Network) -> Result<Mesh> {
    let [a] = net.start(["a"]).await?;
    a.keys("").set("url", Bytes::from("production")).await?;
    Ok(a)
}

#[test]
fn a_new_member_returns_only_what_it_has_until_it_has_joined() {
    Network::check(1, async |net| {
        let _a = start_cluster(&net).await?;
        net.partition(&["a"]);
        let b = net.member("b").start().await?;
        net.sleep(30 * S).await;

        let keys = b.keys("");
        assert!(
            is_incomplete(keys.get("url")) && is_incomplete(keys.list()) && is_incomplete(keys.delete("url").await)
        );
        assert!(is_incomplete(b.counter("visits").get()) && is_incomplete(b.aggregate("load")));
        assert_eq!(set_if(&b, "url", Expect::Absent, None), Err(KvError::Incomplete));
        assert_eq!(b.handle().delete(Scope::Shared, b"url"), Err(KvError::Incomplete));

        keys.set("note", Bytes::from("1")).await?;
        b.counter("visits").add(2).await?;
        assert_eq!((keys.get("note")?, b.counter("visits").get()?), (Some(Bytes::from("1")), 2));
        assert!(keys.delete("note").await?);

        net.heal();
        b.ready().await?;
        assert_eq!((keys.get("url")?, keys.get("note")?), (Some(Bytes::from("production")), None));
        assert!(matches!(set_if(&b, "url", Expect::Absent, None), Err(KvError::Changed { .. })));

        net.partition(&["a"]);
        net.sleep(60 * S).await;
        assert_eq!(keys.get("note")?, None, "a partition does not make the keys incomplete");
        set_if(&b, "new", Expect::Absent, None)?;
        Ok(())
    });
}

#[test]
fn new_members_that_have_only_met_each_other_do_not_answer_for_the_cluster() {
    Network::check(1, async |net| {
        let _a = start_cluster(&net).await?;
        net.partition(&["a"]);
        let b = net.member("b").start().await?;
        let _c = net.member("c").start().await?;
        net.sleep(30 * S).await;
        assert_eq!(b.handle().inspect(|node, _| node.members().live()), 2);

        let coverage = async || {
            let id = b.handle().with(|node, now| node.broadcasts_mut(now).send(b"t", b"x")).unwrap();
            b.handle().with(|node, now| node.broadcasts_mut(now).survey(id, Survey::until(1.0))).unwrap();
            net.sleep(15 * S).await;
            b.handle().inspect(|node, _| node.broadcasts().delivery(id).unwrap().coverage.unwrap())
        };
        assert!(coverage().await.estimate() < 0.5);
        assert!(is_incomplete(b.query(Query::new("load", ""))));
        assert!(is_incomplete(b.committee().get_within("leader", 10 * S).await));
        assert!(is_incomplete(b.lock("door").await) && is_incomplete(b.committee().check_discovery()));

        net.heal();
        b.ready().await?;
        net.sleep(30 * S).await;
        let joined = coverage().await;
        assert_eq!((joined.have, joined.members), (2, 2));
        assert_eq!(b.query(Query::new("load", ""))?.asked(), 3);
        Ok(())
    });
}

#[test]
fn a_standalone_member_is_incomplete_while_it_joins_a_cluster() {
    Network::check(1, async |net| {
        let builders = ["by-contact", "by-join"].map(|name| net.member(name));
        let _a = start_cluster(&net).await?;
        for builder in builders {
            let member = builder.start().await?;
            member.ready().await?;
            assert_eq!(member.keys("").get("url")?, None);

            if member.name() == "by-join" {
                member.join("a").await?;
            } else {
                member.set_contacts(["gone"]);
                assert!(is_incomplete(member.keys("").list()));
                member.set_contacts(Vec::<String>::new());
                assert!(member.keys("").list()?.is_empty());
                member.set_contacts(["a"]);
            }
            assert!(is_incomplete(member.keys("").list()), "{}", member.name());
            net.until(|| member.keys("").list().is_ok()).await;
            assert!(member.keys("").get("url")?.is_some());
        }
        Ok(())
    });
}

#[test]
fn only_a_saved_full_copy_counts_after_a_restart() {
    Network::check(1, async |net| {
        let folder = tempfile::tempdir()?;
        let marker = folder.path().join("joining");
        let [first, second, third] = [(); 3].map(|()| net.member("b").join(["a"]).data_dir(folder.path()));
        let follower = net.member("c").join(["b"]);
        let a = start_cluster(&net).await?;

        // Another new member gives `b` a cluster id, but not the keys.
        net.partition(&["a"]);
        let b = first.start().await?;
        let c = follower.start().await?;
        net.sleep(5 * S).await;
        net.crash(&b).await;
        let b = second.start().await?;
        net.sleep(15 * S).await;
        assert!(marker.exists() && is_incomplete(b.keys("").get("url")));

        net.heal();
        b.ready().await?;
        net.until(|| !marker.exists()).await;
        for member in [&a, &b, &c] {
            net.crash(member).await;
        }

        let survivor = third.start().await?;
        assert_eq!((survivor.keys("").list()?.len(), survivor.keys("").get("new")?), (1, None));
        assert_eq!(set_if(&survivor, "new", Expect::Absent, None), Err(KvError::Incomplete), "its peers may respond");
        net.sleep(S).await;
        set_if(&survivor, "new", Expect::Absent, None)?;
        Ok(())
    });
}

#[test]
fn a_resuming_member_renews_its_own_lease_but_does_not_take_another() {
    Network::check(1, async |net| {
        let [a, b] = net.start(["a", "b"]).await?;
        net.set_latency(S / 100);
        let own = set_if(&b, "own", Expect::Absent, Some(4 * S + S / 5))?;
        let lasting = set_if(&b, "lasting", Expect::Absent, Some(60 * S))?;
        a.keys("").set_for("foreign", Bytes::from("a"), 3 * S).await?;
        net.sleep(S).await;

        net.pause(&b, 3 * S);
        a.keys("").set_for("foreign", Bytes::from("a"), 60 * S).await?;
        net.sleep(3 * S + S / 500).await;
        assert_eq!(set_if(&b, "foreign", Expect::Absent, None), Err(KvError::Incomplete));
        assert_eq!(set_if(&b, "lasting", Expect::Version(lasting), None), Err(KvError::Incomplete));
        assert_eq!(b.keys("").get("missing")?, None, "a pause does not make a read fail");
        set_if(&b, "own", Expect::Version(own), Some(60 * S))?;

        net.sleep(S).await;
        assert!(matches!(set_if(&b, "foreign", Expect::Absent, None), Err(KvError::Changed { .. })));
        set_if(&b, "lasting", Expect::Version(lasting), None)?;
        Ok(())
    });
}

#[test]
fn the_handle_reports_the_contacts_and_readiness_of_its_mesh() {
    Network::check(1, async |net| {
        let _a = start_cluster(&net).await?;
        net.partition(&["a"]);
        let b = net.member("b").start().await?;
        let handle = b.handle();
        assert_eq!(handle.joined().await, Err(JoinFailure::NoAnswer));
        assert!(timeout(20 * S, handle.ready()).await.is_err());
        assert_eq!((handle.contacts(), handle.contact_troubles().len()), (vec!["a".to_owned()], 1));

        net.heal();
        handle.ready().await?;
        handle.joined().await?;
        assert!(handle.get(Scope::Shared, b"url").is_some());
        Ok(())
    });
}
