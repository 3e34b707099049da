//! Recognises dumps of Consul and etcd. They are valid import files, but an import would store their metadata and
//! base64 text instead of their values.

use std::collections::BTreeMap;

use serde_json::value::RawValue;

type Object<'a> = BTreeMap<String, &'a RawValue>;

/// The fields of an entry from `consul kv export`.
const CONSUL_ENTRY: &[&str] = &["key", "flags", "value"];
/// The fields of an entry from Consul's HTTP API.
const CONSUL_API_ENTRY: &[&str] = &["Key", "Flags", "Value", "ModifyIndex"];
/// The fields of an element of etcd's `kvs`.
const ETCD_ENTRY: &[&str] = &["key", "create_revision", "mod_revision"];
/// The fields of the `header` of etcd's responses.
const ETCD_HEADER: &[&str] = &["cluster_id", "member_id", "revision"];

/// Returns a warning if the text looks like a dump of Consul or etcd, judging by its first object.
pub fn foreign_dump_warning(text: &str) -> Option<String> {
    let text = text.trim_start();
    let first = first_object(text.strip_prefix('[').unwrap_or(text))?;
    let header = first.get("header").and_then(|header| first_object(header.get()));

    let system = if has_fields(&first, CONSUL_ENTRY) || has_fields(&first, CONSUL_API_ENTRY) {
        "Consul"
    } else if has_fields(&first, ETCD_ENTRY) || header.is_some_and(|header| has_fields(&header, ETCD_HEADER)) {
        "etcd"
    } else {
        return None;
    };
    Some(format!(
        "this looks like a dump from {system}, and importing it stores metadata and base64 text instead of your \
         values; convert it first, as \"From {system}\" in docs/switching.md shows"
    ))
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
            assert!(foreign_dump_warning(text).is_some_and(|warning| warning.contains(section)), "{text}");
        }
    }

    #[test]
    fn files_with_similar_names_get_no_warning() {
        for text in [
            r#"[{"key": "a", "value": "YQ=="}]"#,
            r#"{"header": {"title": "a"}, "kvs": [], "count": 0}"#,
            r#"{"header": "a"}"#,
            "[]",
            "[1]",
            "",
        ] {
            assert_eq!(foreign_dump_warning(text), None, "{text}");
        }
    }
}
