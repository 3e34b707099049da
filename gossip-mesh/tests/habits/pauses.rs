//! A program whose runtime does not run for so long that its member is declared down.

use gossip_mesh::queries::Query;
use gossip_mesh::testing::Network;
use gossip_mesh::{BoxError, ErrorKind, Mesh};

use crate::{S, sized};

/// Starts a server whose handler takes as many seconds as its input has bytes, and a client.
async fn server_and_client(net: &Network) -> Result<[Mesh; 2], BoxError> {
    let [server, client] = net.start(["server", "client"]).await?;
    let clock = net.clone();
    server.serve("work", move |request| {
        let clock = clock.clone();
        async move {
            if !request.input.is_empty() {
                clock.sleep(S * request.input.len() as u32).await;
            }
            Ok("done")
        }
    })?;
    Ok([server, client])
}

fn undelivered(mesh: &Mesh) -> u64 {
    mesh.query_stats().dropped.iter().filter(|(reason, _)| *reason == "undelivered").map(|(_, count)| count).sum()
}

#[test]
fn a_request_is_answered_although_its_caller_is_still_considered_down() {
    for seed in 0..sized(4, 40) {
        Network::run(seed, async |net| {
            let [server, client] = server_and_client(&net).await?;
            net.pause(&client, 40 * S);
            net.sleep(40 * S - S / 1000).await;
            assert!(server.members().get("client").is_none());
            let mut replies = client.query(Query::new("work", ""))?;
            let (answer, unknown) =
                tokio::join!(client.request("server", "work", ""), client.request("server", "unknown", ""));
            assert_eq!(answer?, "done");
            assert_eq!(unknown.unwrap_err().kind, ErrorKind::NotFound);
            assert_eq!(replies.next().await.ok_or("the query has no answer")?.output?, "done");
            Ok(())
        });
    }
}

#[test]
fn a_long_request_survives_a_pause_of_its_caller() {
    Network::run(1, async |net| {
        let [server, client] = server_and_client(&net).await?;
        let pause = async {
            net.sleep(S).await;
            net.pause(&client, 40 * S);
            net.sleep(30 * S).await;
            assert!(server.members().get("client").is_none());
        };
        let request = client.request_with("server", Query::new("work", vec![0; 30]).timeout(60 * S));
        assert_eq!(tokio::join!(request, pause).0?, "done");
        Ok(())
    });
}

#[test]
fn a_reply_in_flight_survives_a_partition() {
    Network::run(1, async |net| {
        let [server, client] = server_and_client(&net).await?;
        let partition = async {
            net.sleep(S).await;
            net.partition(&["client"]);
            net.until(|| server.members().get("client").is_none()).await;
            net.sleep(30 * S).await;
            net.heal();
        };
        let request = client.request_with("server", Query::new("work", vec![0; 2]).timeout(120 * S));
        assert_eq!(tokio::join!(request, partition).0?, "done");
        Ok(())
    });
}

/// The opposite fault: replies to a caller that has really crashed must not stay, or occupy a handler.
#[test]
fn a_reply_to_a_crashed_caller_is_dropped_and_counted_at_its_deadline() {
    Network::run(1, async |net| {
        let [server, client] = server_and_client(&net).await?;
        let crash = async {
            net.sleep(S).await;
            net.crash(&client).await;
        };
        let request = client.request_with("server", Query::new("work", vec![0; 30]).timeout(60 * S));
        assert!(tokio::join!(request, crash).0.is_err());

        net.sleep(40 * S).await;
        assert_eq!((server.query_stats().running, undelivered(&server)), (0, 0));
        net.sleep(20 * S).await;
        assert_eq!(undelivered(&server), 1);
        Ok(())
    });
}
