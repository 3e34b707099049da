//! Keys, watches, typed values and snapshots.

use std::time::Duration;

use gossip_core::Peer;
use gossip_core::kv::{KvError, Quorum, Scope};
use gossip_handle::Handle;

use super::{converged, pair};
use crate::adapters::{Adapter, Node};
use crate::meter::{cost, cost_of_each, expect_count};
use crate::table::Table;
use crate::typed::{self, cost_of_changes};
use crate::{Result, VALUE, numbered};

/// The usual number of keys.
const KEYS: usize = 1000;
/// Number of repetitions of an expensive operation.
const ROUNDS: usize = 50;
/// Number of repetitions of a cheap operation.
const CALLS: usize = 1000;

async fn fill<P: Peer>(handle: &Handle<P>, count: usize) -> Result {
    for number in 0..count {
        handle.set(Scope::Shared, numbered("key/", number), VALUE)?;
        if number % 100 == 0 {
            tokio::task::yield_now().await;
        }
    }
    Ok(())
}

async fn node_with<A: Adapter>(keys: usize) -> Result<Node<A::Peer>> {
    let node = A::start("alone").await?;
    fill(&node.handle, keys).await?;
    Ok(node)
}

async fn pair_with<A: Adapter>(keys: usize) -> Result<[Node<A::Peer>; 2]> {
    let [a, b] = pair::<A>().await?;
    fill(&a.handle, keys).await?;
    converged(&a.handle, &b.handle).await?;
    Ok([a, b])
}

pub(super) async fn reads<A: Adapter>(table: &mut Table) {
    let get = async |keys| {
        let node = node_with::<A>(keys).await?;
        let get = |number: usize| node.handle.get(Scope::Shared, numbered("key/", number % keys));
        cost_of_each(CALLS, async |number| expect_count(get(number).iter().len(), 1)).await
    };
    table.row("get, among N keys", KEYS, get).await;

    let list_prefix = async |keys| {
        let node = node_with::<A>(keys).await?;
        cost_of_each(CALLS, async |_| expect_count(node.handle.keys(None, "key/00000").len(), 10)).await
    };
    table.row("list 10 keys by prefix, among N", KEYS, list_prefix).await;

    let list_all = async |keys| {
        let node = node_with::<A>(keys).await?;
        cost(keys, async { expect_count(node.handle.keys(Scope::Shared, "").len(), keys) }).await
    };
    table.row("list N keys, per key", KEYS, list_all).await;

    let metrics = async |keys| {
        let node = node_with::<A>(keys).await?;
        cost_of_each(ROUNDS, async |_| {
            std::hint::black_box(node.handle.metrics().into_text());
            Ok(())
        })
        .await
    };
    table.row("metrics, among N keys", KEYS, metrics).await;
}

pub(super) async fn writes<A: Adapter>(table: &mut Table) {
    let set = async |keys| {
        let [a, b] = pair::<A>().await?;
        cost(keys, async {
            fill(&a.handle, keys).await?;
            converged(&a.handle, &b.handle).await
        })
        .await
    };
    table.row("set and replicate N keys, per key", KEYS, set).await;

    let delete = async |keys| {
        let [a, b] = pair_with::<A>(keys).await?;
        cost(keys, async {
            for number in 0..keys {
                a.handle.delete(Scope::Shared, numbered("key/", number))?;
            }
            converged(&a.handle, &b.handle).await
        })
        .await
    };
    table.row("delete and replicate N keys, per key", KEYS, delete).await;

    let acknowledged = async |keys| {
        let [a, _b] = pair_with::<A>(keys).await?;
        cost_of_each(ROUNDS, async |_| {
            let version = a.handle.with(|node, now| {
                let mut kv = node.kv_mut(now);
                let version = kv.set(Scope::Shared, b"acknowledged", VALUE)?;
                kv.await_acks(version, Quorum::All)?;
                Ok::<_, KvError>(version)
            })?;
            expect_count(a.handle.awaited(version).enough().await.into(), 1)
        })
        .await
    };
    table.row("acknowledged write, among N keys", KEYS, acknowledged).await;
}

pub(super) async fn watches<A: Adapter>(table: &mut Table) {
    let change = async |keys| {
        let node = node_with::<A>(keys).await?;
        let mut watch = node.handle.watch_keys(Scope::Shared, "key/");
        expect_count(watch.recv().await.unwrap_or_default().len(), keys)?;
        cost_of_each(CALLS, async |_| {
            node.handle.set(Scope::Shared, numbered("key/", 0), VALUE)?;
            expect_count(watch.recv().await.unwrap_or_default().len(), 1)
        })
        .await
    };
    table.row("watch one change, among N watched keys", KEYS, change).await;

    let unrelated = async |count| {
        let node = A::start("alone").await?;
        let _watches: Vec<_> = (0..count).map(|at| node.handle.watch_keys(None, numbered("other/", at))).collect();
        cost(CALLS, fill(&node.handle, CALLS)).await
    };
    table.row("set, with N watches of other keys", 100, unrelated).await;

    let unrelated_states = async |count| {
        let node = A::start("alone").await?;
        let _watches: Vec<_> = (0..count).map(|at| node.handle.watch_member_states(numbered("other/", at))).collect();
        cost(CALLS, fill(&node.handle, CALLS)).await
    };
    table.row("set, with N watches of member states", 100, unrelated_states).await;

    let fan_out = async |count| {
        let node = A::start("alone").await?;
        let mut watches: Vec<_> = (0..count).map(|_| node.handle.watch_keys(None, "key/")).collect();
        let round = cost_of_each(20, async |_| {
            fill(&node.handle, 1).await?;
            for watch in &mut watches {
                expect_count(watch.recv().await.unwrap_or_default().len(), 1)?;
            }
            Ok(())
        });
        Ok(round.await? / count as f64)
    };
    table.row("one change to N watches, per watch", 100, fan_out).await;
}

pub(super) async fn typed_values<A: Adapter>(table: &mut Table) {
    let counter = async |keys| {
        let [a, b] = pair_with::<A>(keys).await?;
        cost_of_changes(&a.handle, &b.handle, 1, typed::increment).await
    };
    table.row("add to a counter, among N keys", KEYS, counter).await;

    for (name, change) in typed::COLLECTIONS {
        let measure = async |size| {
            let [a, b] = pair::<A>().await?;
            cost_of_changes(&a.handle, &b.handle, size, change).await
        };
        table.row(name, typed::ELEMENTS, measure).await;
    }
}

pub(super) async fn whole_store<A: Adapter>(table: &mut Table) {
    let join = async |keys| {
        let a = node_with::<A>(keys).await?;
        let b = A::start("joiner").await?;
        b.handle.set_contacts([&a.contact]);
        cost(keys, converged(&a.handle, &b.handle)).await
    };
    table.row("join with N keys, per key", KEYS, join).await;

    let snapshot = async |keys| {
        let a = node_with::<A>(keys).await?;
        let b = A::start("alone").await?;
        cost(keys, async { Ok(b.handle.restore(&a.handle.save())?) }).await
    };
    table.row("save and restore N keys, per key", KEYS, snapshot).await;

    let diff = async |keys| {
        let [a, b] = pair_with::<A>(keys).await?;
        cost_of_each(5, async |_| {
            a.handle.diff(b.handle.id(), Duration::from_secs(30)).await?;
            Ok(())
        })
        .await
    };
    table.row("compare equal replicas of N keys", KEYS, diff).await;
}
