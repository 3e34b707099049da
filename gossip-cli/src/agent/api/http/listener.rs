//! The Unix socket listener. Only its owner, and optionally its group, can connect. The file is removed on shutdown.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{DirBuilderExt as _, FileTypeExt as _, MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tokio::net::{UnixListener, UnixStream};

use super::guard::Guard;
use super::server::{Accept, Server};
use crate::agent::api::state::State;
use crate::args::SocketMode;
use crate::exit::Failure;
use crate::socket::{self, MAX_PATH};

/// A bound socket that does not serve clients yet.
pub(in crate::agent) struct Listener {
    listener: UnixListener,
    file: SocketFile,
}

impl Listener {
    /// Creates the socket. A socket that a dead agent left behind is replaced.
    pub(in crate::agent) fn bind(path: &Path, mode: SocketMode) -> Result<Self, Failure> {
        check_length(path)?;
        make_private_folder(path)?;
        remove_stale(path)?;
        let listener = bind_privately(path, mode).map_err(|error| cannot("listen at", path, &error))?;
        let metadata = fs::symlink_metadata(path).map_err(|error| cannot("read", path, &error))?;
        Ok(Self { listener, file: SocketFile { path: path.to_path_buf(), mark: mark(&metadata) } })
    }

    /// Starts serving clients.
    pub(in crate::agent) fn serve(self, state: Arc<State>) -> Server {
        Server::start(self.listener, self.file, Guard::Owner, state)
    }

    /// Starts serving clients that have no [rights of an operator](super::rights).
    pub(in crate::agent) fn serve_applications(self, state: Arc<State>) -> Server {
        Server::start(self.listener, self.file, Guard::Application, state)
    }
}

impl Accept for UnixListener {
    type Stream = UnixStream;

    async fn accept(&self) -> io::Result<UnixStream> {
        Self::accept(self).await.map(|(stream, _)| stream)
    }
}

/// Refuses a path that no client could connect to.
fn check_length(path: &Path) -> Result<(), Failure> {
    let len = path.as_os_str().len();
    if len <= MAX_PATH {
        return Ok(());
    }
    let path = path.display();
    Err(Failure::input(format!(
        "the socket path is {len} bytes long, but the system allows at most {MAX_PATH}: {path}"
    ))
    .hint("choose a shorter path with --socket, such as one in /run or /tmp"))
}

/// Others could connect between the creation of a socket and the change of its mode. So it is created in a folder that
/// only its owner may enter, and moved once its mode is right.
fn bind_privately(path: &Path, mode: SocketMode) -> io::Result<UnixListener> {
    let folder = path.with_file_name(format!(".g{}", std::process::id()));
    fs::DirBuilder::new().mode(0o700).create(&folder)?;
    let made = folder.join("s");
    let bound = bind_anywhere(&folder, &made).and_then(|listener| {
        fs::set_permissions(&made, fs::Permissions::from_mode(mode as u32))?;
        fs::rename(&made, path)?;
        Ok(listener)
    });
    if bound.is_err() {
        // The socket may not exist. Only the first error matters.
        let _ = fs::remove_file(&made);
    }
    fs::remove_dir(&folder)?;
    bound
}

/// Binds a socket in a folder whose path may be too long for one.
fn bind_anywhere(folder: &Path, made: &Path) -> io::Result<UnixListener> {
    if made.as_os_str().len() <= MAX_PATH {
        return UnixListener::bind(made);
    }
    // On Linux the folder also has a short path as long as it is open.
    let folder = fs::File::open(folder)?;
    UnixListener::bind(format!("/proc/self/fd/{}/s", folder.as_raw_fd()))
}

/// Creates the folder of the default socket, or checks the one that exists.
fn make_private_folder(path: &Path) -> Result<(), Failure> {
    let Some(folder) = path.parent().filter(|_| path == socket::path(None)) else { return Ok(()) };
    match fs::DirBuilder::new().mode(0o700).create(folder) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(cannot("create", folder, &error)),
        _ => socket::check_folder(path),
    }
}

fn remove_stale(path: &Path) -> Result<(), Failure> {
    let metadata = match fs::symlink_metadata(path) {
        Ok(metadata) => metadata,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(cannot("read", path, &error)),
    };
    if !metadata.file_type().is_socket() {
        return Err(Failure::input(format!("{} exists and is not a socket", path.display()))
            .hint("choose another path with --socket"));
    }
    match std::os::unix::net::UnixStream::connect(path) {
        Ok(_) => Err(Failure::failed(format!("another agent already listens at {}", path.display()))
            .hint("give each agent its own socket with --socket")),
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => {
            fs::remove_file(path).map_err(|error| cannot("remove the stale socket", path, &error))
        }
        Err(error) => Err(cannot("connect to", path, &error)),
    }
}

fn cannot(what: &str, path: &Path, error: &io::Error) -> Failure {
    Failure::failed(format!("cannot {what} {}: {error}", path.display()))
        .file_hint(error, "use --socket to choose a path in a directory that the agent can write to")
}

/// Removes the socket's file when it is dropped, unless another one has taken its place.
struct SocketFile {
    path: PathBuf,
    mark: Mark,
}

/// Inode and time of the last change. They distinguish a file from a later one, even if the inode is used again.
type Mark = (u64, i64, i64);

fn mark(metadata: &fs::Metadata) -> Mark {
    (metadata.ino(), metadata.ctime(), metadata.ctime_nsec())
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        if fs::symlink_metadata(&self.path).is_ok_and(|metadata| mark(&metadata) == self.mark) {
            // An error can be ignored: the next agent replaces the stale socket.
            let _ = fs::remove_file(&self.path);
        }
    }
}

#[cfg(test)]
mod tests {
    use gossip_conformance::machine::{Need, lacks};

    use super::*;

    fn bind(path: &Path) -> Result<Listener, Failure> {
        Listener::bind(path, SocketMode::Owner)
    }

    #[tokio::test]
    async fn the_socket_is_for_its_owner_alone() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("s");
        let _listener = bind(&path).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, 0o600);
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }

    #[tokio::test]
    async fn a_second_agent_at_one_socket_is_refused_and_a_stale_one_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("s");
        let Listener { listener, file } = bind(&path).unwrap();
        assert!(bind(&path).err().unwrap().message.contains("another agent"));
        drop(listener);
        assert!(path.exists());
        let second = bind(&path).unwrap();
        drop(file);
        assert!(path.exists(), "the first one's end must not remove the second one's socket");
        drop(second);
        assert!(!path.exists());
    }

    #[tokio::test]
    async fn every_path_that_the_system_allows_works_and_a_longer_one_is_refused_with_the_limit() {
        let folder = tempfile::tempdir().unwrap();
        // The shorter the socket's name, the less room there is for the temporary one beside it.
        let names: &[usize] = if lacks(Need::Proc) { &[30] } else { &[1, 9, 30] };
        for &name in names {
            let deep = folder.path().join("d".repeat(MAX_PATH - name - 2 - folder.path().as_os_str().len()));
            fs::create_dir(&deep).unwrap();
            let path = deep.join("s".repeat(name));
            assert_eq!(path.as_os_str().len(), MAX_PATH);
            let _listener = bind(&path).unwrap();
            UnixStream::connect(&path).await.unwrap();
            assert_eq!(fs::read_dir(&deep).unwrap().count(), 1);
            let failure = bind(&deep.join("s".repeat(name + 1))).err().unwrap();
            let limit = format!("{} bytes long, but the system allows at most {MAX_PATH}", MAX_PATH + 1);
            assert!(failure.message.contains(&limit), "{}", failure.message);
        }
    }

    #[tokio::test]
    async fn a_file_that_is_no_socket_is_left_alone() {
        let file = tempfile::NamedTempFile::new().unwrap();
        assert!(bind(file.path()).is_err());
        assert!(file.path().exists());
    }
}
