//! Starts the tasks of a node on its open sockets.

use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use async_channel::Sender;
use gossip_handle::{Driver, Handle, logging};

use crate::address::{LocalAddr, Scope};
use crate::exposure::require_loopback;
use crate::node::UdpNode;
use crate::own_address::{Follow, OwnAddress};
use crate::resolver::Resolver;
use crate::runtime::Runtime;
use crate::shards::Sockets;
use crate::socket::{Socket, listen};
use crate::stream::{self, StreamOptions, Streams};
use crate::task;
use crate::task_handle::TaskHandle;

/// The settings with which the sockets of a node are opened.
pub(crate) struct Opener<R> {
    pub(crate) runtime: R,
    pub(crate) scope: Scope,
    pub(crate) buffer: usize,
    pub(crate) shards: usize,
    pub(crate) is_confined_to_loopback: bool,
}

impl<R: Runtime> Opener<R> {
    fn socket(&self, addr: SocketAddr, is_shard: bool) -> io::Result<Socket<R::Datagrams>> {
        Socket::open(addr, self.scope, self.buffer, is_shard, |socket| self.runtime.datagrams(socket))
    }

    pub(crate) fn add_shards(&self, first: Socket<R::Datagrams>) -> io::Result<Sockets<R::Datagrams>> {
        Sockets::new(first, self.shards, |addr| self.socket(addr, true))
    }

    /// Opens all sockets at a new address. If there is a stream lane, its new listener is sent through `lane`.
    fn reopen(&self, addr: SocketAddr, lane: &Sender<R::Listener>) -> io::Result<Sockets<R::Datagrams>> {
        if self.is_confined_to_loopback {
            require_loopback(addr, None).map_err(io::Error::other)?;
        }
        let sockets = self.add_shards(self.socket(addr, false)?)?;
        if !lane.is_closed() {
            _ = lane.force_send(self.runtime.listener(listen(addr, self.scope)?)?);
        }
        Ok(sockets)
    }
}

pub(crate) struct Launcher<R: Runtime> {
    pub(crate) opener: Opener<R>,
    pub(crate) sockets: Sockets<R::Datagrams>,
    /// The listener of the stream lane, and the maximum length of a frame.
    pub(crate) listener: Option<(R::Listener, usize)>,
    pub(crate) bound: SocketAddr,
    pub(crate) advertised: SocketAddr,
    pub(crate) is_guessed: bool,
    pub(crate) follow: Option<Follow>,
    pub(crate) stream: StreamOptions,
    pub(crate) datagram_mtu: usize,
    pub(crate) leave_timeout: Duration,
}

impl<R: Runtime> Launcher<R> {
    pub(crate) fn launch(self, driver: Driver<SocketAddr>, handle: Handle<SocketAddr>) -> UdpNode {
        let Self { opener, bound, advertised, .. } = self;
        let runtime = opener.runtime.clone();
        let scope = opener.scope;
        let local_addr = LocalAddr::new(scope.apply(bound));

        let (successor_tx, successors) = async_channel::bounded(1);
        let started = self.listener.map(|(listener, max_frame)| {
            let setup = stream::Setup { options: self.stream, max_frame, bound: local_addr.clone(), advertised, scope };
            Streams::start(&runtime, setup, listener, successors, handle.clone(), driver.transport())
        });
        let (streams, lane) = started.unzip();
        let tester = streams.as_ref().and_then(|streams| streams.tester.clone());

        let guess = self.is_guessed.then_some(advertised);
        let moved_addr = local_addr.clone();
        let own_address = self.follow.map(|follow| OwnAddress {
            follow,
            handle: handle.clone(),
            bound,
            reopen: Box::new(move |addr| {
                let sockets = opener.reopen(addr, &successor_tx)?;
                moved_addr.set(scope.apply(addr));
                Ok(sockets)
            }),
            current: if bound.ip().is_unspecified() { advertised.ip() } else { bound.ip() },
            lost: None,
            checked_at: Instant::now(),
        });

        let resolver = Resolver { handle: handle.clone(), bound, guess };
        let work = task::run(runtime.clone(), driver, self.sockets, streams, self.datagram_mtu, resolver, own_address);
        let task = TaskHandle::start(&runtime, work);
        logging::emit(move || tracing::debug!(local_addr = %bound, %advertised, "node started"));
        let timer = Box::new(runtime.timer(Instant::now()));
        UdpNode::new(handle, local_addr, self.leave_timeout, timer, task, lane, tester)
    }
}
