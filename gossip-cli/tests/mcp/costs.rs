//! A session requests only what it needs from its agent, however many keys and tasks that has.

use std::io::{Read as _, Write as _};
use std::net::Shutdown;
use std::os::unix::net::{UnixListener, UnixStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use serde_json::{Value, json};

use super::Session;
use crate::support::Site;

/// Starts a session at agent `a`. Returns it with the number of bytes that the agent has sent to it.
fn metered_session(site: &Site) -> (Session, Arc<AtomicUsize>) {
    let listener = UnixListener::bind(site.path("metered.sock")).unwrap();
    let socket = site.path("a.sock");
    let received = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&received);
    std::thread::spawn(move || {
        for session in listener.incoming().map_while(Result::ok) {
            let Ok(agent) = UnixStream::connect(&socket) else { return };
            forward(session.try_clone().unwrap(), agent.try_clone().unwrap(), Arc::default());
            forward(agent, session, Arc::clone(&count));
        }
    });
    (Session::new(&site.arg("metered.sock")), received)
}

fn forward(mut from: UnixStream, mut to: UnixStream, count: Arc<AtomicUsize>) {
    std::thread::spawn(move || {
        let mut buffer = [0; 8192];
        while let Ok(len @ 1..) = from.read(&mut buffer) {
            count.fetch_add(len, SeqCst);
            _ = to.write_all(&buffer[..len]);
        }
        _ = to.shutdown(Shutdown::Both);
    });
}

#[test]
fn awaiting_many_tasks_does_not_list_those_of_others() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    agent.run_with_input(&["submit", "--can", "other", "--each-line"], "line\n".repeat(1000)).ok();
    let (mut session, received) = metered_session(&site);
    let mut submit = || session.call("submit_task", &json!({ "skill": "mine", "text": "a" }))["task"].take();
    let tasks: Vec<Value> = (0..8).map(|_| submit()).collect();

    for task in tasks.iter().rev() {
        agent.run(&["task", "cancel", task.as_str().unwrap()]).ok();
        let event = session.event(&[], "result");
        assert_eq!((&event["task"], &event["state"], &event["can"]), (task, &json!("cancelled"), &json!("mine")));
    }
    assert!(received.load(SeqCst) < 100_000, "{received:?} bytes");
}

#[test]
fn a_page_of_keys_costs_what_it_holds() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    let value = "v".repeat(9000);
    let entries: Vec<_> = (0..50).map(|number| (format!("{number:02}"), &value)).collect();
    agent.call("POST", "/v1/keys", &json!({ "entries": entries }));
    let (mut session, received) = metered_session(&site);

    let mut keys = Vec::new();
    let mut page = json!({ "more": true });
    while page["more"] == true {
        let before = received.load(SeqCst);
        page = session.call("read_keys", &json!({ "prefix": "", "after": page["next"] }));
        assert!(received.load(SeqCst) - before < 50_000);
        keys.extend(page["entries"].as_array().unwrap().iter().map(|entry| entry["key"].clone()));
    }
    assert_eq!(keys, Vec::from_iter(entries.iter().map(|(key, _)| json!(key))));

    for offset in [50, u64::MAX] {
        assert_eq!(session.call("read_keys", &json!({ "prefix": "", "offset": offset }))["entries"], json!([]));
    }
}
