//! Keys, watches and typed values.

use gossip_mesh::keys::Change;
use gossip_mesh::{Bytes, Mesh, Subscription};

use super::{cost_of_monitoring, start};
use crate::handle::converged;
use crate::meter::{cost, cost_of_each, expect_count};
use crate::table::Table;
use crate::typed::{self, cost_of_changes};
use crate::{Result, VALUE, numbered};

/// The usual number of keys.
pub(super) const KEYS: usize = 1000;
/// Number of repetitions of an operation.
const CALLS: usize = 1000;

pub(super) async fn fill(mesh: &Mesh, count: usize) -> Result {
    let entries = (0..count).map(|number| (numbered("", number), Bytes::from_static(VALUE)));
    Ok(mesh.keys("key/").set_many(entries).await?)
}

async fn member_with(keys: usize) -> Result<Mesh> {
    let [mesh] = start().await?;
    fill(&mesh, keys).await?;
    Ok(mesh)
}

async fn set(mesh: &Mesh, number: usize) -> Result {
    mesh.keys("key/").set(&numbered("", number), Bytes::from_static(VALUE)).await?;
    Ok(())
}

async fn read(watch: &mut Subscription<gossip_mesh::Result<Change<Bytes>>>, changes: usize) -> Result {
    for _ in 0..changes {
        watch.next().await.ok_or("the watch has ended")??;
    }
    Ok(())
}

pub(super) async fn reads(table: &mut Table) {
    let get = async |keys| {
        let map = member_with(keys).await?.keys("key/");
        cost_of_each(CALLS, async |number| expect_count(map.get(&numbered("", number % keys))?.iter().len(), 1)).await
    };
    table.row("get, among N keys", KEYS, get).await;

    let list_prefix = async |keys| {
        let map = member_with(keys).await?.keys("key/00000");
        cost_of_each(CALLS, async |_| expect_count(map.list()?.len(), 10)).await
    };
    table.row("list 10 keys by prefix, among N", KEYS, list_prefix).await;

    let list_all = async |keys| {
        let map = member_with(keys).await?.keys("key/");
        cost(keys, async { expect_count(map.list()?.len(), keys) }).await
    };
    table.row("list N keys, per key", KEYS, list_all).await;

    let monitoring = async |keys| cost_of_monitoring(&member_with(keys).await?).await;
    table.row("problems and metrics, among N keys", KEYS, monitoring).await;
}

pub(super) async fn writes(table: &mut Table) {
    let set_many = async |keys| {
        let [a, b] = start().await?;
        cost(keys, async {
            fill(&a, keys).await?;
            converged(a.handle(), b.handle()).await
        })
        .await
    };
    table.row("set and replicate N keys, per key", KEYS, set_many).await;

    let set_and_delete = async |keys| {
        let mesh = member_with(keys).await?;
        cost_of_each(CALLS, async |number| {
            set(&mesh, keys + number).await?;
            expect_count(mesh.keys("key/").delete(&numbered("", keys + number)).await?.into(), 1)
        })
        .await
    };
    table.row("set and delete, among N keys", KEYS, set_and_delete).await;

    let counter = async |keys| {
        let counter = member_with(keys).await?.counter("counter");
        cost_of_each(CALLS, async |number| {
            counter.add(1).await?;
            expect_count(counter.get()?.try_into()?, number + 1)
        })
        .await
    };
    table.row("add to a counter, among N keys", KEYS, counter).await;

    for (name, change) in typed::COLLECTIONS {
        let measure = async |size| {
            let [a, b] = start().await?;
            cost_of_changes(a.handle(), b.handle(), size, change).await
        };
        table.row(name, typed::ELEMENTS, measure).await;
    }
}

pub(super) async fn watches(table: &mut Table) {
    let initial = async |keys| {
        let mesh = member_with(keys).await?;
        cost(keys, async { read(&mut mesh.keys("key/").watch(), keys).await }).await
    };
    table.row("begin to watch N keys, per key", KEYS, initial).await;

    let change = async |keys| {
        let mesh = member_with(keys).await?;
        let mut watch = mesh.keys("key/").watch();
        read(&mut watch, keys).await?;
        cost_of_each(CALLS, async |_| {
            set(&mesh, 0).await?;
            read(&mut watch, 1).await
        })
        .await
    };
    table.row("watch one change, among N watched keys", KEYS, change).await;

    let unrelated = async |count| {
        let [mesh] = start().await?;
        let mut readers = tokio::task::JoinSet::new();
        for number in 0..count {
            let mut watch = mesh.keys(&numbered("other/", number)).watch();
            readers.spawn(async move { watch.next().await });
            tokio::task::yield_now().await;
        }
        cost_of_each(CALLS, async |number| set(&mesh, number).await).await
    };
    table.row("set, with N watches of other keys", 100, unrelated).await;
}
