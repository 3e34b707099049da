//! Shared conformance test support for adapters built on [`gossip_udp`].

use std::fmt::Debug;
use std::future::Future;
use std::net::SocketAddr;

use gossip_handle::{Handle, JoinFailure};
use gossip_udp::{BindError, Options, UdpNode};

use crate::adapter::{Adapter, Start};
use crate::timeouts::{LIMIT, relax_streams};

/// An adapter that runs the node of [`gossip_udp`] on a runtime.
pub trait Bind: Debug {
    /// See [`Adapter::block_on`].
    fn block_on<T>(&self, future: impl Future<Output = T>) -> T;

    /// See [`Adapter::largest_cluster`].
    fn largest_cluster(&self) -> usize {
        64
    }

    /// Calls the adapter's `bind` function.
    fn bind(&self, addr: SocketAddr, options: Options) -> impl Future<Output = Result<UdpNode, BindError>>;
}

/// Wraps a `Bind` implementation as an [`Adapter`] for the suite.
#[derive(Clone, Copy, Debug)]
pub struct Udp<B>(pub B);

impl<B: Bind> Adapter for Udp<B> {
    type Peer = SocketAddr;
    type Place = SocketAddr;
    type Node = UdpNode;
    type Error = BindError;

    fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        self.0.block_on(future)
    }

    fn largest_cluster(&self) -> usize {
        self.0.largest_cluster()
    }

    async fn start(&self, start: Start<'_, SocketAddr>) -> Result<UdpNode, BindError> {
        let mut options = Options::new(self.identity(start.name, start.generation), start.config);
        relax_streams(&mut options);
        options.advertise = start.advertise;
        options.stream.write_timeout = start.write_timeout.unwrap_or(options.stream.write_timeout);
        if let Some(addr) = start.at.filter(|_| start.generation > 1) {
            crate::ports::await_release_within(addr, LIMIT);
        }
        self.0.bind(start.at.unwrap_or_else(crate::unused_addr), options).await
    }

    fn handle<'n>(&self, node: &'n UdpNode) -> &'n Handle<SocketAddr> {
        node.handle()
    }

    fn place(&self, node: &UdpNode) -> SocketAddr {
        node.local_addr()
    }

    async fn join(&self, node: &UdpNode, contact: &SocketAddr) -> Result<usize, JoinFailure> {
        node.handle().join(*contact).await
    }

    async fn shutdown(&self, node: UdpNode) {
        node.shutdown().await;
    }

    async fn abort(&self, node: UdpNode) {
        node.abort().await;
    }

    fn stream_address(&self, node: &UdpNode) -> Option<SocketAddr> {
        Some(node.local_addr())
    }
}
