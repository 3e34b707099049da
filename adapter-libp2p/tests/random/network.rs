//! An in-memory network with delay, on which connections can be cut or hang.
//!
//! An address that contains `/p2p-circuit` leads to the same host, but both ends see a relayed connection.

use std::collections::HashMap;
use std::future::pending;
use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::future::{BoxFuture, Ready, ready};
use futures_util::{AsyncRead, AsyncWrite, FutureExt as _};
use libp2p::core::transport::{DialOpts, ListenerId, TransportEvent};
use libp2p::multiaddr::Protocol;
use libp2p::{Multiaddr, Transport, TransportError};
use tokio::sync::mpsc;
use tokio::time::{Instant, Sleep, sleep, sleep_until};

/// The delay to a neighbour on the same machine.
const NEARBY: Duration = Duration::from_millis(1);

/// Where an address leads. Dials to an address without a route get no response.
#[derive(Clone)]
pub(super) enum Route {
    /// To each of these hosts in turn.
    Hosts(Vec<usize>),
    /// To a host that responds sooner than all others.
    Neighbour(usize),
}

pub(super) struct Network {
    delay: Duration,
    routes: Mutex<HashMap<Multiaddr, Route>>,
    listeners: Mutex<HashMap<usize, mpsc::UnboundedSender<Socket>>>,
    wires: Mutex<Vec<Weak<Wire>>>,
}

impl Network {
    /// `delay` applies to each direction.
    pub(super) fn new(delay: Duration) -> Arc<Self> {
        Arc::new(Self { delay, routes: Mutex::default(), listeners: Mutex::default(), wires: Mutex::default() })
    }

    pub(super) fn add_route(&self, address: Multiaddr, route: Route) {
        self.routes.lock().unwrap().insert(address, route);
    }

    /// Returns the transport of a host, which replaces the previous one.
    pub(super) fn attach(self: &Arc<Self>, host: usize) -> Interface {
        let (listener, accepted) = mpsc::unbounded_channel();
        self.listeners.lock().unwrap().insert(host, listener);
        Interface { network: Arc::clone(self), host, accepted, listener: None, new_address: None }
    }

    /// Returns the working connections between two hosts, the most recently used one first.
    pub(super) fn wires(&self, a: usize, b: usize) -> Vec<Arc<Wire>> {
        let mut wires: Vec<_> = self.wires.lock().unwrap().iter().filter_map(Weak::upgrade).collect();
        wires.retain(|wire| [[a, b], [b, a]].contains(&wire.hosts) && wire.works());
        wires.sort_by_key(|wire| std::cmp::Reverse(*wire.used.lock().unwrap()));
        wires
    }

    fn resolve(&self, address: &Multiaddr) -> Option<(usize, Duration)> {
        let without_peer = address.iter().take(2).collect();
        match self.routes.lock().unwrap().get_mut(&without_peer)? {
            Route::Hosts(hosts) => {
                hosts.rotate_left(1);
                Some((hosts[0], self.delay))
            }
            Route::Neighbour(host) => Some((*host, NEARBY)),
        }
    }

    async fn connect(self: Arc<Self>, from: usize, address: Multiaddr) -> io::Result<Socket> {
        let Some((to, delay)) = self.resolve(&address) else { return pending().await };
        sleep(delay * 2).await;

        let [(to_dialler, at_dialler), (to_listener, at_listener)] = [(); 2].map(|()| mpsc::unbounded_channel());
        let wire = Arc::new(Wire {
            hosts: [from, to],
            is_relayed: address.iter().any(|part| part == Protocol::P2pCircuit),
            bytes: AtomicUsize::new(0),
            delay,
            towards: [to_dialler, to_listener],
            used: Mutex::new(Instant::now()),
            is_hung: AtomicBool::new(false),
            is_closed: AtomicBool::new(false),
        });
        self.wires.lock().unwrap().push(Arc::downgrade(&wire));

        let listener = self.listeners.lock().unwrap().get(&to).cloned();
        match listener.map(|listener| listener.send(Socket::new(&wire, 1, at_listener))) {
            Some(Ok(())) => Ok(Socket::new(&wire, 0, at_dialler)),
            _ => Err(io::ErrorKind::ConnectionRefused.into()),
        }
    }
}

/// Bytes and their time of arrival. An empty segment ends the stream.
type Segment = (Instant, Vec<u8>);

/// A connection between two hosts.
pub(super) struct Wire {
    hosts: [usize; 2],
    pub(super) is_relayed: bool,
    bytes: AtomicUsize,
    delay: Duration,
    towards: [mpsc::UnboundedSender<Segment>; 2],
    used: Mutex<Instant>,
    is_hung: AtomicBool,
    is_closed: AtomicBool,
}

impl Wire {
    /// Returns the number of bytes sent in both directions.
    pub(super) fn bytes(&self) -> usize {
        self.bytes.load(Relaxed)
    }

    /// Drops all further bytes without notifying either end.
    pub(super) fn hang(&self) {
        self.is_hung.store(true, Relaxed);
    }

    /// Ends the connection at both ends.
    pub(super) fn cut(&self) {
        self.close(0);
        self.close(1);
    }

    fn works(&self) -> bool {
        !self.is_hung.load(Relaxed) && !self.is_closed.load(Relaxed)
    }

    fn send(&self, from: usize, bytes: &[u8]) {
        if !self.is_hung.load(Relaxed) {
            *self.used.lock().unwrap() = Instant::now();
            self.bytes.fetch_add(bytes.len(), Relaxed);
            _ = self.towards[1 - from].send((Instant::now() + self.delay, bytes.to_vec()));
        }
    }

    fn close(&self, from: usize) {
        self.is_closed.store(true, Relaxed);
        self.send(from, &[]);
    }
}

/// One end of a connection.
pub(super) struct Socket {
    wire: Arc<Wire>,
    end: usize,
    segments: mpsc::UnboundedReceiver<Segment>,
    /// The unread bytes of the current segment, and the timer for its arrival.
    next: Option<(Vec<u8>, Pin<Box<Sleep>>)>,
}

impl Socket {
    fn new(wire: &Arc<Wire>, end: usize, segments: mpsc::UnboundedReceiver<Segment>) -> Self {
        Self { wire: Arc::clone(wire), end, segments, next: None }
    }
}

impl AsyncRead for Socket {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut [u8]) -> Poll<io::Result<usize>> {
        if self.next.is_none() {
            let (arrival, bytes) = ready!(self.segments.poll_recv(cx)).expect("the wire has the sender");
            self.next = Some((bytes, Box::pin(sleep_until(arrival))));
        }
        let (bytes, timer) = self.next.as_mut().unwrap();
        if timer.deadline() > Instant::now() {
            ready!(timer.poll_unpin(cx));
        }

        let len = bytes.len().min(buf.len());
        buf[..len].copy_from_slice(&bytes[..len]);
        *bytes = bytes.split_off(len);
        if len > 0 && bytes.is_empty() {
            self.next = None;
        }
        Poll::Ready(Ok(len))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, _: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        if !buf.is_empty() {
            self.wire.send(self.end, buf);
        }
        Poll::Ready(Ok(buf.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_close(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.wire.close(self.end);
        Poll::Ready(Ok(()))
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        self.wire.close(self.end);
    }
}

/// The transport of one host.
pub(super) struct Interface {
    network: Arc<Network>,
    host: usize,
    accepted: mpsc::UnboundedReceiver<Socket>,
    listener: Option<(ListenerId, Multiaddr)>,
    new_address: Option<Multiaddr>,
}

impl Transport for Interface {
    type Output = Socket;
    type Error = io::Error;
    type ListenerUpgrade = Ready<io::Result<Socket>>;
    type Dial = BoxFuture<'static, io::Result<Socket>>;

    fn listen_on(&mut self, id: ListenerId, address: Multiaddr) -> Result<(), TransportError<io::Error>> {
        self.listener = Some((id, address.clone()));
        self.new_address = Some(address);
        Ok(())
    }

    fn remove_listener(&mut self, _: ListenerId) -> bool {
        self.listener.take().is_some()
    }

    fn dial(&mut self, address: Multiaddr, _: DialOpts) -> Result<Self::Dial, TransportError<io::Error>> {
        Ok(Arc::clone(&self.network).connect(self.host, address).boxed())
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<TransportEvent<Self::ListenerUpgrade, io::Error>> {
        let Some((listener_id, local_addr)) = self.listener.clone() else { return Poll::Pending };
        if let Some(listen_addr) = self.new_address.take() {
            return Poll::Ready(TransportEvent::NewAddress { listener_id, listen_addr });
        }
        let Some(socket) = ready!(self.accepted.poll_recv(cx)) else { return Poll::Pending };
        let circuit = socket.wire.is_relayed.then_some(Protocol::P2pCircuit);
        let local_addr = local_addr.iter().take(2).chain(circuit).collect();
        let upgrade = ready(Ok(socket));
        Poll::Ready(TransportEvent::Incoming { listener_id, upgrade, local_addr, send_back_addr: Multiaddr::empty() })
    }
}
