//! The JSON form of changes to values.

use gossip_api::change::Change;

fn read(text: &str) -> Result<Change, serde_json::Error> {
    serde_json::from_str(text)
}

#[test]
fn a_change_is_read_as_it_is_written() {
    let texts = [
        r#"{"type":"counter","value":-5}"#,
        r#"{"type":"strict-set","value":["a","b"]}"#,
        r#"{"type":"set","value":{"add":["a"],"remove":["b"]}}"#,
        r#"{"type":"map","value":{"gone":null,"name":{"type":"register","value":"x"}}}"#,
        r#"{"type":"strict-flag","value":false}"#,
        r#"{"type":"register","value_hex":"00ff"}"#,
        r#"{"type":"set","value":["a",{"value_hex":"ff"}]}"#,
        r#"{"type":"map","value":{"f":{"type":"register","value_hex":"ff"}}}"#,
        r#"{"type":"counter","value":18446744073709551615}"#,
        r#"{"type":"counter","value":"36893488147419103230"}"#,
    ];
    for text in texts {
        let change = read(text).unwrap();
        assert_eq!(serde_json::to_string(&change).unwrap(), text);
        assert!(text.contains(&format!(r#""type":"{}""#, change.name())));
    }
}

#[test]
fn what_is_no_change_is_refused() {
    for text in [
        "5",
        r#"{"type":"counter"}"#,
        r#"{"type":"counter","value":"5"}"#,
        r#"{"type":"counter","value":5,"more":1}"#,
        r#"{"type":"set","value":{"added":[]}}"#,
        r#"{"type":"list","value":[]}"#,
        r#"{"type":"counter","value":1.5}"#,
        r#"{"type":"register","value":"a","value_hex":"61"}"#,
        r#"{"type":"register","value_hex":"0"}"#,
    ] {
        assert!(read(text).is_err(), "{text}");
    }
}

#[test]
fn a_field_of_a_field_is_a_map_in_a_map() {
    let path = ["a".to_string(), "b".to_string()];
    let change = Change::of_field(Some(Change::Counter(1)), &path).unwrap();
    let text = r#"{"type":"map","value":{"a":{"type":"map","value":{"b":{"type":"counter","value":1}}}}}"#;
    assert_eq!(change, read(text).unwrap());
    assert!(!change.only_removes() && Change::of_field(None, &path).unwrap().only_removes());
}
