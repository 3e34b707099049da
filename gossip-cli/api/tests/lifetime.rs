//! The TTL fields of requests and responses.

use gossip_api::current::{Entry, Json as _, NEVER_MS, Request as _, SetKey, THIS_RUN_MS};
use serde_json::json;

#[test]
fn a_request_has_a_number_or_a_word() {
    let read = |text: &str| SetKey::decode("", format!(r#"{{"key":"k","expires_ms":{text}}}"#).as_bytes());
    for (text, expected) in [("null", None), ("5e3", Some(5000)), (r#""run""#, Some(THIS_RUN_MS))] {
        assert_eq!(read(text).unwrap().expires_ms, expected);
    }
    assert!(read(r#""soon""#).is_err() && read("-1").is_err());
    assert!(read(r#""run""#).unwrap().encode().body.unwrap().contains(r#""expires_ms":"run""#));

    let never = read(r#""never""#).unwrap();
    assert_eq!(never.expires_ms, Some(NEVER_MS));
    assert!(never.encode().body.unwrap().contains(r#""expires_ms":"never""#));
}

#[test]
fn an_answer_has_a_time_or_the_flag() {
    for (expires_ms, expected) in
        [(None, json!([null, null])), (Some(5), json!([5, null])), (Some(THIS_RUN_MS), json!([null, true]))]
    {
        let json = Entry { expires_ms, ..Entry::default() }.to_json();
        assert_eq!(json!([json["expires_ms"], json["ends_with_run"]]), expected);
        assert_eq!(Entry::from_json(&json).unwrap().expires_ms, expires_ms);
    }
}
