//! Recognises dumps of Consul and etcd. They are valid import files, but an import would store their metadata and
//! base64 text instead of their values.

use std::collections::BTreeMap;

use serde_json::value::RawValue;

use crate::exit::Failure;

type Object<'a> = BTreeMap<String, &'a RawValue>;

/// The fields of an entry from `consul kv export`.
const CONSUL_ENTRY: &[&str] = &["key", "flags", "value"];
/// The fields of an entry from Consul's HTTP API.
const CONSUL_API_ENTRY: &[&str] = &["Key", "Flags", "Value", "ModifyIndex"];
/// The fields of an element of etcd's `kvs`.
const ETCD_ENTRY: &[&str] = &["key", "create_revision", "mod_revision"];
/// The fields of the `header` of etcd's responses.
const ETCD_HEADER: &[&str] = &["cluster_id", "member_id", "revision"];

/// Fails if the text looks like a dump of Consul or etcd. The error message begins with `file`.
pub fn refuse_foreign_dump(text: &str, file: &str) -> Result<(), Failure> {
    let Some(system) = source_of_dump(text) else { return Ok(()) };
    let message = format!(
        "{file}: this looks like a dump from {system}, so an import would store metadata and base64 text instead of \
         your values"
    );
    Err(Failure::input(message).hint(format!(
        "convert it first, as \"From {system}\" in docs/comparison.md shows; --force imports the file as it is"
    )))
}

/// Returns the name of the system that wrote the text, judging by its first object.
fn source_of_dump(text: &str) -> Option<&'static str> {
    let text = text.trim_start();
    let first = first_object(text.strip_prefix('[').unwrap_or(text))?;
    let header = first.get("header").and_then(|header| first_object(header.get()));

    if has_fields(&first, CONSUL_ENTRY) || has_fields(&first, CONSUL_API_ENTRY) {
        Some("Consul")
    } else if has_fields(&first, ETCD_ENTRY) || header.is_some_and(|header| has_fields(&header, ETCD_HEADER)) {
        Some("etcd")
    } else {
        None
    }
}

fn first_object(text: &str) -> Option<Object<'_>> {
    serde_json::Deserializer::from_str(text).into_iter().next()?.ok()
}

fn has_fields(object: &Object<'_>, fields: &[&str]) -> bool {
    fields.iter().all(|field| object.contains_key(*field))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dumps_are_recognised_as_objects_arrays_and_json_lines() {
        for (text, section) in [
            (" [\n\t{\"key\": \"a\", \"flags\": 0, \"value\": \"\"}\n]", "From Consul"),
            ("{\"key\":\"a\",\"flags\":0,\"value\":\"\"}\n{\"key\":\"b\",\"flags\":0,\"value\":\"\"}", "From Consul"),
            (r#"[{"LockIndex":0,"Key":"a","Flags":0,"Value":null,"CreateIndex":1,"ModifyIndex":1}]"#, "From Consul"),
            (r#"{"count":0,"header":{"cluster_id":"1","member_id":"2","revision":"3"}}"#, "From etcd"),
            (r#"[{"key":"YQ==","create_revision":2,"mod_revision":2,"version":1}]"#, "From etcd"),
        ] {
            assert!(
                refuse_foreign_dump(text, "f").unwrap_err().hint.is_some_and(|hint| hint.contains(section)),
                "{text}"
            );
        }
    }

    #[test]
    fn files_with_similar_names_are_accepted() {
        for text in [
            r#"[{"key": "a", "value": "YQ=="}]"#,
            r#"{"header": {"title": "a"}, "kvs": [], "count": 0}"#,
            r#"{"header": "a"}"#,
            "[]",
            "[1]",
            "",
        ] {
            assert_eq!(refuse_foreign_dump(text, "f"), Ok(()), "{text}");
        }
    }
}
