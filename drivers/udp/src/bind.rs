//! Starts a node from its options.

use std::fmt;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};

use gossip_core::{Clock, Instant as Moment, Node};
use gossip_handle::{Driver, Handle};

use crate::address::{Scope, canonical};
use crate::create::{create_node, preparation};
use crate::error::BindError;
use crate::exposure::require_loopback;
use crate::free_port::{self, First};
use crate::launch::{Launcher, Opener};
use crate::node::UdpNode;
use crate::options::Options;
use crate::routing::default_source;
use crate::runtime::Runtime;
use crate::socket::{Socket, adopt_listener, listen};

/// Binds a socket to `addr` (port 0: any free port) and starts a node on it. The node is idle until it joins another
/// node or another node joins it. With a stream lane, the same port is opened for TCP. Adapters call this from their
/// own `bind`.
///
/// # Errors
/// See [`BindError`]. Nothing is started on failure.
pub fn bind<R: Runtime>(runtime: &R, addr: SocketAddr, options: Options) -> Result<UdpNode, BindError> {
    start(Bound::open(runtime, addr, &options)?, options)
}

/// Like [`bind`], on sockets that the application has bound. If the stream lane is on and `listener` is `None`, a
/// listener is opened at the address of `socket`.
///
/// # Errors
/// See [`BindError`]. The sockets are closed on failure.
pub fn from_sockets<R: Runtime>(
    runtime: &R,
    socket: UdpSocket,
    listener: Option<TcpListener>,
    options: Options,
) -> Result<UdpNode, BindError> {
    let unknown = SocketAddr::from(([0; 4], 0));
    let addr = socket.local_addr().map_err(|source| BindError::Socket { bind: unknown, source })?;
    let adopt = |bind, scope| {
        let socket = Socket::adopt(socket.into(), addr, scope, options.socket_buffer, |it| runtime.datagrams(it));
        let socket = socket.map_err(|source| BindError::Socket { bind, source })?;
        let listener = options.config.transport.frame_limit().map(|_| match listener {
            Some(listener) => runtime.listener(adopt_listener(listener, addr.port())?),
            None => runtime.listener(listen(bind, scope)?),
        });
        Ok((socket, listener.transpose().map_err(|source| BindError::Listener { bind, source })?))
    };
    start(Bound::new(runtime, addr, &options, adopt)?, options)
}

fn start(bound: Bound, options: Options) -> Result<UdpNode, BindError> {
    let prepare = preparation(&options);
    let node = create_node(options, bound.advertised, bound.now(), None)?;
    Ok(bound.start(node, prepare).0)
}

type Launch = Box<dyn FnOnce(Driver<SocketAddr>, Handle<SocketAddr>) -> UdpNode + Send>;

/// Bound sockets that have no node yet, for an application that creates the node itself. Nothing is read or sent yet.
pub struct Bound {
    advertised: SocketAddr,
    clock: Clock,
    launch: Launch,
}

impl Bound {
    /// Opens the sockets as [`bind`] does. Only the configuration and the options for the network are used. On a
    /// network address, the options must also have the node's key or be [insecure](Options::insecure).
    ///
    /// # Errors
    /// See [`BindError`].
    pub fn open<R: Runtime>(runtime: &R, addr: SocketAddr, options: &Options) -> Result<Self, BindError> {
        let has_stream = options.config.transport.frame_limit().is_some();
        Self::new(runtime, addr, options, |bind, scope| open(runtime, bind, scope, options.socket_buffer, has_stream))
    }

    fn new<R: Runtime>(
        runtime: &R,
        addr: SocketAddr,
        options: &Options,
        get_sockets: impl FnOnce(SocketAddr, Scope) -> Result<Opened<R>, BindError>,
    ) -> Result<Self, BindError> {
        let bind = canonical(addr);
        options.config.validate().map_err(BindError::Config)?;
        let is_guessed = options.follow.is_some() && options.advertise.is_none() && bind.ip().is_unspecified();
        let guess = is_guessed.then(|| SocketAddr::new(default_source(bind).unwrap_or(Ipv4Addr::LOCALHOST.into()), 0));
        let advertise = options.advertise.or(guess);
        check_advertise(bind, advertise)?;
        let is_confined_to_loopback = options.is_confined_to_loopback();
        if is_confined_to_loopback {
            require_loopback(bind, advertise)?;
        }

        let scope = Scope::of([addr].into_iter().chain(options.advertise), options.scope_id);
        let (socket, listener) = get_sockets(bind, scope)?;
        let refused = |source| BindError::Socket { bind, source };
        let bound = socket.local_addr().map_err(refused)?;
        let advertised = advertised(bound, advertise);

        let opener = Opener {
            runtime: runtime.clone(),
            scope,
            buffer: options.socket_buffer,
            shards: options.shards,
            is_confined_to_loopback,
        };
        let launcher = Launcher {
            sockets: opener.add_shards(socket).map_err(refused)?,
            opener,
            listener: listener.zip(options.config.transport.frame_limit()),
            bound,
            advertised,
            is_guessed,
            follow: options.follow.clone(),
            stream: options.stream.clone(),
            datagram_mtu: options.config.transport.datagram_mtu,
            leave_timeout: options.config.membership.leave_timeout,
        };
        let launch: Launch = Box::new(move |driver, handle| launcher.launch(driver, handle));
        Ok(Self { advertised, clock: gossip_handle::clock(), launch })
    }

    /// Returns the address with which to create the node.
    pub fn advertised(&self) -> SocketAddr {
        self.advertised
    }

    /// Returns the time with which to create the node.
    pub fn now(&self) -> Moment {
        self.clock.now()
    }

    /// Runs a node that was created with the same configuration as the options. `prepare` is called before the first
    /// packet, for example to [attach](Handle::try_attach) a layer.
    pub fn start<T>(self, node: Node<SocketAddr>, prepare: impl FnOnce(&Handle<SocketAddr>) -> T) -> (UdpNode, T) {
        let (driver, handle) = drive(node, self.clock);
        let prepared = prepare(&handle);
        ((self.launch)(driver, handle), prepared)
    }
}

impl fmt::Debug for Bound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Bound").field("advertised", &self.advertised).finish_non_exhaustive()
    }
}

/// Not generic and never inlined, so that this crate compiles the protocols instead of each adapter and application.
#[inline(never)]
fn drive(node: Node<SocketAddr>, clock: Clock) -> (Driver<SocketAddr>, Handle<SocketAddr>) {
    Driver::new(node, clock)
}

type Opened<R> = (Socket<<R as Runtime>::Datagrams>, Option<<R as Runtime>::Listener>);

/// Opens the socket and, for a stream lane, a listener at the same port.
fn open<R: Runtime>(
    runtime: &R,
    bind: SocketAddr,
    scope: Scope,
    buffer: usize,
    stream: bool,
) -> Result<Opened<R>, BindError> {
    let udp_error = |source| BindError::Socket { bind, source };
    let tcp_error = |source| BindError::Listener { bind, source };
    let open_udp = |addr| Socket::open(addr, scope, buffer, false, |it| runtime.datagrams(it)).map_err(udp_error);
    if !stream {
        return Ok((open_udp(bind)?, None));
    }

    let open_both = |first| match first {
        First::Udp => {
            let socket = open_udp(bind)?;
            let listener = listen(socket.local_addr().map_err(udp_error)?, scope).map_err(tcp_error)?;
            Ok((socket, listener))
        }
        First::Tcp => {
            let listener = listen(bind, scope).map_err(tcp_error)?;
            let socket = open_udp(listener.local_addr().map_err(tcp_error)?)?;
            Ok((socket, listener))
        }
    };
    let (socket, listener) = if bind.port() == 0 { free_port::find(open_both) } else { open_both(First::Udp) }?;
    Ok((socket, Some(runtime.listener(listener).map_err(tcp_error)?)))
}

/// Checks that there is an address to advertise, before any socket is opened.
fn check_advertise(bind: SocketAddr, advertise: Option<SocketAddr>) -> Result<(), BindError> {
    match advertise.map(canonical) {
        None if bind.ip().is_unspecified() => Err(BindError::AdvertiseNeeded { bind }),
        Some(advertise) if advertise.ip().is_unspecified() || advertise.ip().is_multicast() => {
            Err(BindError::AdvertiseInvalid { advertise })
        }
        _ => Ok(()),
    }
}

fn advertised(local_addr: SocketAddr, advertise: Option<SocketAddr>) -> SocketAddr {
    let mut advertised = advertise.map_or(local_addr, canonical);
    if advertised.port() == 0 {
        advertised.set_port(local_addr.port());
    }
    advertised
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addr(text: &str) -> SocketAddr {
        text.parse().unwrap()
    }

    #[test]
    fn port_0_advertises_the_bound_port() {
        assert_eq!(advertised(addr("0.0.0.0:7946"), Some(addr("192.0.2.1:0"))), addr("192.0.2.1:7946"));
        assert_eq!(advertised(addr("0.0.0.0:7946"), Some(addr("192.0.2.1:80"))), addr("192.0.2.1:80"));
    }

    #[test]
    fn an_address_that_nobody_can_send_to_is_not_advertised() {
        for nowhere in ["0.0.0.0:1", "[::]:1", "224.0.0.1:1", "[::ffff:0.0.0.0]:1"] {
            let refused = check_advertise(addr("127.0.0.1:0"), Some(addr(nowhere)));
            assert!(matches!(refused, Err(BindError::AdvertiseInvalid { .. })), "{nowhere}");
        }
    }
}
