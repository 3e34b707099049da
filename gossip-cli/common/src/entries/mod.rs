//! JSON files of keys and values, which `export` writes and `import` reads.
//!
//! **A string in a file stands for its text, and any other value for its JSON.** So both `8080` and `"8080"` mean the
//! text 8080. An export writes text that is valid JSON as that JSON, and all other text as a string. A value that this
//! would not restore byte for byte, also after a pass through `jq .`, is wrapped in a marked object: see
//! [`MARK`](crate::change::MARK). So is a value with a deadline.

mod foreign;
mod json;
mod read;
mod stable;
mod write;

pub use foreign::refuse_foreign_dump;
pub use read::{Entry, Parsed, parse};
pub use write::Writer;

/// Maximum length of a file in bytes, unless the user allows more. The whole file is checked in memory.
pub const MAX_FILE: u64 = 256 << 20;

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;
    use crate::change::{Change, Stored};

    fn stored(text: &str) -> Stored {
        Stored::Text(text.into())
    }

    fn written(entries: &[Entry]) -> String {
        let mut writer = Writer::default();
        let mut out: String = entries.iter().map(|(key, value)| writer.entry(key, value, None).unwrap()).collect();
        out.push_str(writer.end());
        out
    }

    fn read(text: &str) -> Vec<Entry> {
        parse(text, None, "f.json").unwrap().entries
    }

    #[test]
    fn what_was_imported_comes_out_equal() {
        let text = r#"{"a": "plain", "b": "5x", "c": 5, "d": {"x": [1, 2.5, -9007199254740992]}, "e": null,
            "f": "", "g": "\"half", "h": " yes ", "i": "grün \u00e9 \n", "j": true, "k": 0.001}"#;
        let exported = written(&read(text));
        assert_eq!(serde_json::from_str::<Value>(&exported).unwrap(), serde_json::from_str::<Value>(text).unwrap());
        assert_eq!(written(&read(&exported)), exported);
    }

    #[test]
    fn every_text_comes_back_byte_for_byte() {
        let deep = "[".repeat(200) + &"]".repeat(200);
        for text in [
            "",
            " ",
            "plain",
            "5",
            " 5",
            "5\n",
            "-0",
            "1.10",
            "1234e56",
            "1e999",
            "9007199254740993",
            "0x1f",
            "007",
            "true",
            "null",
            "nan",
            "\"quoted\"",
            "\"5\"",
            "\"\"",
            "\"\\u0041\"",
            "\"a\" ",
            "{}",
            "{ }",
            "{\n  \"a\": 1\n}\n",
            "{\"a\":1,\"a\":2}",
            "[1, 2]",
            "[1,2",
            "{\"$gossip\":1}",
            "{\"$gossip\":1,\"b\":2}",
            "{\"\\u0024gossip\":5}",
            "\u{feff}x",
            "\0",
            "a\r\nb",
            "\u{202e}abc",
            "\\n",
            "\u{2028}",
            &deep,
        ] {
            let file = written(&[("k".into(), stored(text))]);
            assert_eq!(read(&file), [("k".into(), stored(text))], "{text:?} as {file}");
        }
    }

    #[test]
    fn json_that_comes_back_stands_as_such_and_other_text_as_a_string() {
        let file =
            written(&[("a".into(), stored("{\"x\":[1]}")), ("b".into(), stored("x")), ("c".into(), stored("81"))]);
        assert_eq!(file, "{\n  \"a\": {\"x\":[1]},\n  \"b\": \"x\",\n  \"c\": 81\n}\n");
        assert_eq!(written(&[]), "{}\n");
    }

    #[test]
    fn a_deadline_comes_back_with_a_value_of_any_form() {
        for value in [
            stored("plain"),
            stored("5"),
            Stored::Typed(vec![Change::Counter(5)]),
            Stored::Typed(vec![Change::Counter(5), Change::Flag(true)]),
        ] {
            let mut writer = Writer::default();
            let file = writer.entry("k", &value, Some(1_800_000_000_000)).unwrap() + writer.end();
            let parsed = parse(&file, None, "f.json").unwrap();
            assert_eq!(parsed.entries, [("k".into(), value)], "{file}");
            assert_eq!(parsed.deadlines, [("k".into(), 1_800_000_000_000)].into(), "{file}");
        }
    }

    #[test]
    fn bytes_and_values_of_other_types_come_back() {
        let text = r#"{"c": {"$gossip": {"type": "counter", "value": 5}},
            "b": {"$gossip": {"type": "register", "value_hex": "00ff"}},
            "l": {"$gossip": {"type": "register", "value": "{\"$gossip\":{}}"}}, "m": {"$gossip": 1, "more": 2},
            "s": {"$gossip": [{"type": "set", "value": ["a"]}, {"type": "flag", "value": true}]}}"#;
        let entries = read(text);
        assert_eq!(entries[0].1, Stored::Typed(vec![Change::Counter(5)]));
        assert_eq!(entries[1].1, Stored::Typed(vec![Change::Register(vec![0, 0xff].into())]));
        assert_eq!(entries[2].1, stored(r#"{"$gossip":{}}"#));
        let exported = written(&entries);
        assert_eq!(serde_json::from_str::<Value>(&exported).unwrap(), serde_json::from_str::<Value>(text).unwrap());
    }
}
