//! Starts that are cancelled, and calls that outlive their runtime.

use std::thread;

use futures_lite::future::poll_once;
use gossip_mesh::node::kv::Scope;
use gossip_mesh::queries::Query;
use gossip_mesh::{Bytes, Error, ErrorKind, Mesh};

use super::{Host, LIMIT, in_time, member, one_worker, start_on_own_thread};
use crate::{S, sized};

#[test]
fn a_start_succeeds_after_a_cancelled_one() {
    for (host, has_own_thread) in [false, true].into_iter().flat_map(|own| Host::both().map(|host| (host, own))) {
        let folder = tempfile::tempdir().unwrap();
        let addr = gossip_conformance::unused_addr();
        let builder = || {
            let builder = member("a").bind(addr).data_dir(folder.path());
            if has_own_thread { builder.own_thread() } else { builder }
        };
        for round in 0..sized(4, 40) {
            let (first, second) = (builder(), builder());
            let restarted = host.run(async move {
                // Odd rounds cancel the start after it has opened the directory.
                let mut start = Box::pin(first.start());
                let mut outcome = poll_once(&mut start).await;
                if outcome.is_none() && round % 2 == 1 {
                    smol::Timer::after(S / 10).await;
                    outcome = poll_once(&mut start).await;
                }
                drop(start);
                if let Some(Ok(mesh)) = outcome {
                    mesh.leave().await;
                }
                second.start().await
            });
            in_time(restarted.unwrap().leave());
        }
    }
}

/// The opposite fault: a directory that is really in use is still refused.
#[test]
fn a_cancelled_start_does_not_let_two_members_share_a_directory() {
    let folder = tempfile::tempdir().unwrap();
    let builder = || member("a").data_dir(folder.path()).own_thread();
    let _running = start_on_own_thread(builder());
    assert!(!matches!(in_time(poll_once(builder().start())), Some(Ok(_))));
    assert_eq!(in_time(builder().start()).unwrap_err().cause, Some(gossip_mesh::Cause::DirectoryInUse));
}

#[track_caller]
fn assert_names_the_runtime<T>(result: Result<T, Error>) {
    let error = result.err().expect("the call has succeeded");
    assert!(error.kind == ErrorKind::Stopped && error.message.contains("runtime has shut down"), "{error:?}");
}

/// Polls a call once, so that it is waiting when this returns, and awaits it on a new thread.
fn wait_on_thread<T: Send + 'static>(call: impl Future<Output = T> + Send + 'static) -> thread::JoinHandle<T> {
    let mut call = Box::pin(call);
    assert!(in_time(poll_once(&mut call)).is_none(), "the call does not wait");
    thread::spawn(move || in_time(call))
}

#[test]
fn waiting_calls_end_with_an_error_that_names_the_runtime() {
    let peer = start_on_own_thread(member("peer"));
    peer.serve("hang", |_| std::future::pending::<Result<Bytes, _>>()).unwrap();
    let host = Host::Tokio(one_worker());
    let mesh = host.start(member("host").join([peer.local_addr()]));
    let task = in_time(mesh.submit("no-worker", "")).unwrap();

    let [a, b, c, d, e, f] = [(); 6].map(|()| mesh.clone());
    let calls = [
        wait_on_thread(async move { task.result().await.map(drop) }),
        wait_on_thread(async move { a.lock("job").await.map(drop) }),
        wait_on_thread(async move { b.agreed().get("key").await.map(drop) }),
        wait_on_thread(async move { c.request_with("peer", Query::new("hang", "").timeout(LIMIT)).await.map(drop) }),
        wait_on_thread(async move { d.members().wait_for("nobody").await.map(drop) }),
        wait_on_thread(async move { e.stopped().await }),
    ];
    let sleep = wait_on_thread(async move { f.sleep(S).await });
    drop(host);

    for call in calls {
        assert_names_the_runtime(call.join().expect("the call has panicked"));
    }
    sleep.join().expect("`sleep` has panicked");
}

/// A `OnceCell` that several tests share leads to this state.
#[test]
fn later_calls_end_with_an_error_that_names_the_runtime() {
    let host = Host::Tokio(one_worker());
    let mesh = host.start(member("host"));
    drop(host);

    assert_names_the_runtime(in_time(mesh.ready()));
    assert_names_the_runtime(in_time(mesh.join("127.0.0.1:9")));
    assert_names_the_runtime(in_time(mesh.keys("").set("key", Bytes::new())));
    assert_names_the_runtime(in_time(mesh.topic("topic").publish("")));
    assert_names_the_runtime(in_time(mesh.request("host", "name", "")));
    assert_names_the_runtime(in_time(mesh.submit("skill", "")));
    assert_names_the_runtime(in_time(mesh.lock("job")));
    assert_names_the_runtime(in_time(mesh.found_committee(["other"])));
    assert_names_the_runtime(in_time(mesh.reachability(S)));
    in_time(mesh.sleep(S / 100));
    in_time(mesh.leave());
}

#[test]
fn sleeping_works_after_a_member_has_left_and_its_runtime_has_ended() {
    let host = Host::Tokio(one_worker());
    let mesh = host.start(member("host"));
    in_time(mesh.leave());
    drop(host);

    let began = std::time::Instant::now();
    in_time(mesh.sleep(S / 50));
    assert!(began.elapsed() >= S / 50);
}

/// Starts a member on a runtime that runs only inside `block_on`.
fn on_idle_runtime(builder: gossip_mesh::Builder) -> (tokio::runtime::Runtime, Mesh) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let mesh = runtime.block_on(builder.start()).unwrap();
    runtime.block_on(mesh.ready()).unwrap();
    (runtime, mesh)
}

#[test]
fn a_request_times_out_while_nothing_drives_the_runtime() {
    let (runtime, mesh) = on_idle_runtime(member("host"));
    mesh.serve("echo", |request| async move { Ok(request.input) }).unwrap();
    let error = in_time(mesh.request_with("host", Query::new("echo", "").timeout(S / 10))).unwrap_err();
    assert!(error.kind == ErrorKind::Timeout && error.to_string().contains("runtime"), "{error:?}");

    // The opposite fault: the member must still work when its runtime resumes.
    let query = Query::new("echo", "again").timeout(LIMIT);
    assert_eq!(runtime.block_on(mesh.request_with("host", query)).unwrap(), "again");
}

#[test]
#[ignore = "long: waits for the time limit of a drain"]
fn leaving_returns_and_frees_the_directory_while_nothing_drives_the_runtime() {
    let folder = tempfile::tempdir().unwrap();
    let (_runtime, mesh) = on_idle_runtime(member("a").config(gossip_mesh::Config::local()).data_dir(folder.path()));
    in_time(mesh.leave());
    start_on_own_thread(member("a").data_dir(folder.path()));
}

#[test]
fn the_directory_is_free_once_a_member_has_stopped_with_its_runtime() {
    let folder = tempfile::tempdir().unwrap();
    for _ in 0..sized(4, 20) {
        let runtime = one_worker();
        let mesh = runtime.block_on(member("host").data_dir(folder.path()).start()).unwrap();
        mesh.handle().with(|node, now| {
            for number in 0..20 {
                node.kv_mut(now).set(Scope::Shared, [number], &[7; 50_000]).unwrap();
            }
        });
        // The member starts the write before the worker gets to this task.
        runtime.block_on(runtime.spawn(tokio::task::yield_now())).unwrap();
        runtime.shutdown_background();
        assert_names_the_runtime(in_time(mesh.stopped()));
    }
}
