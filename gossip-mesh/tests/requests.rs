//! Requests and queries.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use gossip_mesh::queries::Query;
use gossip_mesh::testing::Network;
use gossip_mesh::{Bytes, Cause, ErrorKind};

use crate::S;

#[test]
fn a_request_gets_its_answer_or_the_reason_why_there_is_none() {
    Network::run(1, async |net| {
        let [b] = net.start(["b"]).await?;
        b.serve("echo", |request| async move { Ok([request.from.as_bytes(), &request.input].concat()) })?;
        b.serve("parse", |request| async move { Ok(std::str::from_utf8(&request.input)?.parse::<u8>()?.to_string()) })?;
        b.serve("panic", |request| async move { Ok(request.input.slice(1..)) })?;
        b.serve("hang", |_| std::future::pending::<Result<Bytes, _>>())?;
        b.serve("huge", |_| async { Ok(vec![0; 1 << 20]) })?;
        // The member that asks has only just started.
        let a = net.member("a").start().await?;
        assert_eq!(a.request("b", "parse", "7").await?, "7");
        net.sleep(5 * S).await;
        assert_eq!(a.request("b", "echo", vec![0; 50_000]).await?.len(), 50_001);
        assert_eq!(b.request("b", "echo", "!").await?, "b!");
        for (member, name, kind, word) in [
            ("b", "parse", ErrorKind::Remote, "empty string"),
            ("b", "panic", ErrorKind::Remote, "panicked"),
            ("b", "huge", ErrorKind::Remote, "cannot answer"),
            ("b", "hang", ErrorKind::Timeout, "has not answered"),
            ("b", "other", ErrorKind::NotFound, "no handler"),
            ("c", "echo", ErrorKind::NotFound, "no live member"),
            ("b", "a b", ErrorKind::Invalid, "name"),
        ] {
            let error = a.request(member, name, "").await.unwrap_err();
            assert!(error.kind == kind && error.message.contains(word), "{name}: {error:?}");
            assert_eq!(error.cause == Some(Cause::Unconfirmed), name == "hang", "{name}");
        }
        b.stop_serving("echo");
        assert_eq!(a.request("b", "echo", "").await.unwrap_err().kind, ErrorKind::NotFound);
        net.until(|| b.query_stats().running == 0).await;
        Ok(())
    });
}

#[test]
fn many_requests_at_once_run_once_each_although_packets_are_lost() {
    Network::run(2, async |net| {
        let ([a, b], runs) = (net.start(["a", "b"]).await?, Arc::new(AtomicUsize::new(0)));
        let count = Arc::clone(&runs);
        b.serve("echo", move |request| {
            count.fetch_add(1, Relaxed);
            async { Ok(request.input) }
        })?;
        net.set_loss(0.1);
        let ask =
            |number: u8, a: gossip_mesh::Mesh| tokio::spawn(async move { a.request("b", "echo", vec![number]).await });
        for (number, answer) in (0..200).map(|number| (number, ask(number, a.clone()))).collect::<Vec<_>>() {
            assert_eq!(answer.await??, [number][..]);
        }
        assert_eq!(runs.load(Relaxed), 200);
        Ok(())
    });
}

#[test]
fn a_query_asks_the_members_with_its_tags() {
    Network::run(3, async |net| {
        let nodes = net.start(["a", "b", "c", "d"]).await?;
        for node in &nodes[1..] {
            node.set_tags([("role".into(), "web".into())].into())?;
        }
        nodes[..3].iter().try_for_each(|node| node.serve("load", |_| async { Ok("1") }))?;
        net.sleep(5 * S).await;
        let (mut replies, mut answers) = (nodes[0].query(Query::new("load", "").tag("role", "web"))?, Vec::new());
        while let Some(answer) = replies.next().await {
            answers.push((answer.from, answer.output?));
        }
        answers.sort();
        assert_eq!((replies.asked(), answers), (3, vec![("b".into(), "1".into()), ("c".into(), "1".into())]));
        Ok(())
    });
}

#[test]
fn a_silent_member_is_reported_as_unconfirmed() {
    Network::check(1, async |net| {
        let [a, b, c] = net.start(["a", "b", "c"]).await?;
        b.serve("load", |_| async { Ok("1") })?;
        net.crash(&c).await;

        let mut replies = a.query(Query::new("load", ""))?;
        let request = a.request_with("c", Query::new("load", "").timeout(60 * S)).await;
        assert_eq!(request.unwrap_err().cause, Some(Cause::Unconfirmed));
        let mut answers = Vec::new();
        while let Some(answer) = replies.next().await {
            answers.push((answer.from, answer.output.map_err(|error| (error.kind, error.cause))));
        }
        let silence = (ErrorKind::Timeout, Some(Cause::Unconfirmed));
        assert_eq!(answers, [("b".into(), Ok("1".into())), ("c".into(), Err(silence))]);
        Ok(())
    });
}

#[test]
fn an_answer_of_max_output_arrives_and_a_longer_one_does_not() {
    Network::check(1, async |net| {
        let [a, b] = net.start(["a", "b"]).await?;
        let without_frames = net.member("c").stream_lane(false).start().await?;
        without_frames.ready().await?;
        net.sleep(5 * S).await;
        b.serve("page", |request| async move { Ok(vec![0; request.max_output + request.input.len()]) })?;
        for (asker, least) in [(&a, 60_000), (&without_frames, 1000)] {
            assert!(asker.request("b", "page", "").await?.len() > least);
            assert_eq!(asker.request("b", "page", "x").await.unwrap_err().kind, ErrorKind::Remote);
        }
        Ok(())
    });
}
