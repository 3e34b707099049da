//! Locks, agreed keys and snapshots.

use gossip_mesh::Mesh;
use gossip_mesh::committee::Snapshot;

use super::keys::{KEYS, fill};
use super::start;
use crate::meter::{cost, cost_of_each, expect_count};
use crate::table::Table;
use crate::{Result, VALUE, numbered};

/// Number of repetitions of an operation.
const CALLS: usize = 50;

/// Starts a committee of one seat, so that the exchange of votes does not hide the cost of the state.
async fn seat() -> Result<Mesh> {
    let [mesh] = start().await?;
    mesh.found_committee([mesh.name()]).await?;
    Ok(mesh)
}

async fn set_agreed(mesh: &Mesh, number: usize) -> Result {
    mesh.agreed().set(&numbered("key/", number), VALUE).await?;
    Ok(())
}

async fn seat_with(agreed_keys: usize) -> Result<Mesh> {
    let mesh = seat().await?;
    for number in 0..agreed_keys {
        set_agreed(&mesh, number).await?;
    }
    Ok(mesh)
}

pub(super) async fn locks(table: &mut Table) {
    let lock = async |held| {
        let mesh = seat().await?;
        let mut others = Vec::new();
        for number in 0..held {
            others.push(mesh.lock(&numbered("other/", number)).await?);
        }
        cost_of_each(CALLS, async |_| expect_count(mesh.lock("lock").await?.is_held().into(), 1)).await
    };
    table.row("lock and release, among N held locks", 30, lock).await;
}

pub(super) async fn agreed_keys(table: &mut Table) {
    let set_and_get = async |keys| {
        let mesh = seat_with(keys).await?;
        cost_of_each(CALLS, async |_| {
            set_agreed(&mesh, 0).await?;
            expect_count(mesh.agreed().get(&numbered("key/", 0)).await?.iter().len(), 1)
        })
        .await
    };
    table.row("agreed set and get, among N keys", 100, set_and_get).await;

    let list = async |keys| {
        let mesh = seat_with(keys).await?;
        cost_of_each(CALLS, async |_| expect_count(mesh.agreed().keys("key/00000").list().await?.len(), 10)).await
    };
    table.row("list 10 agreed keys by prefix, among N", 100, list).await;

    let snapshot = async |keys| {
        let [original] = start().await?;
        let [restored] = start().await?;
        fill(&original, keys).await?;
        cost(keys, async {
            let bytes = original.save_snapshot().await?.to_bytes();
            restored.restore_snapshot(Snapshot::from_bytes(&bytes)?, None).await?;
            expect_count(restored.keys("key/").list()?.len(), keys)
        })
        .await
    };
    table.row("save and restore N keys, per key", KEYS, snapshot).await;
}
