//! Typed keys and their watches.

use std::collections::BTreeMap;

use gossip_mesh::internal::MeshKeysExt as _;
use gossip_mesh::keys::Change::{Deleted, Set};
use gossip_mesh::node::kv::WriteOptions;
use gossip_mesh::testing::Network;
use gossip_mesh::{Bytes, ErrorKind};

use crate::S;

#[test]
fn a_watch_lists_first_and_goes_on_after_a_value_of_another_type() {
    Network::run(1, async |net| {
        let [a, b] = net.start(["a", "b"]).await?;
        let (ours, theirs) = (a.map::<u16>("port/"), b.map::<u16>("port/"));
        ours.set("web", 80).await?;
        a.map::<u16>("other/").set("web", 1).await?;
        net.until(|| theirs.get("web") == Ok(Some(80))).await;
        let mut watch = theirs.watch();
        assert_eq!(watch.next().await, Some(Ok(Set("web".into(), 80))));

        a.keys("port/").set("bad", Bytes::from("eighty")).await?;
        assert_eq!(watch.next().await.unwrap().unwrap_err().kind, ErrorKind::Decode);
        ours.set_for("db", 5432, 10 * S).await?;
        assert_eq!(watch.next().await, Some(Ok(Set("db".into(), 5432))));
        assert_eq!(watch.next().await, Some(Ok(Deleted("db".into()))));
        assert_eq!((ours.delete("bad").await?, ours.delete("bad").await?), (true, false));
        assert_eq!(ours.list()?, [("web".into(), 80)].into());

        ours.clone().owned_by(a.id()).set("web", 1).await?;
        assert_eq!(theirs.clone().owned_by(a.id()).set("web", 2).await.unwrap_err().kind, ErrorKind::Invalid);
        assert_eq!(watch.next().await, Some(Ok(Deleted("bad".into()))));
        b.leave().await;
        assert_eq!(watch.next().await, None);
        Ok(())
    });
}

#[test]
fn a_watch_that_lags_arrives_at_the_present_keys() {
    Network::run(2, async |net| {
        let [a] = net.start(["a"]).await?;
        let (map, mut seen) = (a.map::<usize>("n/"), BTreeMap::new());
        a.change_log().set_max(4);
        map.set("gone", 0).await?;
        let mut watch = map.watch();
        assert_eq!(watch.next().await, Some(Ok(Set("gone".into(), 0))));
        seen.insert("gone".to_string(), 0);
        map.delete("gone").await?;
        for number in 0..100 {
            map.set(&(number % 20).to_string(), number).await?;
        }
        while let Ok(change) = tokio::time::timeout(S, watch.next()).await {
            match change.unwrap()? {
                Set(key, value) => seen.insert(key, value),
                Deleted(key) => seen.remove(&key),
            };
        }
        assert_eq!((seen.len(), seen), (20, map.list()?));
        Ok(())
    });
}

#[test]
fn many_keys_share_a_sync_and_survive_a_crash() {
    let folder = tempfile::tempdir().unwrap();
    Network::run(5, async |net| {
        let a = net.member("a").data_dir(folder.path()).start().await?;
        let (map, commits) = (a.map::<u16>("n/"), || a.disk().unwrap().stats.commits);
        assert!(map.set_many([("fits".to_owned(), 1), ("x".repeat(2000), 2)]).await.is_err());
        assert_eq!(map.get("fits")?, None);
        let before = commits();
        map.set_many((0..600).map(|number| (number.to_string(), number))).await?;
        assert_eq!(commits() - before, 1);
        net.crash(&a).await;
        let a = net.member("a").data_dir(folder.path()).start().await?;
        assert_eq!(a.map::<u16>("n/").list()?.len(), 600);
        Ok(())
    });
}

#[test]
fn a_key_of_a_run_ends_with_a_leave_and_no_backup_has_it() {
    Network::run(6, async |net| {
        let [a, b] = net.start(["a", "b"]).await?;
        a.map::<u16>("port/").set_for_run("web", 80).await?;
        let seen = b.map::<u16>("port/").owned_by(a.id());
        assert_eq!(seen.set_for_run("web", 81).await.unwrap_err().kind, ErrorKind::Invalid);
        net.until(|| seen.get("web") == Ok(Some(80))).await;
        assert_eq!(a.save_snapshot().await?.shared, []);

        a.leave().await;
        net.sleep(S).await;
        assert_eq!(seen.get("web")?, None);
        Ok(())
    });
}

#[test]
fn a_key_of_a_run_does_not_return_from_the_data_directory() {
    let folder = tempfile::tempdir().unwrap();
    Network::run(7, async |net| {
        let a = net.member("a").data_dir(folder.path()).start().await?;
        let ports = a.map::<u16>("port/").owned_by(a.id());
        ports.set_for_run("web", 80).await?;
        ports.set("ssh", 22).await?;
        net.crash(&a).await;

        let a = net.member("a").data_dir(folder.path()).start().await?;
        net.sleep(S).await;
        assert_eq!(a.map::<u16>("port/").owned_by(a.id()).list()?, [("ssh".into(), 22)].into());
        Ok(())
    });
}

#[test]
fn a_counter_keeps_its_ttl_unless_an_update_removes_it() {
    Network::run(1, async |net| {
        let [a] = net.start(["a"]).await?;
        let (expiring, permanent) = (a.counter("expiring"), a.counter("permanent"));
        expiring.add_for(1, 10 * S).await?;
        permanent.add_for(1, 10 * S).await?;

        let refusal = expiring.add(1).await.unwrap_err();
        assert!(refusal.hint.as_deref().is_some_and(|hint| hint.contains("add_for")), "{refusal}");
        assert_eq!(expiring.get()?, 1);
        permanent.add_for(1, WriteOptions::NEVER).await?;
        permanent.add(1).await?;

        net.sleep(20 * S).await;
        assert_eq!((expiring.get()?, permanent.get()?), (0, 3));
        Ok(())
    });
}
