//! Application code that panics or is cancelled.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use gossip_mesh::node::kv::Version;
use gossip_mesh::queries::Query;
use gossip_mesh::{BoxError, Bytes, Error, ErrorKind};

use super::{Host, LIMIT, in_time, member};

fn bug<T>() -> T {
    resume_unwind(Box::new("a bug in the application"))
}

#[test]
fn panics_in_closures_handlers_and_workers_leave_the_member_running() {
    for host in Host::both() {
        let mesh = host.start(member("host"));
        assert!(catch_unwind(AssertUnwindSafe(|| mesh.write(|_, _| bug::<Result<Version, Error>>()))).is_err());
        in_time(mesh.keys("").set("key", Bytes::new())).unwrap();

        mesh.serve("broken", |_| async { bug::<Result<Bytes, BoxError>>() }).unwrap();
        let error = in_time(mesh.request_with("host", Query::new("broken", "").timeout(LIMIT))).unwrap_err();
        assert_eq!((error.kind, error.message.as_str()), (ErrorKind::Remote, "host: the handler panicked"));

        mesh.work("flaky", 1, |job| async move { if job.attempt == 1 { bug() } else { Ok("done") } }).unwrap();
        assert_eq!(in_time(in_time(mesh.submit("flaky", "")).unwrap().result()).unwrap(), "done");
    }
}

#[test]
fn cancelled_lock_calls_leave_the_lock_free() {
    for host in Host::both() {
        let mesh = host.start(member("host"));
        in_time(mesh.found_committee(["host"])).unwrap();
        for _ in 0..20 {
            in_time(futures_lite::future::poll_once(mesh.lock("job")));
        }
        assert!(in_time(mesh.lock("job")).unwrap().is_held());
    }
}
