//! The inbox of direct messages.

use gossip_mesh::inbox::PORT;
use gossip_mesh::testing::Network;
use gossip_mesh::{ErrorKind, Mesh};

async fn is_delivered(from: &Mesh, to: &Mesh, text: &str) -> bool {
    from.handle().send_to(to.id(), PORT, text.as_bytes()).unwrap().await.is_ok()
}

#[test]
fn a_full_inbox_refuses_messages_until_one_is_taken() {
    Network::run(1, async |net| {
        let [a] = net.start(["a"]).await?;
        let b = net.member("b").inbox().start().await?;
        a.members().wait_for("b").await?;
        assert_eq!(a.inbox().err().map(|error| error.kind), Some(ErrorKind::Invalid));
        assert!(b.handle().try_inbox(PORT, 1).is_err());
        for number in 0..1024 {
            assert!(is_delivered(&a, &b, &number.to_string()).await);
        }
        assert!(!is_delivered(&a, &b, "too many").await);
        let first = b.inbox()?.take().await.unwrap();
        assert_eq!((first.from, &*first.data), (a.id(), &b"0"[..]));
        assert!(is_delivered(&a, &b, "fits").await);
        Ok(())
    });
}

#[test]
fn only_unread_direct_messages_survive_a_restart() {
    Network::run(2, async |net| {
        let folder = tempfile::tempdir()?;
        let start = || net.member("b").inbox().data_dir(folder.path()).start();
        let [a] = net.start(["a"]).await?;
        let b = start().await?;
        a.members().wait_for("b").await?;
        let inbox = b.inbox()?;
        let (taken, _) = tokio::join!(inbox.take(), is_delivered(&a, &b, "one"));
        assert_eq!(&*taken.unwrap().data, b"one");
        assert!(is_delivered(&a, &b, "two").await);
        assert_eq!(inbox.after(0).await.unwrap().0, 2);
        let (third, ()) = tokio::join!(inbox.after(2), b.leave());
        assert_eq!((third, inbox.take().await), (None, None));

        let b = start().await?;
        assert_eq!(&*b.inbox()?.take().await.unwrap().data, b"two");
        assert_eq!(b.inbox()?.waiting(), 0);
        Ok(())
    });
}
