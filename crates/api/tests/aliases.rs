//! Released names of requests and responses.

#![allow(deprecated)]

use gossip_api::{Json as _, ListLocks, Locks, NewTask, Request, SubmitTask, Task};
use serde_json::json;

#[test]
fn released_names_keep_their_fields_and_their_answers() {
    let mut request = NewTask::from(SubmitTask { can: "x".into(), ..SubmitTask::default() });
    request.delay_ms = Some(5);
    let body = request.encode().body.unwrap();
    assert_eq!(body, r#"{"best":false,"can":"x","delay_ms":5,"once":false,"priority":0}"#);
    assert!(SubmitTask::decode("", body.as_bytes()).is_err());

    let _: Task = <NewTask as Request>::Answer::default();
    let Locks { locks } = <ListLocks as Request>::Answer::from_json(&json!({ "stale": true })).unwrap();
    assert!(locks.is_empty());
}
