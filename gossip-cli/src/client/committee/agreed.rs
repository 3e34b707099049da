//! Commands `set`, `get`, `delete` and `list` with `--agreed`.

use std::time::Duration;

use serde_json::{Value, json};

use super::millis::millis;
use crate::args::{DeleteArgs, GetArgs, ListArgs, SetArgs};
use crate::client::http::{Client, Query};
use crate::client::input::{Kind, argument_or_stdin, put_bytes};
use crate::client::show::{text, value_bytes};
use crate::exit::Failure;
use crate::output;

const KEY: &str = "/v1/committee/key";

pub(in crate::client) async fn set(client: &Client, args: &SetArgs, json: bool) -> Result<(), Failure> {
    let if_version = if args.if_absent { Some(0) } else { version(args.if_version.as_deref())? };
    let mut body =
        json!({ "key": args.key, "if_version": if_version, "timeout_ms": args.how.wait.timeout.map(millis) });
    put_bytes(&mut body, "value", argument_or_stdin(client, &args.value, Kind::AgreedValue).await?);
    let answer = client.put(KEY, &body).await?;
    if json { output::json(&answer) } else { output::line(&text(&answer["version"])) }
}

pub(in crate::client) async fn get(client: &Client, args: &GetArgs, json: bool) -> Result<(), Failure> {
    let query = with_time(Query::new().add("key", &args.key).flag("local", args.local), args.timeout);
    let answer = client.get(KEY, query).await?;
    if json {
        return output::json(&answer);
    }
    let mut value = value_bytes(&answer);
    if !args.raw {
        value.push(b'\n');
    }
    output::bytes(&value)
}

pub(in crate::client) async fn delete(client: &Client, args: &DeleteArgs, json: bool) -> Result<(), Failure> {
    let query = with_time(Query::new().add("key", &args.key), args.wait.timeout);
    let version = version(args.if_version.as_deref())?;
    let query = version.iter().fold(query, |query, version| query.add("if_version", &version.to_string()));
    let answer = client.delete(KEY, query).await?;
    if json { output::json(&answer) } else { Ok(()) }
}

pub(in crate::client) async fn list(client: &Client, args: &ListArgs, json: bool) -> Result<(), Failure> {
    let answer = client.get("/v1/committee/keys", Query::new().add("prefix", &args.prefix)).await?;
    if json {
        return output::json(&answer);
    }
    let entries = answer["entries"].as_array().map_or(&[][..], Vec::as_slice);
    let line = |entry: &Value| {
        let key = output::printable(&text(&entry["key"]));
        output::line(&format!("{key}\t{}", output::printable_bytes(&value_bytes(entry))))
    };
    entries.iter().try_for_each(line)
}

/// Agreed keys have whole numbers as versions, unlike others.
fn version(text: Option<&str>) -> Result<Option<u64>, Failure> {
    let read = |text: &str| {
        text.parse().map_err(|_| {
            Failure::input(format!("`{text}` is not the version of an agreed key"))
                .hint("it is a whole number: `gossip get --agreed KEY --json` shows it")
        })
    };
    text.map(read).transpose()
}

fn with_time(query: Query, timeout: Option<Duration>) -> Query {
    timeout.map(millis).iter().fold(query, |query, millis| query.add("timeout_ms", &millis.to_string()))
}
