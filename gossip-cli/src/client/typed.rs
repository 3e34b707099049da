//! Commands `incr`, `add` and `remove`, and functions that parse and format values of all types.

use gossip_api::current::{Entry, Typed, Value, ValueType};
use serde_json::json;

use super::http::Client;
use super::reply::text;
use super::write::{change_key, print_acks, send_write, set_key};
use crate::args::{ElementsArgs, IncrArgs, SetType};
use crate::change::{Both, Bytes, Change, Edit};
use crate::exit::Failure;
use crate::{digits, output};

pub(super) async fn incr(
    client: &Client,
    IncrArgs { key, by, field, how }: IncrArgs,
    json: bool,
) -> Result<(), Failure> {
    let change = change_key(set_key(&key, &how), Some(Change::Counter(by.into())), &field, json);
    let (answer, verdict) = client.call_with_wait(&change).await?;
    let counter = field.iter().fold(answer.content.as_ref(), |map, name| match &map?.value {
        Some(Value::Fields(fields)) => fields.get(name),
        _ => None,
    });
    let value = text(&counter.map(plain).unwrap_or_default());
    answer.show(json, |written| output::line(&value).and_then(|()| print_acks(written.acks.as_ref())))?;
    verdict
}

pub(super) async fn add(client: &Client, args: &ElementsArgs, json: bool) -> Result<(), Failure> {
    edit(client, args, Edit::Add(elements(args)), json).await
}

pub(super) async fn remove(client: &Client, args: &ElementsArgs, json: bool) -> Result<(), Failure> {
    edit(client, args, Edit::Both(Both { remove: elements(args), add: Vec::new() }), json).await
}

fn elements(args: &ElementsArgs) -> Vec<Bytes> {
    args.elements.iter().cloned().map(Bytes::from).collect()
}

async fn edit(client: &Client, args: &ElementsArgs, edit: Edit, json: bool) -> Result<(), Failure> {
    let of_set = if args.kind == "set" { Change::Set(edit) } else { Change::StrictSet(edit) };
    let change = change_key(set_key(&args.key, &args.how), Some(of_set), &args.field, json);
    send_write(client, &change, json).await
}

/// Converts the argument of `set` to a change: to text or bytes, or to a value of the given type.
pub(super) fn read(kind: Option<SetType>, value: Vec<u8>) -> Result<Change, Failure> {
    let Some(kind) = kind else { return Ok(Change::Register(value.into())) };
    let wrong = |what: &str| Failure::input(format!("`{}` is not a {what}", output::printable_bytes(&value)));
    let text = str::from_utf8(&value).unwrap_or_default().trim();
    let whole = || text.parse().map_err(|_| wrong("whole number that fits in 64 bits"));
    let flag = || text.parse().map_err(|_| wrong("flag").hint("a flag must be `true` or `false`"));
    Ok(match kind {
        SetType::Flag => Change::Flag(flag()?),
        SetType::StrictFlag => Change::StrictFlag(flag()?),
        SetType::Max => Change::Max(whole()?),
        SetType::Min => Change::Min(whole()?),
        SetType::Sketch => {
            Change::Sketch(text.parse().map_err(|_| wrong("non-negative whole number that fits in 64 bits"))?)
        }
    })
}

/// Formats a value for `get`: text as it is, a set with one element per line, a map as JSON. With `raw` nothing is
/// escaped, and no newline follows.
pub(super) fn shown(typed: &Typed, raw: bool) -> Vec<u8> {
    let mut shown = match &typed.value {
        _ if typed.kind == ValueType::Register => typed.bytes(),
        Some(Value::Elements(elements)) if elements.is_empty() => return Vec::new(),
        Some(Value::Elements(elements)) => {
            let line =
                |it: &Bytes| if raw { it.as_ref().to_vec() } else { output::printable_bytes(it.as_ref()).into() };
            elements.iter().map(line).collect::<Vec<_>>().join(&b'\n')
        }
        Some(Value::Text(digits)) => digits.clone().into(),
        _ => format!("{:#}", plain(typed)).into(),
    };
    if !raw {
        shown.push(b'\n');
    }
    shown
}

/// Formats an entry for a list.
pub(super) fn listed(key: &str, key_hex: Option<&str>, typed: &Typed) -> String {
    let key = match key_hex.and_then(digits::read) {
        // The digits encode the key without its owner.
        Some(bytes) => {
            let owner = key.split_inclusive('/').next().filter(|owner| owner.starts_with('@')).unwrap_or_default();
            output::printable(owner) + &output::printable_bytes(&bytes)
        }
        None => output::printable(key),
    };
    match (typed.kind, in_one_line(typed)) {
        (ValueType::Register, value) => format!("{key}\t{value}"),
        (kind, value) => format!("{key}\t{value}\t{kind}"),
    }
}

/// Formats a value on one line, for lists and changes. Different values look different.
pub(super) fn in_one_line(typed: &Typed) -> String {
    match typed.value {
        None | Some(Value::Text(_)) => output::printable_bytes(&typed.bytes()),
        _ => output::printable_json(&plain(typed).to_string()),
    }
}

/// Prints notes on standard error about siblings, and about values of other types under the same key.
pub(super) fn note_others(entry: &Entry) {
    for other in &entry.content.also {
        output::note(&format!("the key also holds a {}: {}", other.kind, in_one_line(other)));
    }
    let siblings = entry.siblings.len();
    if siblings > 1 {
        output::note(&format!("this is one of {siblings} values written at the same time; see `gossip siblings`"));
    }
}

/// Returns a value as JSON, without the types of its fields. Bytes stay an object with hexadecimal digits.
fn plain(typed: &Typed) -> serde_json::Value {
    match &typed.value {
        Some(Value::Fields(fields)) => fields.iter().map(|(name, field)| (name.clone(), plain(field))).collect(),
        Some(value) => json!(value),
        None => json!({ "value_hex": typed.value_hex }),
    }
}

#[cfg(test)]
mod tests {
    use gossip_api::current::Json as _;

    use super::*;

    fn typed(json: &serde_json::Value) -> Typed {
        Typed::from_json(json).unwrap()
    }

    fn printed(entry: &serde_json::Value) -> String {
        String::from_utf8(shown(&typed(entry), false)).unwrap()
    }

    #[test]
    fn each_type_is_printed_in_its_way() {
        assert_eq!(printed(&json!({ "type": "register", "value": "a\tb" })), "a\tb\n");
        assert_eq!(printed(&json!({ "type": "counter", "value": -7 })), "-7\n");
        assert_eq!(printed(&json!({ "type": "counter", "value": "36893488147419103230" })), "36893488147419103230\n");
        assert_eq!(printed(&json!({ "type": "set", "value": ["a", "b\n", { "value_hex": "41" }] })), "a\nb\\n\nA\n");
        assert_eq!(printed(&json!({ "type": "strict-set", "value": [] })), "");
        assert_eq!(printed(&json!({ "type": "flag", "value": true })), "true\n");
    }

    #[test]
    fn a_raw_value_is_byte_for_byte_what_was_written() {
        assert_eq!(shown(&typed(&json!({ "type": "register", "value_hex": "ff00" })), true), [0xff, 0]);
        assert_eq!(
            shown(&typed(&json!({ "type": "set", "value": ["a\\", { "value_hex": "ff" }] })), true),
            b"a\\\n\xff"
        );
    }

    #[test]
    fn different_values_look_different_in_a_list() {
        let entries = [
            json!({ "type": "register", "value": "\n" }),
            json!({ "type": "register", "value": "\\n" }),
            json!({ "type": "register", "value": "\\xff" }),
            json!({ "type": "register", "value_hex": "ff" }),
            json!({ "type": "register", "value": "\u{fffd}" }),
            json!({ "type": "set", "value": ["\u{202e}"] }),
            json!({ "type": "set", "value": ["\\u202e"] }),
            json!({ "type": "set", "value": ["\\xff"] }),
            json!({ "type": "set", "value": [{ "value_hex": "ff" }] }),
            json!({ "type": "map", "value": { "f": { "type": "register", "value_hex": "ff" } } }),
            json!({ "type": "map", "value": { "f": { "type": "register", "value": "\\xff" } } }),
        ];
        let shown: std::collections::BTreeSet<String> = entries.iter().map(|it| in_one_line(&typed(it))).collect();
        assert!(
            shown.len() == entries.len() && shown.iter().all(|text| text.is_ascii() || text == "\u{fffd}"),
            "{shown:?}"
        );
    }

    #[test]
    fn a_map_is_shown_without_types() {
        let map = json!({ "type": "map", "value": {
            "n": { "type": "counter", "value": 2 },
            "in": { "type": "map", "value": { "x": { "type": "register", "value": "y" } } },
        } });
        assert_eq!(in_one_line(&typed(&map)), r#"{"in":{"x":"y"},"n":2}"#);
        assert_eq!(
            serde_json::from_str::<serde_json::Value>(&printed(&map)).unwrap(),
            json!({ "in": { "x": "y" }, "n": 2 })
        );
    }

    #[test]
    fn what_does_not_fit_a_type_is_refused() {
        for (kind, value) in [(SetType::Flag, "on"), (SetType::Max, "1.5"), (SetType::Sketch, "-1"), (SetType::Min, "")]
        {
            assert!(read(Some(kind), value.into()).is_err(), "{value}");
        }
        assert_eq!(read(Some(SetType::Max), " -5\n".into()).unwrap(), Change::Max(-5));
    }
}
