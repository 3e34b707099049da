//! The rows for `gossip-mesh`.

mod committee;
mod keys;
mod messages;
mod tasks;

use gossip_mesh::Mesh;

use crate::adapters::config;
use crate::handle::is_linked;
use crate::meter::{cost_of_each, expect_count, until};
use crate::table::Table;
use crate::{Result, numbered};

pub(crate) async fn measure(table: &mut Table) {
    table.interface = "mesh";
    keys::reads(table).await;
    keys::writes(table).await;
    keys::watches(table).await;
    messages::broadcasts(table).await;
    messages::direct(table).await;
    messages::queries(table).await;
    members(table).await;
    tasks::tasks(table).await;
    committee::locks(table).await;
    committee::agreed_keys(table).await;
}

/// Starts members without disks, and waits until they know each other and have neighbours.
async fn cluster(size: usize) -> Result<Vec<Mesh>> {
    let mut members: Vec<Mesh> = Vec::new();
    for number in 0..size {
        let builder = Mesh::builder(numbered("member-", number)).bind("127.0.0.1:0").insecure().config(config());
        members.push(builder.inbox().join(members.first().map(Mesh::local_addr)).start().await?);
    }
    for member in &members {
        member.ready().await?;
        until(|| is_linked(member.handle(), size)).await;
    }
    Ok(members)
}

async fn start<const N: usize>() -> Result<[Mesh; N]> {
    cluster(N).await?.try_into().map_err(|_| "wrong number of members".into())
}

/// Returns the cost of what a monitoring system reads from a member.
async fn cost_of_monitoring(mesh: &Mesh) -> Result<f64> {
    cost_of_each(50, async |_| {
        std::hint::black_box((mesh.problems(), mesh.metrics().into_text()));
        Ok(())
    })
    .await
}

async fn members(table: &mut Table) {
    let list = async |size| {
        let members = cluster(size).await?;
        let list = cost_of_each(200, async |_| expect_count(members[0].members().list().len(), size));
        Ok(list.await? / size as f64)
    };
    table.row("list N members, per member", 3, list).await;

    let get = async |size| {
        let members = cluster(size).await?;
        // An unknown name takes the same path as the name of a member with a key pair.
        let found = |name| members[0].members().get(name).iter().len();
        cost_of_each(1000, async |_| expect_count(found(members[size - 1].name()) + found("unknown"), 1)).await
    };
    table.row("find a member by name, among N", 3, get).await;
}
