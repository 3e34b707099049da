//! Commands `set`, `get`, `delete`, `list`, `siblings` and `resolve`.

use gossip_api::current::{DeleteKey, Entry, GetKey, ListKeys, SetKey, Sibling, ValueType, millis};
use serde_json::json;

use super::http::Client;
use super::input::{Kind, argument_or_stdin, text_or_hex};
use super::reply::Reply;
use super::typed;
use super::write::{change_key, send_write, set_key};
use crate::args::{DeleteArgs, GetArgs, ListArgs, ResolveArgs, SetArgs, SiblingsArgs};
use crate::exit::Failure;
use crate::{digits, output};

pub(super) async fn set(client: &Client, args: SetArgs, json: bool) -> Result<(), Failure> {
    let value = argument_or_stdin(client, &args.value, Kind::Value).await?;
    let mut write = SetKey { if_absent: args.if_absent, if_version: args.if_version, ..set_key(&args.key, &args.how) };
    if args.kind.is_none() && args.field.is_empty() {
        (write.value, write.value_hex) = text_or_hex(value);
        return send_write(client, &write, json).await;
    }
    let change = change_key(write, Some(typed::read(args.kind, value)?), &args.field, json);
    send_write(client, &change, json).await
}

pub(super) async fn get(client: &Client, args: GetArgs, json: bool) -> Result<(), Failure> {
    client.call(&GetKey { key: args.key, own: args.own, local: args.local }).await?.show(json, |entry| {
        typed::note_others(entry);
        output::bytes(&typed::shown(&entry.content, args.raw))
    })
}

pub(super) async fn siblings(client: &Client, args: SiblingsArgs, json: bool) -> Result<(), Failure> {
    let Entry { key, mut content, version, mut siblings, .. } =
        client.call(&GetKey { key: args.key, own: args.own, local: false }).await?.typed;
    let kind = content.kind;
    let mut also = std::mem::take(&mut content.also);
    if kind == ValueType::Register {
        if siblings.is_empty() {
            let (value, value_hex) = digits::split(&content.bytes());
            siblings.push(Sibling { value, value_hex, version });
        }
    } else if !also.is_empty() {
        also.insert(0, content);
    }

    if json {
        return output::json(&json!({ "key": key, "siblings": siblings, "also": also }));
    }
    if siblings.is_empty() && also.is_empty() {
        output::note(&format!("no siblings: a {kind} merges concurrent changes automatically"));
    }
    for Sibling { value, value_hex, version } in &siblings {
        let value = digits::join(value.as_deref(), value_hex.as_deref());
        output::line(&format!("{version}\t{}", output::printable_bytes(&value)))?;
    }
    also.iter().try_for_each(|other| output::line(&format!("{}\t{}", other.kind, typed::in_one_line(other))))
}

pub(super) async fn resolve(client: &Client, args: ResolveArgs, json: bool) -> Result<(), Failure> {
    let mut write = set_key(&args.key, &args.how);
    if let Some(value) = &args.value {
        // This fails if the key does not exist: a misspelt key has nothing to resolve.
        client.call(&GetKey { key: args.key, own: args.how.own, local: false }).await?;
        (write.value, write.value_hex) = text_or_hex(argument_or_stdin(client, value, Kind::Value).await?);
    } else {
        write.pick = args.pick;
    }
    send_write(client, &write, json).await
}

pub(super) async fn delete(client: &Client, args: DeleteArgs, json: bool) -> Result<(), Failure> {
    let DeleteArgs { key, field, if_version, own, expires, wait: wait_args, .. } = args;
    let wait = wait_args.wait.clone();
    let timeout_ms = wait_args.timeout.map(millis);
    if field.is_empty() {
        let delete = DeleteKey { key, own, if_version, wait, timeout_ms };
        return send_write(client, &delete, json).await;
    }
    let write = SetKey { key, own, expires_ms: expires.map(millis), if_version, wait, timeout_ms, ..SetKey::default() };
    send_write(client, &change_key(write, None, &field, json), json).await
}

pub(super) async fn list(client: &Client, args: ListArgs, json: bool) -> Result<(), Failure> {
    let ListArgs { prefix, own, local, after, limit, .. } = args;
    let mut entries =
        client.list(&ListKeys { prefix: Some(prefix), own, local, after, limit, max_bytes: None }).await?;
    let mut out = output::Buffered::default();
    let mut before = "{\"entries\":[";
    while let Some(entry) = entries.next_json().await? {
        if json {
            out.write(format!("{before}{entry}"))?;
            before = ",";
        } else {
            let Entry { key, key_hex, content, .. } = Reply::read(entry)?.typed;
            out.line(&typed::listed(&key, key_hex.as_deref(), &content))?;
        }
    }
    if json {
        let next = entries.next_page.map(|next| format!(",\"next\":{}", json!(next))).unwrap_or_default();
        out.line(&format!("{}]{next}}}", if before == "," { "" } else { before }))?;
        return out.flush();
    }
    out.flush()?;
    if let Some(next) = entries.next_page {
        output::note(&how_to_continue(&next));
    }
    Ok(())
}

/// Names the position only if every shell passes it on unchanged. A changed one would skip or repeat keys.
fn how_to_continue(next: &str) -> String {
    if next.chars().all(|c| c.is_alphanumeric() || "/._-:@".contains(c)) {
        format!("more keys follow; continue with --after={next}")
    } else {
        "more keys follow; with --json, the field `next` has the value for --after".into()
    }
}
