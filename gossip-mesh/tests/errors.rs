//! The content of error messages and logs.

mod exposure;

use std::error::Error as _;
use std::io;
use std::sync::{Arc, Mutex};

use gossip_mesh::testing::Network;
use gossip_mesh::{BoxError, Cause, Mesh};

#[tokio::test]
async fn errors_have_a_source_and_name_no_flag() -> Result<(), BoxError> {
    let folder = tempfile::tempdir()?;
    let member = |name| Mesh::builder(name).bind("127.0.0.1:0").data_dir(folder.path());
    let a = member("a").start().await?;

    let taken = Mesh::builder("b").bind(a.local_addr()).start().await.unwrap_err();
    let system = taken.source().and_then(|source| source.downcast_ref::<io::Error>());
    assert_eq!(system.map(io::Error::kind), Some(io::ErrorKind::AddrInUse));

    let in_use = member("a").start().await.unwrap_err();
    let no_keyring = a.invite().unwrap_err();
    a.leave().await;
    let other_name = member("b").start().await.unwrap_err();
    for (error, cause) in
        [(in_use, Cause::DirectoryInUse), (other_name, Cause::OtherName), (no_keyring, Cause::NoKeyring)]
    {
        assert!(error.cause == Some(cause) && !error.to_string().contains("--"), "{error}");
    }
    Ok(())
}

/// Formats an error and its sources, as error reporters do.
fn report(error: &(dyn std::error::Error + 'static)) -> String {
    let chain = std::iter::successors(Some(error), |&error| error.source());
    chain.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

#[tokio::test]
async fn each_cause_is_printed_exactly_once() -> Result<(), BoxError> {
    let folder = tempfile::tempdir()?;
    let member = |name| Mesh::builder(name).bind("127.0.0.1:0").data_dir(folder.path());
    let a = member("a").start().await?;
    a.keys("").set("text", gossip_mesh::Bytes::from("x")).await?;
    let in_use = std::net::UdpSocket::bind(a.local_addr()).unwrap_err().to_string();
    let not_json = serde_json::from_str::<u8>("x").unwrap_err().to_string();
    let reserved = gossip_mesh::node::kv::KvError::ReservedKey.to_string();

    for (error, cause) in [
        (Mesh::builder("b").bind(a.local_addr()).start().await.unwrap_err(), &*in_use),
        (member("a").start().await.unwrap_err(), "uses the data"),
        (member("a b").start().await.unwrap_err(), "contains ' '"),
        (a.map::<u8>("").get("text").unwrap_err(), &*not_json),
        (a.map::<u8>("").set("@x", 1).await.unwrap_err(), &*reserved),
    ] {
        // `main` and `unwrap` print the `Debug` form.
        for text in [report(&error), format!("{error:?}")] {
            assert_eq!(text.matches(cause).count(), 1, "{text}");
        }
    }
    Ok(())
}

#[derive(Clone, Default)]
struct Lines(Arc<Mutex<Vec<u8>>>);

impl io::Write for Lines {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The subscriber is global, because other threads would race with a local one for the interest of each call site.
#[test]
fn log_lines_name_their_member() {
    let lines = Lines::default();
    let writer = lines.clone();
    tracing_subscriber::fmt()
        .with_writer(move || writer.clone())
        .with_ansi(false)
        .with_max_level(tracing::Level::WARN)
        .init();
    Network::check(1, async |net| {
        let [stays, crashes] = net.start(["stays", "crashes"]).await?;
        net.sleep(crate::S).await;
        net.crash(&crashes).await;
        net.until(|| stays.members().get("crashes").is_none()).await;
        net.sleep(crate::S).await;
        Ok(())
    });
    let text = String::from_utf8(lines.0.lock().unwrap().clone()).unwrap();
    assert!(text.lines().any(|line| line.contains("member{name=stays}") && line.contains("crashes at")), "{text}");
}
