//! Reading and writing a `Config` with serde.

#![cfg(feature = "serde")]

use std::time::Duration;

use gossip_core::{Config, Identity, Instant, Node, NodeId};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

fn read(text: &str) -> Config {
    toml::from_str(text).unwrap()
}

fn with_stream(stream: Option<usize>, mut config: Config) -> Config {
    config.transport.stream = stream;
    config
}

/// Returns the JSON pointer of every setting in a document.
fn pointers(document: &Value) -> Vec<String> {
    let Value::Object(table) = document else { return vec![String::new()] };
    table.iter().flat_map(|(key, value)| pointers(value).into_iter().map(move |rest| format!("/{key}{rest}"))).collect()
}

#[test]
fn omitted_settings_come_from_the_named_preset() {
    assert_eq!(read(""), Config::lan());
    assert_eq!(read("preset = 'local'\n[kv]\n[extra]"), Config::local());

    let mut expected = Config::wan();
    expected.membership.suspicion.observers = 4;
    assert_eq!(read("membership.suspicion.observers = 4\npreset = 'wan'"), expected);
    let text = r#"{ "membership": { "suspicion": { "observers": 4 } }, "preset": "wan" }"#;
    assert_eq!(serde_json::from_str::<Config>(text).unwrap(), expected);
}

#[test]
fn each_setting_overrides_only_its_own_field() {
    let complete = serde_json::to_value(Config::wan()).unwrap();
    for pointer in pointers(&complete) {
        let mut expected = complete.clone();
        let setting = expected.pointer_mut(&pointer).unwrap();
        *setting = match &*setting {
            Value::Bool(flag) => json!(!flag),
            Value::Array(_) => json!(["other"]),
            Value::String(mode) if mode == "tree" => json!("push"),
            Value::String(_) => json!("77s"),
            _ => json!(77),
        };

        let mut document = pointer[1..].rsplit('/').fold(setting.clone(), |inner, key| json!({ key: inner }));
        document["preset"] = json!("wan");
        let config: Config = serde_json::from_value(document).unwrap();
        assert_eq!(serde_json::to_value(config).unwrap(), expected, "{pointer}");
    }
}

#[test]
fn zero_disables_a_limit_that_the_preset_sets() {
    assert_eq!(read("preset = 'wan'\nmax_bytes_per_second = 0"), Config { max_bytes_per_second: 0, ..Config::wan() });
}

#[test]
fn sizes_and_durations_accept_units() {
    let config = read("max_bytes_per_second = '2MB/s'\nextra.memory = '64MiB'\ndirect.timeout = '1min 1.5s'");
    assert_eq!(config.max_bytes_per_second, 2_000_000);
    assert_eq!(config.memory, Some(64 << 20));
    assert_eq!(config.direct.timeout, Duration::from_millis(61_500));
}

#[test]
fn a_mistake_is_rejected_with_its_line() {
    for (mistake, hint) in [
        ("clutser = 'x'", "`cluster`"),
        ("memory = 4000000", "`extra`"),
        ("extra.memroy = 4000000", "`memory`"),
        ("membership.suspicion.patients = '5s'", "`patience`"),
        ("membership = 3", "a table"),
        ("preset = 'moon'", r#""local", "lan" or "wan""#),
        ("direct.timeout = '5'", "400ms"),
        ("transport.stream = -1", "number of bytes"),
        ("transport.stream = false", "number of bytes"),
        ("extra.memory = 'much'", "64MB"),
        ("extra.memory = '9999999TB'", "smaller"),
    ] {
        let error = toml::from_str::<Config>(&format!("max_events = 99\n{mistake}")).unwrap_err();
        assert!(error.message().contains(hint) && error.to_string().contains("line 2"), "{error}");
    }
    assert!(serde_json::from_str::<Config>(r#"{ "preset": "wan", "preset": "lan" }"#).is_err());
}

#[test]
fn a_config_can_be_nested_or_flattened_in_other_settings() {
    #[derive(Deserialize)]
    struct Nested {
        gossip: Config,
    }
    #[derive(Deserialize)]
    struct Flat {
        port: u16,
        #[serde(flatten)]
        gossip: Config,
    }
    let text = "preset = 'wan'\ntransport.stream = 0\nextra.memory = '4MB'";
    let expected = with_stream(Some(0), Config { memory: Some(4_000_000), ..Config::wan() });

    let nested: Nested = toml::from_str(&format!("[gossip]\n{text}")).unwrap();
    assert_eq!(nested.gossip, expected);
    let flat: Flat = toml::from_str(&format!("port = 80\n{text}")).unwrap();
    assert_eq!((flat.port, flat.gossip), (80, expected));
}

#[test]
fn every_format_keeps_unset_and_disabled_apart() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Host {
        gossip: Config,
        port: u16,
    }
    for (stream, memory) in [(None, None), (Some(0), Some(4_000_000)), (Some(5000), None)] {
        let host = Host { gossip: with_stream(stream, Config { memory, ..Config::wan() }), port: 80 };
        assert_eq!(toml::from_str::<Host>(&toml::to_string(&host).unwrap()).unwrap(), host);
        assert_eq!(serde_json::from_str::<Host>(&serde_json::to_string(&host).unwrap()).unwrap(), host);
        let mut buffer = [0; 1024];
        assert_eq!(postcard::from_bytes::<Host>(postcard::to_slice(&host, &mut buffer).unwrap()).unwrap(), host);
    }
}

#[test]
fn a_complete_file_of_version_0_1_8_loads() {
    let text = include_str!("config_files/0.1.8.toml");
    let mut loaded = toml::Table::try_from(read(text)).unwrap();
    assert_eq!(loaded.remove("extra").unwrap()["memory"].as_integer(), Some(0));
    assert_eq!(loaded, text.parse().unwrap());
}

#[test]
fn a_bare_node_has_a_stream_lane_only_with_a_frame_size() {
    for (text, stream) in [("", None), ("transport.stream = 0", None), ("transport.stream = 5000", Some(5000))] {
        let me = Identity::new(NodeId::from_name("a"), 1);
        let node = Node::new(me, 1_u64, read(text), [1; 32], Instant::ZERO).unwrap();
        assert_eq!(node.config().transport.stream, stream, "{text}");
    }
}
