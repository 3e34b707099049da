//! Habits that affect the whole process. Each test runs in a process of its own.

use std::io::{self, Write};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use gossip_conformance::child::{in_own_process, with_fork, with_thread_limit};
use gossip_mesh::blocking::Wait as _;
use gossip_mesh::queries::Query;
use gossip_mesh::transport::{Runtime as _, Tokio};

use super::{Host, LIMIT, in_time, member, one_worker, start_on_own_thread};

/// The log. As with standard output, writing blocks while the application holds the lock.
static LOG: Mutex<String> = Mutex::new(String::new());

struct LogWriter(MutexGuard<'static, String>);

impl Write for LogWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.push_str(&String::from_utf8_lossy(bytes));
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn install_subscriber() {
    let subscriber = tracing_subscriber::fmt().with_max_level(tracing::Level::DEBUG).with_ansi(false);
    subscriber.with_writer(|| LogWriter(LOG.lock().unwrap())).init();
}

#[test]
fn a_blocked_log_does_not_block_a_member_on_its_own_thread() {
    in_own_process(|| {
        install_subscriber();
        let runtime = one_worker();
        let folder = tempfile::tempdir().unwrap();
        let blocked = LOG.lock().unwrap();

        // A member that starts inside a tokio runtime gets one on its own thread, too. The other one runs on smol.
        let on_tokio = runtime.block_on(member("a").data_dir(folder.path()).own_thread().start()).unwrap();
        let on_smol = start_on_own_thread(member("b").join([on_tokio.local_addr()]));
        for (server, client) in [(&on_tokio, &on_smol), (&on_smol, &on_tokio)] {
            server.serve_blocking("fail", |_| Err::<&str, _>("this error is logged".into())).unwrap();
            let error = in_time(client.request_with(server.name(), Query::new("fail", "").timeout(LIMIT))).unwrap_err();
            assert!(error.message.contains("this error is logged"), "{error}");
        }
        in_time(on_smol.found_committee(["a"])).unwrap();
        drop(in_time(on_smol.lock("job")).unwrap());
        in_time(on_smol.leave());

        // The opposite fault: no line is lost, and `leave` returns only after the last ones are written.
        drop(blocked);
        in_time(on_tokio.leave());
        let log = LOG.lock().unwrap().clone();
        let has_line = |text| log.lines().any(|line| line.contains("member{name=a}") && line.contains(text));
        assert!(has_line("gossip_mesh::log: b at") && has_line("this error is logged"), "{log}");
    });
}

#[test]
fn a_relative_data_directory_survives_a_change_of_the_working_directory() {
    in_own_process(|| {
        for host in Host::both() {
            let (first, second) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
            std::env::set_current_dir(&first).unwrap();
            let mesh = host.start(member("a").data_dir("data"));
            std::env::set_current_dir(&second).unwrap();

            mesh.found_committee(["a"]).wait_timeout(LIMIT / 6).expect("the seat cannot vote").unwrap();
            in_time(mesh.agreed().set("key", "value")).unwrap();
            in_time(mesh.leave());
            assert!(first.path().join("data/committee.log").exists());
            assert_eq!(second.path().read_dir().unwrap().count(), 0);
            std::env::set_current_dir(std::env::temp_dir()).unwrap();
        }
    });
}

const SHORT: Duration = Duration::from_millis(20);

fn one_thread() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap()
}

#[test]
fn lease_alarms_and_time_limits_work_after_a_fork() {
    let use_timers = || {
        let runtime = one_thread();
        let (_mesh, tokio) =
            runtime.block_on(async { (member("a").start().await.unwrap(), Tokio::current().unwrap()) });
        // The runtime does not run during these calls.
        tokio.alarm(SHORT).wait();
        assert!(std::future::pending::<()>().wait_timeout(SHORT).is_none());
    };
    with_fork(|fork| {
        use_timers();
        fork();
        use_timers();
    });
}

#[test]
fn a_member_writes_and_votes_at_the_thread_limit() {
    with_thread_limit(|forbid_threads| {
        forbid_threads();
        let folder = tempfile::tempdir().unwrap();
        one_thread().block_on(async {
            let mesh = member("a").data_dir(folder.path()).start().await.unwrap();
            mesh.found_committee(["a"]).await.unwrap();
            mesh.agreed().set("key", "value").await.unwrap();
            assert!(mesh.lock("job").await.unwrap().is_held());
            Tokio::current().unwrap().alarm(SHORT).await;
            mesh.leave().await;
        });
        assert!(std::future::pending::<()>().wait_timeout(SHORT).is_none());
    });
}

/// The opposite fault of starting the timer thread in advance.
#[test]
#[cfg(target_os = "linux")]
fn a_stopped_member_leaves_no_thread() {
    in_own_process(|| {
        let count_threads = || std::fs::read_dir("/proc/self/task").unwrap().count();
        let before = count_threads();
        let _handle = one_thread().block_on(async { member("a").start().await.unwrap().handle().clone() });

        let deadline = std::time::Instant::now() + LIMIT;
        while count_threads() > before {
            assert!(std::time::Instant::now() < deadline, "a thread outlives the member");
            std::thread::yield_now();
        }
    });
}
