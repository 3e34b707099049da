//! Commands `set`, `get`, `delete`, `list`, `siblings`, `resolve`, `publish` and `cancel`.

use serde_json::{Value, json};

use super::http::{Client, Query};
use super::input::{Kind, argument_or_stdin, file_or_stdin, put_bytes};
use super::show::{text, value_bytes};
use super::typed;
use super::write::{version, wait_fields, write_body, written};
use crate::args::{CancelArgs, DeleteArgs, GetArgs, ListArgs, PublishArgs, ResolveArgs, SetArgs, SiblingsArgs};
use crate::change::Change;
use crate::exit::Failure;
use crate::output;

pub(super) async fn set(client: &Client, args: &SetArgs, json: bool) -> Result<(), Failure> {
    let value = argument_or_stdin(client, &args.value, Kind::Value).await?;
    let SetArgs { key, kind, field, if_absent, if_version, how, .. } = args;
    let mut body = write_body(key, how);
    for (name, value) in
        [("if_absent", if_absent.then_some(true.into())), ("if_version", if_version.clone().map(Value::from))]
    {
        if let Some(value) = value {
            body[name] = value;
        }
    }
    if kind.is_none() && field.is_empty() {
        put_bytes(&mut body, "value", value);
        return written(&client.put("/v1/key", &body).await?, json);
    }
    body["change"] = json!(Change::of_field(Some(typed::read(*kind, value)?), field));
    written(&client.post("/v1/key", &body).await?, json)
}

pub(super) async fn get(client: &Client, args: &GetArgs, json: bool) -> Result<(), Failure> {
    let query = Query::new().add("key", &args.key).flag("own", args.own);
    let answer = client.get("/v1/key", query).await?;
    if json {
        return output::json(&answer);
    }
    typed::note_others(&answer);
    output::bytes(&typed::shown(&answer, args.raw)?)
}

pub(super) async fn siblings(client: &Client, args: &SiblingsArgs, json: bool) -> Result<(), Failure> {
    let query = Query::new().add("key", &args.key).flag("own", args.own);
    let answer = client.get("/v1/key", query).await?;
    let alone = [&answer];
    let siblings: Vec<&Value> = match answer["siblings"].as_array() {
        Some(siblings) => siblings.iter().collect(),
        None if answer["type"] == "register" => alone.to_vec(),
        None => Vec::new(),
    };
    if json {
        let row = |sibling: &&Value| {
            let fields = ["value", "value_hex", "version"].map(|name| (name.to_string(), sibling[name].clone()));
            Value::Object(fields.into_iter().filter(|(_, value)| !value.is_null()).collect())
        };
        return output::json(&json!({ "key": args.key, "siblings": siblings.iter().map(row).collect::<Vec<_>>() }));
    }
    if siblings.is_empty() {
        output::note(&format!(
            "no siblings: a {} merges changes that members make at the same time",
            text(&answer["type"])
        ));
    }
    siblings.iter().try_for_each(|sibling| {
        output::line(&format!("{}\t{}", text(&sibling["version"]), output::printable_bytes(&value_bytes(sibling))))
    })
}

pub(super) async fn resolve(client: &Client, args: &ResolveArgs, json: bool) -> Result<(), Failure> {
    let mut body = write_body(&args.key, &args.how);
    match (&args.value, &args.pick) {
        (Some(value), _) => {
            // This fails if the key does not exist: a misspelt key has nothing to resolve.
            client.get("/v1/key", Query::new().add("key", &args.key).flag("own", args.how.own)).await?;
            put_bytes(&mut body, "value", argument_or_stdin(client, value, Kind::Value).await?);
        }
        (None, pick) => body["pick"] = json!(pick),
    }
    written(&client.put("/v1/key", &body).await?, json)
}

pub(super) async fn delete(client: &Client, args: &DeleteArgs, json: bool) -> Result<(), Failure> {
    let DeleteArgs { key, field, if_version, own, wait, .. } = args;
    if field.is_empty() {
        let query = Query::new().add("key", key).flag("own", *own);
        let query = if_version.iter().fold(query, |query, version| query.add("if_version", version));
        let query = wait_fields(wait).fold(query, |query, (name, value)| query.add(name, &text(&value)));
        return written(&client.delete("/v1/key", query).await?, json);
    }
    let mut body = json!({ "key": key, "own": own, "change": Change::of_field(None, field) });
    for (name, value) in wait_fields(wait).chain(if_version.clone().map(|version| ("if_version", version.into()))) {
        body[name] = value;
    }
    written(&client.post("/v1/key", &body).await?, json)
}

pub(super) async fn list(client: &Client, args: &ListArgs, json: bool) -> Result<(), Failure> {
    let query = Query::new().add("prefix", &args.prefix).flag("own", args.own);
    let mut entries = client.entries("/v1/keys", query).await?;
    let mut out = output::Buffered::default();
    let mut before = "{\"entries\":[";
    while let Some(entry) = entries.next().await? {
        if json {
            out.write(&format!("{before}{entry}"))?;
            before = ",";
        } else {
            out.write(&format!("{}\n", listed(&entry)))?;
        }
    }
    if json {
        out.write(if before == "," { "]}\n" } else { "{\"entries\":[]}\n" })?;
    }
    out.flush()
}

/// Formats an entry for a list.
pub(super) fn listed(entry: &Value) -> String {
    let (key, value) = (typed::key(entry), typed::in_one_line(entry));
    match entry["type"].as_str() {
        None | Some("register") => format!("{key}\t{value}"),
        Some(kind) => format!("{key}\t{value}\t{kind}"),
    }
}

pub(super) async fn publish(client: &Client, args: &PublishArgs, json: bool) -> Result<(), Failure> {
    let payload = match &args.text {
        Some(text) => text.clone().into_bytes(),
        None => file_or_stdin(client, &args.file, Kind::Message).await.map_err(|failure| match failure.hint {
            Some(_) => failure,
            None => failure.hint("to publish a text instead of a file, use --text TEXT"),
        })?,
    };
    let mut body = json!({ "topic": args.topic, "class": args.class, "ordered": args.ordered });
    put_bytes(&mut body, "payload", payload);
    let millis = |time: std::time::Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    for (name, value) in [
        ("expires_ms", args.expires.map(|time| millis(time).into())),
        ("key", args.key.as_deref().map(Value::from)),
        ("wait_coverage", args.wait_coverage.map(Value::from)),
        ("timeout_ms", args.timeout.map(|time| millis(time).into())),
    ] {
        if let Some(value) = value {
            body[name] = value;
        }
    }
    let answer = client.post("/v1/publish", &body).await?;
    version(&answer, json)?;
    covered(&answer["coverage"], json)
}

pub(super) async fn cancel(client: &Client, args: &CancelArgs, json: bool) -> Result<(), Failure> {
    let answer = client.post("/v1/cancel", &json!({ "version": args.message })).await?;
    if json { output::json(&answer) } else { output::line(&text(&answer["taken_back_by"])) }
}

/// Prints how many members have a message, if the command waited for that. Fails below the requested share.
fn covered(coverage: &Value, json: bool) -> Result<(), Failure> {
    if coverage.is_null() {
        return Ok(());
    }
    let percent = |field: &str| format!("{:.1} %", 100.0 * coverage[field].as_f64().unwrap_or_default());
    let count = |field: &str| text(&coverage[field]);
    let found = format!(
        "{} of {} members asked have it; estimate for all {} other members: {}, at least {} with 95 % confidence",
        count("have"),
        count("asked"),
        count("members"),
        percent("estimate"),
        percent("at_least")
    );
    if coverage["reached"] == true {
        return if json { Ok(()) } else { output::line(&found) };
    }
    Err(Failure::unacknowledged(format!("published, but the requested coverage was not confirmed before the timeout: {found}"))
        .hint("it goes on spreading; `gossip members` shows who is alive; with more than 1024 members, no share above 0.996 can be confirmed"))
}
