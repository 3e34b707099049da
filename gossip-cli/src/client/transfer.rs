//! Commands `import` and `export`.

use std::collections::BTreeMap;
use std::time::SystemTime;

use gossip_api::current::{self as api, ImportKeys, ImportOutcome, Imported, ListKeys, Typed, Value, ValueType};
use serde_json::json;

use super::http::Client;
use super::status::has_partial_view;
use crate::args::{ExportArgs, ImportArgs};
use crate::change::{Both, Change, Edit, Stored};
use crate::entries::{self, Parsed, Writer};
use crate::exit::Failure;
use crate::input::Input;
use crate::{catalogue, output, textfile};

/// Length in bytes above which an import is split into several requests.
const REQUEST: usize = 1 << 20;

pub(super) async fn import(client: &Client, args: &ImportArgs, json: bool) -> Result<(), Failure> {
    let parsed = read(args).map_err(|failure| failure.suffixed("; nothing was imported"))?;
    let mut requests = requests(parsed, args.own, args.expires.map(api::millis));
    if requests.len() > 1 {
        // All requests are checked before the first one writes anything.
        let mut before = 0;
        for request in &mut requests {
            request.check = Some(before);
            if let ImportOutcome::Checked { new } = *client.call(request).await? {
                before = new;
            }
            request.check = None;
        }
    }
    let mut total = Imported::default();
    for request in requests {
        let answer = client.call(&request).await.map_err(|failure| so_far(total.imported, failure))?;
        if let ImportOutcome::Imported(more) = answer.typed {
            total = sum(total, more);
        }
    }
    show(&total, json)
}

/// Reads the entries from the file, from standard input or from the built-in sample.
fn read(args: &ImportArgs) -> Result<Parsed, Failure> {
    let Some(file) = &args.file else {
        let entries = catalogue::sample()?.into_iter().map(|(key, text)| (key, Stored::Text(text))).collect();
        return Ok(Parsed { entries, deadlines: BTreeMap::new() });
    };
    let input = Input::file_or_stdin(file)?;
    let name = input.name.clone();
    let text = textfile::read_from(input, args.max_bytes, "an import (see --max-bytes)")?;
    if !args.force {
        entries::refuse_foreign_dump(&text, &name)?;
    }
    entries::parse(&text, args.key.as_deref(), &name)
}

/// Divides the entries among requests by the length of their JSON.
fn requests(Parsed { entries, mut deadlines }: Parsed, own: bool, expires_ms: Option<u64>) -> Vec<ImportKeys> {
    let empty = || filled!(ImportKeys { own, expires_ms });
    let (mut requests, mut last, mut len) = (Vec::new(), empty(), 0);
    let mut json = Vec::new();
    for entry in entries {
        json.clear();
        let deadline = deadlines.remove_entry(&entry.0);
        let more = serde_json::to_writer(&mut json, &(&entry, &deadline)).map_or(0, |()| json.len() + 1);
        if len > 0 && len + more > REQUEST {
            requests.push(std::mem::replace(&mut last, empty()));
            len = 0;
        }
        len += more;
        last.entries.push(entry);
        last.expires_at.extend(deadline);
    }
    requests.push(last);
    requests
}

/// Adds up the answers to two requests.
fn sum(first: Imported, second: Imported) -> Imported {
    Imported {
        imported: first.imported + second.imported,
        bytes: first.bytes + second.bytes,
        version: second.version.or(first.version),
        left_out: first.left_out.into_iter().chain(second.left_out).reduce(|a, b| a + b),
        why: second.why.or(first.why),
    }
}

/// Adds to the failure of a request how many entries earlier requests have written.
fn so_far(imported: usize, failure: Failure) -> Failure {
    if imported == 0 {
        return failure;
    }
    failure
        .prefixed(&format!("failed after importing {imported} entries: "))
        .hint("it is safe to run the same import again")
}

fn note_left_out(count: usize, why: &str) {
    let keys = if count == 1 { "key was" } else { "keys were" };
    output::note(&format!("{count} {keys} left out: {why}"));
}

fn show(total: &Imported, json: bool) -> Result<(), Failure> {
    let Imported { imported, bytes, version, left_out, why } = total;
    if json {
        return output::json(&api::Json::to_json(total));
    }
    if let (Some(left_out), Some(why)) = (left_out, why) {
        note_left_out(*left_out, &output::printable(why));
    }
    let last = version.as_ref().map(|version| format!(", last version {version}")).unwrap_or_default();
    output::line(&format!("imported {imported} entries, {bytes} bytes{last}"))
}

pub(super) async fn export(client: &Client, args: &ExportArgs) -> Result<(), Failure> {
    if !args.local && has_partial_view(client).await {
        return Err(Failure::incomplete(
            "nothing was exported: this agent has refused keys, so its copy is incomplete",
        )
        .hint("run the export on another member; --local exports the keys that this agent has"));
    }
    let mut out = Export::default();
    let keys = |prefix: &str| ListKeys { prefix: Some(prefix.into()), local: args.local, ..ListKeys::default() };
    // The agent lists own keys after the shared ones. In the file all keys are sorted together.
    let mut own = BTreeMap::new();
    let only_own = args.prefix.starts_with('@');
    if only_own || args.all && args.prefix.is_empty() {
        let mut entries = client.list(&keys(if only_own { &args.prefix } else { "@" })).await?;
        while let Some(entry) = entries.next().await? {
            own.insert(entry.key.clone(), Listed::now(entry));
        }
    }
    if !only_own {
        let mut entries = client.list(&keys(&args.prefix)).await?;
        while let Some(entry) = entries.next().await?.filter(|entry| !entry.key.starts_with('@')) {
            while let Some(first) = own.first_entry().filter(|first| *first.key() < entry.key) {
                out.write(&first.remove())?;
            }
            out.write(&Listed::now(entry))?;
        }
    }
    own.values().try_for_each(|entry| out.write(entry))?;
    out.end()?;
    if args.prefix.is_empty() && client.call(&api::GetCommittee).await.is_ok_and(|it| !it.members.is_empty()) {
        output::note("agreed keys are not exported; use `gossip snapshot save` to include them");
    }
    Ok(())
}

/// An entry of the agent's list, with its remaining TTL converted to a deadline.
struct Listed {
    entry: api::Entry,
    /// Unix time in milliseconds.
    expires_at: Option<u64>,
}

impl Listed {
    /// Takes an entry that has just been received.
    fn now(entry: api::Entry) -> Self {
        let unix_ms = || SystemTime::UNIX_EPOCH.elapsed().map_or(0, api::millis);
        Self { expires_at: entry.expires_ms.map(|remaining| unix_ms().saturating_add(remaining)), entry }
    }
}

/// Export file that is being written to standard output.
#[derive(Default)]
struct Export {
    writer: Writer,
    out: output::Buffered,
    sketches: usize,
    no_texts: usize,
    keys_of_runs: usize,
}

impl Export {
    fn write(&mut self, Listed { entry, expires_at }: &Listed) -> Result<(), Failure> {
        if entry.key_hex.is_some() {
            self.no_texts += 1;
        } else if entry.expires_ms == Some(api::THIS_RUN_MS) {
            self.keys_of_runs += 1;
        } else if let Some(value) = stored(&entry.content) {
            self.out.write(self.writer.entry(&entry.key, &value, *expires_at)?)?;
        } else {
            self.sketches += 1;
        }
        Ok(())
    }

    fn end(mut self) -> Result<(), Failure> {
        self.out.write(self.writer.end())?;
        self.out.flush()?;
        for (count, why) in [
            (self.sketches, "sketches, and maps that contain one, cannot be exported"),
            (self.no_texts, "their names are not valid UTF-8, which JSON requires"),
            (self.keys_of_runs, "they are ephemeral (written with --expires run)"),
        ] {
            if count > 0 {
                note_left_out(count, why);
            }
        }
        Ok(())
    }
}

/// Returns the value that an export writes for a key, or `None` for a sketch, whose recorded numbers are not available.
fn stored(typed: &Typed) -> Option<Stored> {
    match (typed.kind, &typed.value) {
        (ValueType::Register, Some(Value::Text(text))) if typed.also.is_empty() => Some(Stored::Text(text.clone())),
        _ => changes(typed).map(Stored::Typed),
    }
}

/// Returns the changes that recreate a value, and the values of other types under the same key or field.
fn changes(first: &Typed) -> Option<Vec<Change>> {
    let mut changes = Vec::new();
    for typed in std::iter::once(first).chain(&first.also) {
        match (typed.kind, &typed.value) {
            (ValueType::Sketch, _) => return None,
            (ValueType::Register, _) => changes.push(Change::Register(typed.bytes().into())),
            (ValueType::Map, Some(Value::Fields(fields))) => changes.extend(maps(fields)?),
            // A strict set whose elements were all removed still exists. A removal creates it again in that state.
            (ValueType::StrictSet, Some(Value::Elements(elements))) if elements.is_empty() => {
                let edit = Both { remove: vec![String::new().into()], add: Vec::new() };
                changes.push(Change::StrictSet(Edit::Both(edit)));
            }
            // All other values have the form of the change that creates them.
            (kind, value) => changes.push(serde_json::from_value(json!({ "type": kind, "value": value })).ok()?),
        }
    }
    Some(changes)
}

/// Returns the changes that recreate a map: one, unless a field holds values of several types.
fn maps(fields: &BTreeMap<String, Typed>) -> Option<Vec<Change>> {
    let mut maps = vec![BTreeMap::new()];
    for (name, field) in fields {
        for (at, change) in changes(field)?.into_iter().enumerate() {
            if maps.len() == at {
                maps.push(BTreeMap::new());
            }
            maps[at].insert(name.clone(), Some(change));
        }
    }
    Some(maps.into_iter().map(Change::Map).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_import_is_cut_into_requests_between_entries() {
        let entry = |key: &str| (key.to_string(), Stored::Text("x".repeat(REQUEST / 3)));
        let sizes = |parsed| -> Vec<_> {
            requests(parsed, false, None).iter().map(|it| (it.entries.len(), it.expires_at.len())).collect()
        };
        let parsed = Parsed { entries: ["a", "b", "c", "d"].map(entry).into(), deadlines: [("c".into(), 1)].into() };
        assert_eq!(sizes(parsed), [(2, 0), (2, 1)]);
        assert_eq!(sizes(Parsed::default()), [(0, 0)]);
    }

    #[test]
    fn a_field_of_several_types_is_exported_with_all_of_them() {
        let changes = |json: &serde_json::Value| changes(&api::Json::from_json(json).unwrap());
        let field = json!({ "type": "counter", "value": 5, "also": [{ "type": "flag", "value": true }] });
        let map = json!({ "type": "map", "value": { "f": field, "g": { "type": "register", "value_hex": "ff" } } });
        let expected = json!([
            { "type": "map", "value": { "f": { "type": "counter", "value": 5 }, "g": { "type": "register", "value_hex": "ff" } } },
            { "type": "map", "value": { "f": { "type": "flag", "value": true } } },
        ]);
        assert_eq!(json!(changes(&map).unwrap()), expected);
        assert_eq!(changes(&json!({ "type": "map", "value": { "f": { "type": "sketch", "value": {} } } })), None);
    }
}
