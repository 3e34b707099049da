//! Members in a blocking application, and members without an async runtime. All tests use real sockets.

use std::sync::{Mutex, mpsc};

use gossip_mesh::blocking::Wait as _;
use gossip_mesh::keys::Change;
use gossip_mesh::queries::Query;
use gossip_mesh::{BoxError, Builder, Mesh};
use tokio::runtime::Runtime;

use crate::runtimes::program::{LIMIT, relaxed};
use crate::{S, sized};

fn one_thread() -> Runtime {
    tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap()
}

fn on_loopback(name: &str) -> Builder {
    Mesh::builder(name).config(relaxed()).bind("127.0.0.1:0").cluster(format!("{:?}", std::thread::current().id()))
}

fn query(name: &str) -> Query {
    Query::new(name, "").timeout(LIMIT)
}

/// Blocks the only thread of a runtime until the result is dropped.
fn block(runtime: &Runtime) -> mpsc::Sender<()> {
    let (unblock, unblocked) = mpsc::channel();
    let (began, has_begun) = mpsc::channel();
    runtime.spawn(async move {
        began.send(()).unwrap();
        _ = unblocked.recv();
    });
    has_begun.recv().unwrap();
    unblock
}

#[test]
fn a_holder_hears_of_its_loss_in_time_while_its_runtime_is_blocked() -> Result<(), BoxError> {
    let runtime = one_thread();
    let a = on_loopback("a").own_thread().start().wait()?;
    let b = runtime.block_on(on_loopback("b").join([a.local_addr()]).start())?;
    a.found_committee(["a"]).wait()?;
    let mut lock = b.lock("job").wait()?;

    let _blocked = block(&runtime);
    lock.ending().wait_timeout(LIMIT).ok_or("`ending` waits for the runtime")?;
    lock.lost().wait_timeout(LIMIT).ok_or("`lost` waits for the runtime")?;
    assert!(a.lock("job").wait()?.token() > lock.token());
    Ok(())
}

#[test]
fn a_member_on_its_own_thread_works_while_the_application_is_blocked() -> Result<(), BoxError> {
    let runtime = one_thread();
    let a = on_loopback("a").own_thread().start().wait()?;
    let b = runtime.block_on(on_loopback("b").join([a.local_addr()]).own_thread().start())?;
    let application = runtime.handle().id();
    b.serve("async", move |_| async move { Ok((tokio::runtime::Handle::current().id() == application).to_string()) })?;
    b.serve_blocking("blocking", |_| Ok("served"))?;
    b.work("async", 1, |job| async move { Ok(job.input) })?;

    let blocked = block(&runtime);
    assert_eq!(a.request_with("b", query("blocking")).wait()?, "served");
    a.found_committee(["b"]).wait()?;
    drop(a.lock("job").wait()?);
    drop(blocked);
    assert_eq!(a.request_with("b", query("async")).wait()?, "true");

    // Without its runtime, the worker must not use up the attempts of tasks.
    drop(runtime);
    assert!(a.request_with("b", query("async")).wait().unwrap_err().message.contains("runtime"));
    let task = b.submit("async", "x").wait()?;
    while !b.workers_for("async", &Default::default())?.is_empty() {
        b.sleep(S / 100).wait();
    }
    a.work_blocking("async", 1, |job| Ok(job.input))?;
    assert_eq!(task.result().wait_timeout(LIMIT), Some(Ok("x".into())));
    Ok(())
}

#[test]
fn a_cancelled_blocking_task_hears_of_it_and_keeps_its_slot_until_it_returns() -> Result<(), BoxError> {
    let a = on_loopback("a").own_thread().start().wait()?;
    let (report, reports) = mpsc::channel();
    let (release, released) = mpsc::channel::<()>();
    let released = Mutex::new(released);
    a.work_blocking("job", 1, move |job| {
        report.send(format!("began {}", job.input.len()))?;
        while job.input.is_empty() && !job.is_stopped() {
            std::thread::sleep(S / 1000);
        }
        report.send("ending".into())?;
        _ = released.lock().unwrap().recv();
        Ok("")
    })?;

    let first = a.submit("job", "").wait()?;
    assert_eq!(reports.recv_timeout(LIMIT)?, "began 0");
    first.cancel();
    assert_eq!(reports.recv_timeout(LIMIT)?, "ending");
    let second = a.submit("job", "x").wait()?;
    assert!(reports.recv_timeout(S).is_err(), "two threads run in one slot");
    let b = on_loopback("b").join([a.local_addr()]).own_thread().start().wait()?;
    let elsewhere = b.work_blocking("job", 1, |job| Ok(job.attempt.to_string()))?;
    assert_eq!(second.result().wait_timeout(LIMIT), Some(Ok("1".into())));

    elsewhere.stop();
    drop(release);
    assert_eq!(a.submit("job", "x").wait()?.result().wait_timeout(LIMIT), Some(Ok("".into())));
    Ok(())
}

#[test]
fn a_loop_of_writes_lets_its_member_run() -> Result<(), BoxError> {
    let runtime = one_thread();
    let a = on_loopback("a").own_thread().start().wait()?;
    let b = runtime.block_on(on_loopback("b").join([a.local_addr()]).start())?;
    b.ready().wait()?;

    let mut changes = a.map::<u32>("").watch();
    let (stop, stopped) = mpsc::channel::<()>();
    runtime.spawn(async move {
        while stopped.recv_timeout(S / 1000) == Err(mpsc::RecvTimeoutError::Timeout) {
            b.map::<u32>("").set("row", 1).await.unwrap();
        }
    });
    let change = changes.next().wait_timeout(LIMIT);
    drop(stop);
    assert_eq!(change, Some(Some(Ok(Change::Set("row".into(), 1)))));
    Ok(())
}

/// If the member's timer were always due, paused time would pass no faster than the real one.
#[tokio::test(start_paused = true)]
async fn paused_time_jumps_beside_a_member_on_real_sockets() -> Result<(), BoxError> {
    let a = on_loopback("a").start().await?;
    let _b = on_loopback("b").join([a.local_addr()]).start().await?;
    let began = std::time::Instant::now();
    tokio::time::sleep(120 * S).await;
    assert!(began.elapsed() < 60 * S);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_task_of_tokio_can_wait_for_more_calls_than_its_budget_has() -> Result<(), BoxError> {
    let a = on_loopback("a").own_thread().start().await?;
    a.serve_blocking("echo", |request| Ok(request.input))?;
    // tokio's budget is 128.
    for _ in 0..sized(150, 300) {
        a.request_with("a", query("echo")).wait_timeout(LIMIT).ok_or("the call hangs")??;
    }
    Ok(())
}
