//! A node of another implementation, in JavaScript, in a cluster with two nodes of this one.
//!
//! Skipped without Node.js 26 or its packages. Run `npm install` in `interop/` to install these.

use std::path::Path;
use std::process::Stdio;

use gossip_conformance::child::child_command;
use gossip_conformance::timeouts::LIMIT;
use gossip_core::kv::Scope;
use gossip_core::{NodeId, Status};
use tokio::io::{AsyncBufReadExt as _, BufReader, Lines};
use tokio::process::{ChildStdout, Command};
use tokio::time::timeout;

use crate::loopback::support::{Cluster, cluster_with, slow_probes, until, until_counted};
use crate::sized;

/// Returns the next event of the other implementation, which must be `event`. Skips reports of lost packets.
async fn told(lines: &mut Lines<BufReader<ChildStdout>>, event: &str) -> serde_json::Value {
    loop {
        let line = timeout(LIMIT, lines.next_line()).await.unwrap_or_else(|_| panic!("not told: {event}"));
        let line = line.unwrap().unwrap_or_else(|| panic!("it ended before {event}"));
        let told: serde_json::Value = serde_json::from_str(&line).unwrap();
        match told["event"].as_str() {
            Some("unsent" | "dropped") => eprintln!("{line}"),
            Some(name) if name == event => return told,
            _ => panic!("{event} expected: {line}"),
        }
    }
}

fn status(cluster: &Cluster, id: NodeId) -> Option<Status> {
    cluster.with(|node, _| node.members().get(id).map(|member| member.status))
}

#[tokio::test]
async fn a_node_in_javascript_joins_reads_writes_stays_and_leaves() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("interop");
    let there = child_command("node").arg("--version").output().is_ok();
    if !there || !folder.join("node_modules").is_dir() {
        gossip_conformance::machine::skip(&format!("Node.js 26, and `npm install` in {}", folder.display()));
        return;
    }
    let nodes = cluster_with(2, slow_probes).await;
    let [a, b] = [0, 1].map(|at| nodes[at].handle.clone());
    let addr = nodes[0].addr_with_peer();
    a.set(Scope::Shared, b"color", b"blue").unwrap();

    let mut foreign = Command::from(child_command("node"))
        .args(["node.mjs", &addr.to_string(), "color", "taste", "sweet"])
        .current_dir(&folder)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let (input, output) = (foreign.stdin.take().unwrap(), foreign.stdout.take().unwrap());
    let mut lines = BufReader::new(output).lines();
    assert_eq!(told(&mut lines, "joined").await["live"], "3");

    let known = told(&mut lines, "members").await["members"].clone();
    let known: Vec<String> = serde_json::from_value(known).unwrap();
    let ours = [&a, &b].map(|cluster| cluster.with(|node, _| node.identity().id.to_string()));
    let foreign_id = known.iter().find(|id| !ours.contains(id)).expect("itself").parse().unwrap();
    assert!(known.len() == 3 && ours.iter().all(|id| known.contains(id)), "{known:?}");
    assert_eq!(told(&mut lines, "read").await["value"], "blue");

    told(&mut lines, "written").await;
    for cluster in [&a, &b] {
        let read = |cluster: &Cluster| cluster.get(Scope::Shared, b"taste").map(|(value, _)| value);
        until(cluster, "the key", |cluster| read(cluster).as_deref() == Some(b"sweet")).await;
        assert_eq!(status(cluster, foreign_id), Some(Status::Alive));
    }
    // The JavaScript node answers probes: both other nodes have probed it several times without suspicion.
    for (cluster, goal) in [&a, &b].map(|cluster| (cluster, cluster.stats().probes + sized(4, 8))) {
        until_counted(cluster, "several probes", |cluster| cluster.stats().probes >= goal).await;
        assert_eq!((status(cluster, foreign_id), cluster.stats().suspicions), (Some(Status::Alive), 0));
    }

    drop(input);
    told(&mut lines, "left").await;
    for cluster in [&a, &b] {
        until(cluster, "it has left", |cluster| status(cluster, foreign_id) == Some(Status::Left)).await;
    }
}
