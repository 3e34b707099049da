//! Encoding and decoding of queries and bodies.

use gossip_api::current::*;
use serde_json::json;

#[test]
fn a_query_is_escaped_and_leaves_out_unset_parameters() {
    let get = |own| GetKey { key: "@a/b c&".into(), own, local: false }.encode().target;
    assert_eq!(get(true), "/v1/key?key=%40a%2Fb+c%26&own=true");
    assert_eq!(get(false), "/v1/key?key=%40a%2Fb+c%26");
    assert_eq!(ListMembers::default().encode().target, "/v1/members");
}

#[test]
fn parameters_are_decoded_and_may_repeat() {
    let request = ListMembers::decode("tag=a%3Db&tag=c%3D%C3%A4&all=true&status=down&why=", b"").unwrap();
    assert_eq!(request.tag, ["a=b", "c=ä"]);
    assert_eq!((request.all, request.status, request.why), (true, vec![Status::Down], Some(String::new())));
}

#[test]
fn an_unknown_missing_or_strange_parameter_is_refused_by_name() {
    for (query, message) in [
        ("key=k&x=1", "unknown parameter `x`"),
        ("own=true", "the parameter `key` is missing"),
        ("key=k&own=maybe", "`own` must be true or false, not `maybe`"),
        ("key=k&timeout_ms=soon", "`timeout_ms` must be a whole number, not `soon`"),
    ] {
        assert_eq!(DeleteKey::decode(query, b"").unwrap_err().message, message);
    }
    assert!(ListMembers::decode("status=unknown", b"").is_err() && ReadInbox::decode("count=0", b"").is_err());
}

#[test]
fn a_body_leaves_out_unset_options() {
    let body = Compare { member: "b".into(), ..Compare::default() }.encode().body;
    assert_eq!(body.unwrap(), r#"{"member":"b"}"#);
}

#[test]
fn answers_of_older_and_newer_agents_are_read() {
    let member = Member::from_json(&json!({ "name": "a", "status": "asleep", "mood": "calm" })).unwrap();
    assert_eq!((member.name.as_str(), member.status, member.neighbour), ("a", Status::Unknown, false));
    assert!(matches!(Event::from_json(&json!({ "event": "eclipse", "at": 5 })), Ok(Event::Unknown)));
    let entry = json!({ "key": "k", "type": "list", "value": [[1.5]], "version": "v" });
    assert_eq!(Entry::from_json(&entry).unwrap().content.kind, ValueType::Unknown);
}
