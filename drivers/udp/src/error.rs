//! Errors when starting a node.

use std::net::SocketAddr;
use std::{error, fmt, io};

use gossip_core::{ConfigError, SnapshotError};

const NEEDS_FEATURE: &str = if cfg!(feature = "sealed") { "" } else { " and the `sealed` feature" };

/// "Too many open files" on Unix. `io::ErrorKind` has no name for it.
const EMFILE: i32 = 24;

/// The reason why an adapter's `bind` failed. Nothing was started.
#[non_exhaustive]
pub enum BindError {
    /// The configuration is invalid.
    Config(ConfigError),
    /// The snapshot was rejected.
    Snapshot(SnapshotError),
    /// The key pair is for another id, or its certificate is for another member or cluster.
    KeyPair,
    /// The invite or the saved access state is corrupt.
    #[cfg(feature = "access")]
    Access(gossip_core::access::AccessError),
    /// The name is invalid, or too long for `membership.max_metadata`.
    Name {
        /// The name.
        name: String,
    },
    /// The node has no key, and other machines may reach it. See [`Options::insecure`](crate::Options::insecure).
    KeyNeeded {
        /// The bound or advertised address that is not a loopback address.
        addr: SocketAddr,
    },
    /// The node is bound to all addresses, so `advertise` must name the one at which others reach it.
    AdvertiseNeeded {
        /// The address to bind.
        bind: SocketAddr,
    },
    /// Others cannot reach a node at the advertised address.
    AdvertiseInvalid {
        /// The address to advertise.
        advertise: SocketAddr,
    },
    /// The operating system could not open the socket.
    Socket {
        /// The address to bind.
        bind: SocketAddr,
        /// The underlying error.
        source: io::Error,
    },
    /// The operating system could not open the stream lane's TCP listener on the socket's address.
    Listener {
        /// The address to bind.
        bind: SocketAddr,
        /// The underlying error.
        source: io::Error,
    },
    /// No runtime is available: the tokio adapter was called outside a tokio runtime, no thread could be created, or
    /// the reactor of smol and async-std was started before a `fork`.
    NoRuntime {
        /// The underlying error.
        source: io::Error,
    },
}

impl fmt::Display for BindError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Config(error) => error.fmt(f),
            Self::Snapshot(error) => write!(f, "cannot restore the snapshot: {error}"),
            #[cfg(feature = "access")]
            Self::Access(error) => write!(f, "{error}"),
            Self::KeyPair => f.write_str("the key pair or its certificate is for another member or cluster"),
            Self::Name { name } => write!(
                f,
                "cannot use the name {name:?}: a name must be 1 to 64 bytes of letters, digits, `.`, `_` and `-`, and \
                 must fit within `membership.max_metadata`"
            ),
            Self::KeyNeeded { addr } => write!(
                f,
                "refusing to use {addr} without a key, because anyone who can reach it could read and change all data; \
                 give every node the same 32 random bytes with `options.keyring = Some(Keyring::from_keys([Some(&key)])?)`\
                 {NEEDS_FEATURE}, or run without encryption on a trusted network with `Options::named(..).insecure()`"
            ),
            Self::AdvertiseNeeded { bind } => {
                write!(
                    f,
                    "{bind} is a wildcard address: set `advertise` to the address at which other members can reach \
                     this node, or call `follow_route`"
                )
            }
            Self::AdvertiseInvalid { advertise } => {
                write!(f, "cannot advertise {advertise}: it is not a valid destination; use an address of this machine")
            }
            Self::Socket { bind, source } => write!(f, "cannot bind {bind}: {}", reason(source)),
            Self::Listener { bind, source } => {
                write!(f, "cannot listen at TCP {bind} for the stream lane: {}", reason(source))?;
                f.write_str(if source.kind() == io::ErrorKind::AddrInUse {
                    ", or run without a stream lane"
                } else {
                    ""
                })
            }
            Self::NoRuntime { source } => write!(f, "cannot run the node: {source}"),
        }
    }
}

/// A sentence, because `main` and `unwrap` print this form.
impl fmt::Debug for BindError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")?;
        error::Error::source(self).map_or(Ok(()), |source| write!(f, ": {source}"))
    }
}

/// Returns advice for a common error, and otherwise the system's own description.
fn reason(error: &io::Error) -> String {
    advice(error).map_or_else(|| error.to_string(), String::from)
}

fn advice(error: &io::Error) -> Option<&'static str> {
    Some(match error.kind() {
        io::ErrorKind::AddrInUse => {
            "the port is in use by another process: choose a different one, or 0 for any free port"
        }
        io::ErrorKind::AddrNotAvailable => "the address is not one of this machine's addresses",
        io::ErrorKind::PermissionDenied if cfg!(windows) => {
            "Windows may have reserved this port: choose another one, or 0 for any free port"
        }
        io::ErrorKind::PermissionDenied => "access was refused; ports below 1024 require elevated privileges",
        _ if cfg!(unix) && error.raw_os_error() == Some(EMFILE) => {
            "raise the limit on open files, for example with `ulimit -n 8192`"
        }
        _ => return None,
    })
}

impl error::Error for BindError {
    /// Returns the system's error if the message has advice instead of its text. All other causes are in the message.
    fn source(&self) -> Option<&(dyn error::Error + 'static)> {
        match self {
            Self::Socket { source, .. } | Self::Listener { source, .. } if advice(source).is_some() => Some(source),
            _ => None,
        }
    }
}
