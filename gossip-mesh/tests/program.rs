//! A program on real sockets. Its parent module chooses the transport by its imports.

use std::time::Duration;

use gossip_mesh::keys::Change;
use gossip_mesh::queries::Query;
use gossip_mesh::secrets::Keyring;
use gossip_mesh::{BoxError, Config};

use super::imports::*;

/// Time limit for a test on real sockets. It only serves to catch a hang.
pub(crate) const LIMIT: Duration = Duration::from_secs(180);

/// The default configuration, with timeouts that do not expire on a busy machine.
pub(crate) fn relaxed() -> Config {
    let mut config = Config::lan();
    config.membership.join_timeout = LIMIT / 2;
    config.membership.leave_timeout = LIMIT / 2;
    config.membership.suspicion.patience = LIMIT / 2;
    config.direct.timeout = LIMIT / 2;
    config
}

/// Two members use every layer. One of them is started again from its data directory.
pub(super) async fn program() -> Result<(), BoxError> {
    let folder = tempfile::tempdir()?;
    let keyring = Keyring::parse(&Keyring::line(&[7; 32]))?;
    let member = |name| Mesh::builder(name).config(relaxed()).bind("127.0.0.1:0").keyring(keyring.clone());
    let a = member("a").start().await?;
    let b = member("b").tag("role", "web").join([a.local_addr()]).data_dir(folder.path()).start().await?;
    let checks = async {
        b.serve("load", |_| async { Ok("0.25") })?;
        a.work("upper", 1, |job| async move { Ok(job.input.to_ascii_uppercase()) })?;
        assert_eq!(a.members().wait_for("b").await?.tags["role"], "web");
        assert_eq!(a.request_with("b", Query::new("load", "").timeout(LIMIT)).await?, "0.25");

        let (mut changes, mut messages) = (a.map::<u16>("port/").watch(), b.topic("deploy").subscribe());
        b.map::<u16>("port/").set("web", 80).await?;
        assert_eq!(changes.next().await, Some(Ok(Change::Set("web".into(), 80))));
        a.topic("deploy").publish(vec![1; 100_000]).await?;
        assert_eq!(messages.next().await.ok_or("no message")??.payload, vec![1; 100_000]);
        assert_eq!(b.submit("upper", "x").await?.result().await?, "X");
        a.found_committee(["a"]).await?;
        drop(b.lock("backup").await?);

        b.leave().await;
        a.leave().await;
        let again = member("b").data_dir(folder.path()).start().await?;
        assert_eq!((again.id(), again.map::<u16>("port/").get("web")?), (b.id(), Some(80)));
        Ok(())
    };
    let late = async {
        a.sleep(LIMIT).await;
        Err("it took too long".into())
    };
    futures_lite::future::or(checks, late).await
}
