//! Broadcast and direct messages, requests and queries.

use futures_lite::future::try_zip;
use gossip_mesh::messages::{Message, SendOptions};
use gossip_mesh::queries::Query;
use gossip_mesh::{Bytes, Mesh, Subscription};

use super::{cluster, start};
use crate::meter::{cost, cost_of_each, expect_count};
use crate::table::Table;
use crate::{Result, VALUE, numbered};

const TOPIC: &str = "topic";

type Subscriber = Subscription<gossip_mesh::Result<Message>>;

/// Publishes `count` messages of `len` bytes, and reads them from each subscription.
async fn deliver(from: &Mesh, subscribers: &mut [Subscriber], count: usize, len: usize) -> Result {
    let payloads = vec![Bytes::from(vec![0; len]); count];
    let publish = async { Result::Ok(from.topic(TOPIC).publish_many(SendOptions::new(), payloads).await?) };
    let read = async {
        for _ in 0..count {
            for subscriber in &mut *subscribers {
                subscriber.next().await.ok_or("the member has stopped")??;
            }
        }
        Ok(())
    };
    try_zip(publish, read).await.map(drop)
}

pub(super) async fn broadcasts(table: &mut Table) {
    let burst = async |count, len| {
        let [a, b] = start().await?;
        cost(count, deliver(&a, &mut [b.topic(TOPIC).subscribe()], count, len)).await
    };
    table.row("publish N messages of 100 B, per message", 1000, async |count| burst(count, VALUE.len()).await).await;
    table.row("publish N messages of 2 kB, per message", 300, async |count| burst(count, 2000).await).await;
    table.row("publish N kB, per kB", 100, async |size| Ok(burst(2, size * 1000).await? / size as f64)).await;

    let unrelated = async |count| {
        let [a, b] = start().await?;
        let _others: Vec<_> = (0..count).map(|number| b.topic(numbered("other/", number)).subscribe()).collect();
        let mut subscribers = [b.topic(TOPIC).subscribe()];
        // The first messages visit each new subscriber once.
        deliver(&a, &mut subscribers, 1000, VALUE.len()).await?;
        cost(2000, deliver(&a, &mut subscribers, 2000, VALUE.len())).await
    };
    table.row("publish, with N subscribers of other topics", 100, unrelated).await;

    let fan_out = async |count| {
        let [a, b] = start().await?;
        let mut subscribers: Vec<_> = (0..count).map(|_| b.topic(TOPIC).subscribe()).collect();
        cost(20 * count, deliver(&a, &mut subscribers, 20, VALUE.len())).await
    };
    table.row("publish to N subscribers, per delivery", 100, fan_out).await;
}

pub(super) async fn direct(table: &mut Table) {
    let unread = async |count| {
        let [a, b] = start().await?;
        let inbox = b.inbox()?;
        cost(count, async {
            for _ in 0..count {
                a.handle().send_to(b.id(), gossip_mesh::inbox::PORT, VALUE)?.await?;
            }
            for _ in 0..count {
                inbox.take().await.ok_or("the member has stopped")?;
            }
            Ok(())
        })
        .await
    };
    table.row("queue and take N direct messages, per message", 50, unread).await;
}

fn serve_echo(mesh: &Mesh, name: &str) -> Result {
    Ok(mesh.serve(name, |request| async move { Ok(request.input) })?)
}

/// Returns the cost of one of `count` requests with `len` bytes, to a member with this many handlers.
async fn cost_of_requests(handlers: usize, count: usize, len: usize) -> Result<f64> {
    let [a, b] = start().await?;
    (0..handlers).try_for_each(|number| serve_echo(&b, &numbered("echo-", number)))?;
    let name = numbered("echo-", handlers - 1);
    let input = Bytes::from(vec![0; len]);
    cost_of_each(count, async |_| expect_count(a.request(b.name(), &name, input.clone()).await?.len(), len)).await
}

pub(super) async fn queries(table: &mut Table) {
    table.row("N requests, per request", 100, async |count| cost_of_requests(1, count, VALUE.len()).await).await;
    table.row("request, among N handlers", 20, async |count| cost_of_requests(count, 100, VALUE.len()).await).await;

    let large = async |size: usize| Ok(cost_of_requests(1, 10, size * 1000).await? / size as f64);
    table.row("request with N kB, per kB", 5, large).await;

    let query = async |size| {
        let members = cluster(size).await?;
        members.iter().try_for_each(|member| serve_echo(member, "echo"))?;
        let query = cost_of_each(10, async |_| {
            let mut replies = members[0].query(Query::new("echo", VALUE))?;
            let mut answers = 0;
            while replies.next().await.is_some() {
                answers += 1;
            }
            expect_count(answers, size)
        });
        Ok(query.await? / size as f64)
    };
    table.row("query N members, per answer", 3, query).await;
}
