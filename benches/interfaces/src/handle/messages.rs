//! Broadcast and direct messages.

use futures_lite::future::try_zip;
use gossip_core::broadcast::Class;
use gossip_core::{Bytes, Peer};
use gossip_handle::{Handle, Topic};

use super::pair;
use crate::adapters::{Adapter, Node};
use crate::meter::{cost, cost_of_each};
use crate::table::Table;
use crate::{Result, VALUE, numbered};

const TOPIC: &str = "topic";
const PORT: u8 = 5;
/// Number of direct messages that are in flight together.
const WINDOW: usize = 20;

/// Publishes `count` messages of `len` bytes, and reads them from each subscription.
async fn deliver<P: Peer>(from: &Handle<P>, topics: &mut [Topic<P>], count: usize, len: usize) -> Result {
    let payload = Bytes::from(vec![0; len]);
    let publish = async {
        for _ in 0..count {
            from.publish_waiting(Class::Normal, TOPIC, payload.clone()).await?;
        }
        Result::Ok(())
    };
    let read = async {
        for _ in 0..count {
            for topic in &mut *topics {
                topic.recv().await.ok_or("the node has stopped")??;
            }
        }
        Ok(())
    };
    try_zip(publish, read).await.map(drop)
}

pub(super) async fn broadcasts<A: Adapter>(table: &mut Table) {
    let burst = async |count, len| {
        let [a, b] = pair::<A>().await?;
        cost(count, deliver(&a.handle, &mut [b.handle.topic(TOPIC)?], count, len)).await
    };
    table.row("publish N messages of 100 B, per message", 1000, async |count| burst(count, VALUE.len()).await).await;
    table.row("publish N messages of 2 kB, per message", 300, async |count| burst(count, 2000).await).await;
    table.row("publish N kB, per kB", 100, async |size| Ok(burst(2, size * 1000).await? / size as f64)).await;

    let unrelated = async |count| {
        let [a, b] = pair::<A>().await?;
        let others: Result<Vec<_>> = (0..count).map(|at| Ok(b.handle.topic(numbered("other/", at))?)).collect();
        let _others = others?;
        let mut topics = [b.handle.topic(TOPIC)?];
        // The first messages visit each new subscriber once.
        deliver(&a.handle, &mut topics, 1000, VALUE.len()).await?;
        cost(2000, deliver(&a.handle, &mut topics, 2000, VALUE.len())).await
    };
    table.row("publish, with N subscribers of other topics", 100, unrelated).await;

    let fan_out = async |count| {
        let [a, b] = pair::<A>().await?;
        let topics: Result<Vec<_>> = (0..count).map(|_| Ok(b.handle.topic(TOPIC)?)).collect();
        cost(20 * count, deliver(&a.handle, &mut topics?, 20, VALUE.len())).await
    };
    table.row("publish to N subscribers, per delivery", 100, fan_out).await;
}

/// Returns the cost of sending, receiving and acknowledging one of `count` direct messages of `len` bytes.
async fn cost_of_sending<P: Peer>([a, b]: &[Node<P>; 2], count: usize, len: usize) -> Result<f64> {
    let payload = Bytes::from(vec![0; len]);
    let mut inbox = b.handle.try_inbox(PORT, WINDOW)?;
    let round = cost_of_each(count / WINDOW, async |_| {
        let mut sent = Vec::new();
        for _ in 0..WINDOW {
            sent.push(a.handle.send_bytes_to(b.handle.id(), PORT, payload.clone())?);
        }
        for sending in sent {
            inbox.recv().await.ok_or("the node has stopped")?;
            sending.await?;
        }
        Ok(())
    });
    Ok(round.await? / WINDOW as f64)
}

pub(super) async fn direct<A: Adapter>(table: &mut Table) {
    let many = async |count| cost_of_sending(&pair::<A>().await?, count, VALUE.len()).await;
    table.row("send N direct messages, per message", 200, many).await;

    let large = async |size: usize| Ok(cost_of_sending(&pair::<A>().await?, WINDOW, size * 1000).await? / size as f64);
    table.row("send N kB directly, per kB", 5, large).await;
}
