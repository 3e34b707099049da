//! The API's TCP listeners: the full-access port, which is restricted to loopback by default, and the read-only port.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use rustix::io::Errno;
use rustix::net::sockopt;
use tokio::net::{TcpListener, TcpSocket, TcpStream};

use super::guard::{Guard, Port};
use super::server::{Accept, Server};
use super::token::Token;
use crate::agent::api::state::State;
use crate::exit::Failure;
use crate::task;

/// Timeout for a client whose host has stopped responding.
const VANISHED: Duration = Duration::from_secs(60);

impl Port {
    /// Resolves an address as for `--bind`, or the empty text for no port. `flag` is the name of the option in errors.
    pub(in crate::agent) fn parse(
        self,
        text: &str,
        flag: &str,
        allow_remote: bool,
    ) -> Result<Option<SocketAddr>, Failure> {
        if text.is_empty() {
            return Ok(None);
        }
        let addr = crate::agent::address::resolve(text, flag, if self == Self::Full { 7980 } else { 7981 })?;
        if !addr.ip().is_loopback() && !allow_remote {
            return Err(Failure::input(format!("{flag} {text}: not a loopback address")).hint(
                "clients of this port can read and write everything, run tasks and stop the agent. To expose only \
                 metrics, the status page and the agent card, use --http-read-only. Otherwise, add \
                 --http-allow-remote",
            ));
        }
        Ok(Some(addr))
    }
}

/// The settings of the HTTP ports.
#[derive(Clone, Debug, Default)]
pub(in crate::agent) struct HttpSettings {
    pub(in crate::agent) full: Option<SocketAddr>,
    pub(in crate::agent) read_only: Option<SocketAddr>,
    pub(in crate::agent) token: Option<Token>,
}

/// New settings whose ports are bound, but do not serve clients yet.
pub(in crate::agent) struct HttpListeners {
    /// The ports that are new, have moved or are closed.
    changed: Vec<(Port, Option<(TcpListener, SocketAddr)>)>,
    token: Option<Token>,
}

/// The servers of the HTTP ports.
#[derive(Default)]
pub(in crate::agent) struct HttpServers([Option<Server>; 2]);

impl HttpSettings {
    /// Binds the ports whose address differs from that in `former`.
    pub(in crate::agent) fn bind(&self, former: &Self) -> Result<HttpListeners, Failure> {
        let mut changed = Vec::new();
        for (port, new, old) in
            [(Port::Full, self.full, former.full), (Port::ReadOnly, self.read_only, former.read_only)]
        {
            match new {
                _ if new == old => {}
                Some(addr) => changed.push((port, Some(bind(addr)?))),
                None => changed.push((port, None)),
            }
        }
        Ok(HttpListeners { changed, token: self.token.clone() })
    }
}

fn bind(addr: SocketAddr) -> Result<(TcpListener, SocketAddr), Failure> {
    let cannot = |error: io::Error| {
        let failure = Failure::failed(format!("cannot listen at {addr} for HTTP: {error}"));
        match error.kind() {
            io::ErrorKind::AddrInUse => {
                failure.hint("another agent may be using this port; use port 0 to pick a free one")
            }
            io::ErrorKind::AddrNotAvailable => failure.hint("use one of this machine's addresses"),
            io::ErrorKind::PermissionDenied if addr.port() < 1024 => failure.hint("use a port of 1024 or higher"),
            _ => failure,
        }
    };
    let listener = listen(addr).map_err(cannot)?;
    let addr = listener.local_addr().map_err(cannot)?;
    Ok((listener, addr))
}

/// `[::]` takes IPv4, too, whatever the default of the system is. On a system without IPv6 it takes only IPv4.
fn listen(addr: SocketAddr) -> io::Result<TcpListener> {
    let socket = if addr.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() };
    let lacks_family = socket.as_ref().is_err_and(|error| Errno::from_io_error(error) == Some(Errno::AFNOSUPPORT));
    if lacks_family && addr.ip() == Ipv6Addr::UNSPECIFIED {
        return listen((Ipv4Addr::UNSPECIFIED, addr.port()).into());
    }
    let socket = socket?;
    if addr.is_ipv6() {
        // Some systems have no such sockets. They serve IPv6 alone.
        _ = sockopt::set_ipv6_v6only(&socket, false);
    }
    socket.set_reuseaddr(true)?;
    socket.bind(addr)?;
    socket.listen(1024)
}

impl HttpServers {
    /// Puts the token into effect and serves the new ports. Does not wait for the last answers of the old ones.
    pub(in crate::agent) fn apply(&mut self, listeners: HttpListeners, state: &Arc<State>) {
        let has_token = listeners.token.is_some();
        let former_file = state.http_token_file();
        state.http.set_token(listeners.token);
        if let Some(file) = state.http_token_file().filter(|file| Some(file) != former_file.as_ref()) {
            tracing::info!("HTTP clients need the token in {file}; in a browser, enter it as the password");
        }
        for (port, bound) in listeners.changed {
            state.set_http_addr(port, bound.as_ref().map(|(_, addr)| *addr));
            let new = bound.map(|(listener, addr)| {
                let guard = match port {
                    Port::ReadOnly => Guard::ReadOnly,
                    Port::Full if addr.ip().is_loopback() => Guard::Loopback,
                    Port::Full => Guard::Remote,
                };
                Server::start(listener, (), guard, Arc::clone(state))
            });
            if let Some(old) = std::mem::replace(&mut self.0[port as usize], new) {
                task::spawn(old.stop());
            }
        }
        match state.http_addr(Port::Full).filter(|addr| !addr.ip().is_loopback()) {
            Some(addr) if has_token => {
                tracing::warn!(
                    "HTTP at {addr} is not encrypted: anyone who can observe network traffic can read the token"
                );
            }
            Some(addr) => tracing::warn!(
                "serving HTTP at {addr} without a password: anyone who can reach this port can read and write \
                 everything, run tasks and stop the agent; set --http-token-file, or use --http-read-only"
            ),
            None => {}
        }
    }

    pub(in crate::agent) async fn stop(self) {
        for server in self.0.into_iter().flatten() {
            server.stop().await;
        }
    }
}

impl Accept for TcpListener {
    type Stream = TcpStream;

    async fn accept(&self) -> io::Result<TcpStream> {
        let (stream, _) = Self::accept(self).await?;
        // Answers are written as a whole, so nothing is gained by waiting for more data.
        stream.set_nodelay(true)?;
        keep_alive(&stream)?;
        Ok(stream)
    }
}

/// Ends the connection when the client's machine has vanished. A stream of rare events would not notice that.
fn keep_alive(stream: &TcpStream) -> io::Result<()> {
    sockopt::set_socket_keepalive(stream, true)?;
    sockopt::set_tcp_keepidle(stream, VANISHED / 2)?;
    sockopt::set_tcp_keepintvl(stream, VANISHED / 6)?;
    sockopt::set_tcp_keepcnt(stream, 3)?;
    // No keepalive probes are sent while data is unacknowledged. This timeout ends the connection then.
    #[cfg(target_os = "linux")]
    sockopt::set_tcp_user_timeout(stream, VANISHED.as_millis() as u32)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_that_others_reach_must_be_allowed() {
        for text in ["0.0.0.0:1", "[::]:1", "192.0.2.1:1", "[2001:db8::1]:1"] {
            let failure = Port::Full.parse(text, "--http", false).unwrap_err();
            assert!(failure.message.contains(text) && failure.hint.unwrap().contains("--http-allow-remote"));
            assert!(Port::Full.parse(text, "--http", true).is_ok());
        }
    }

    #[tokio::test]
    async fn a_client_that_vanished_is_noticed() {
        let (listener, addr) = bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let _client = TcpStream::connect(addr).await.unwrap();
        let stream = Accept::accept(&listener).await.unwrap();
        assert!(sockopt::socket_keepalive(&stream).unwrap());
        assert_eq!(sockopt::tcp_keepidle(&stream).unwrap(), Duration::from_secs(30));
    }

    #[test]
    fn a_loopback_address_needs_no_more_and_may_lack_its_port() {
        for text in ["127.0.0.1", "127.0.0.1:7980"] {
            assert_eq!(Port::Full.parse(text, "--http", false).unwrap(), "127.0.0.1:7980".parse().ok());
        }
        assert!(Port::Full.parse("[::1]:0", "--http", false).is_ok());
        for text in ["localhost", "localhost:7980"] {
            assert_eq!(Port::Full.parse(text, "--http", false).unwrap(), "127.0.0.1:7980".parse().ok());
        }
    }
}
