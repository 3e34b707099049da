//! Benchmark peer for the memberlist crate over UDP and TCP. It stores its key as metadata, and sends messages through
//! the broadcast queue.

use std::borrow::Cow;
use std::collections::HashSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::time::Duration;

use memberlist::delegate::{CompositeDelegate, EventKind, NodeDelegate, SubscribleEventDelegate};
use memberlist::net::NetTransportOptions;
use memberlist::proto::{MaybeResolvedAddress, Meta};
use memberlist::queue::TransmitLimitedQueue;
use memberlist::tokio::{TokioSocketAddrResolver, TokioTcpMemberlist};
use memberlist::{Broadcast, Options};
use peer_control::{Bytes, Command, Control, MessageId, Reporter, Result, message_id};
use tokio::sync::Mutex;

/// Room for the type and the length of a message in a packet.
const FRAME_BYTES: usize = 4;
const UPDATE_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug)]
struct Message(Bytes);

impl Broadcast for Message {
    type Id = u64;
    type Message = Bytes;

    fn id(&self) -> Option<&u64> {
        None
    }

    fn invalidates(&self, _: &Self) -> bool {
        false
    }

    fn is_unique(&self) -> bool {
        true
    }

    fn message(&self) -> &Bytes {
        &self.0
    }

    fn encoded_len(payload: &Bytes) -> usize {
        payload.len() + FRAME_BYTES
    }

    async fn finished(&self) {}
}

struct Application {
    metadata: Mutex<Meta>,
    seen: Mutex<HashSet<MessageId>>,
    queue: TransmitLimitedQueue<Message, Arc<AtomicU32>>,
    reporter: Reporter,
}

impl NodeDelegate for Application {
    async fn node_meta(&self, _: usize) -> Meta {
        self.metadata.lock().await.clone()
    }

    /// Reports each new message, and passes it on.
    async fn notify_message(&self, payload: Cow<'_, [u8]>) {
        if self.seen.lock().await.insert(message_id(&payload)) {
            self.reporter.message(&payload);
            self.queue.queue_broadcast(Message(payload.into_owned().into())).await;
        }
    }

    async fn broadcast_messages<F>(&self, limit: usize, _: F) -> impl Iterator<Item = Bytes> + Send
    where
        F: Fn(Bytes) -> (usize, Bytes) + Send + Sync + 'static,
    {
        self.queue.get_broadcasts(limit).await.into_iter()
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result {
    let mut control = Control::wait_for_start().await?;
    let options = Options::lan();
    let application = Arc::new(Application {
        metadata: Mutex::new(Meta::empty()),
        seen: Mutex::default(),
        queue: TransmitLimitedQueue::new(options.retransmit_mult(), Arc::new(AtomicU32::new(control.members))),
        reporter: control.reporter.clone(),
    });
    let (event_delegate, events) = SubscribleEventDelegate::<u16, SocketAddr>::unbounded();
    let delegate = CompositeDelegate::<u16, SocketAddr>::new()
        .with_event_delegate(event_delegate)
        .with_node_delegate(Arc::clone(&application));
    let mut transport = NetTransportOptions::new(control.bind.port());
    transport.add_bind_address(control.bind);
    let member =
        TokioTcpMemberlist::<u16, TokioSocketAddrResolver, _>::with_delegate(delegate, transport, options).await?;
    control.started();
    for &contact in &control.contacts {
        member.join(MaybeResolvedAddress::Resolved(contact)).await?;
    }

    // A task of its own reads the events, because `update_node` waits for its broadcast.
    let reporter = control.reporter.clone();
    tokio::spawn(async move {
        while let Ok(event) = events.recv().await {
            let port = *event.node_state().id();
            match event.kind() {
                EventKind::Join => reporter.up(port),
                EventKind::Leave => reporter.down(port),
                EventKind::Update => reporter.key(port),
                _ => {}
            }
        }
    });

    loop {
        match control.next().await? {
            Command::Publish(payloads) => {
                for payload in payloads {
                    application.notify_message(Cow::Borrowed(&payload)).await;
                }
            }
            Command::Set(value) => {
                *application.metadata.lock().await = value.try_into()?;
                member.update_node(UPDATE_TIMEOUT).await?;
            }
        }
    }
}
