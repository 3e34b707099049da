//! A member that has rejected keys does not treat its replica as complete.

use std::collections::BTreeMap;

use gossip_mesh::committee::{Declared, Faults, Growth, Mode, Snapshot};
use gossip_mesh::testing::Network;
use gossip_mesh::{Config, Mesh, Result};

use crate::S;

const KEYS: usize = 40;

fn has_partial_view(mesh: &Mesh) -> bool {
    mesh.problems().iter().any(|problem| problem.kind.name() == "partial_view")
}

/// Starts `whole` with more keys than `small` holds, and then `small`.
async fn start(net: &Network, declared: Option<Declared>) -> Result<[Mesh; 2]> {
    let [whole] = net.start(["whole"]).await?;
    whole.map::<usize>("n/").set_many((0..KEYS).map(|number| (number.to_string(), number))).await?;

    let mut config = Config::lan();
    config.kv.max_entries = 16;
    let mut builder = net.member("small").config(config);
    if let Some(declared) = declared {
        builder = builder.committee(declared);
    }
    let small = builder.start().await?;
    small.ready().await?;
    net.until(|| has_partial_view(&small)).await;
    Ok([whole, small])
}

#[test]
fn only_a_forced_call_founds_a_committee() {
    Network::run(1, async |net| {
        let [_whole, small] = start(&net, None).await?;
        let committee = small.committee();
        let seats = [small.id()];
        for refused in [
            small.found_committee(["small"]).await,
            committee.change(&seats, Faults::Crashes, None, 10 * S).await,
            committee.resize(Growth { size: 1, tags: BTreeMap::new() }, Faults::Crashes, 10 * S).await,
            small.lock("door").await.map(drop),
        ] {
            let error = format!("{:?}", refused.unwrap_err());
            assert!(error.contains("has refused keys") && !error.contains("create one"), "{error}");
        }
        assert_eq!(committee.mode(), Mode::None);

        committee.force_change(&seats, Faults::Crashes, None, 10 * S).await?;
        drop(small.lock("door").await?);
        Ok(())
    });
}

#[test]
fn a_declared_committee_waits_until_the_keys_fit() {
    Network::run(2, async |net| {
        let [whole, small] = start(&net, Some(Declared::Names(vec!["small".into()]))).await?;
        net.sleep(30 * S).await;
        assert_eq!(small.committee().mode(), Mode::None);

        for number in 0..KEYS {
            whole.map::<usize>("n/").delete(&number.to_string()).await?;
        }
        net.until(|| small.committee().mode() == Mode::Normal).await;
        assert!(!has_partial_view(&small));
        Ok(())
    });
}

#[test]
fn a_full_member_uses_the_committee_that_another_founds() {
    Network::run(3, async |net| {
        let [whole, small] = start(&net, None).await?;
        tokio::try_join!(small.found_committee(["whole"]), whole.found_committee(["whole"]))?;
        drop(small.lock("door").await?);
        Ok(())
    });
}

#[test]
fn only_a_forced_call_saves_a_snapshot_and_its_file_is_marked() {
    Network::run(4, async |net| {
        let [whole, small] = start(&net, None).await?;
        assert!(!whole.save_snapshot().await?.is_partial);
        assert!(small.save_snapshot().await.unwrap_err().to_string().contains("partial"));

        let read = Snapshot::from_bytes(&small.force_save_snapshot().await?.to_bytes())?;
        assert!(read.is_partial && read.shared.len() < KEYS);
        assert_eq!(read.by, "small");
        Ok(())
    });
}
