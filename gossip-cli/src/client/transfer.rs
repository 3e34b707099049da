//! Commands `import` and `export`.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::http::{Client, Query};
use super::show::text;
use crate::args::{ExportArgs, ImportArgs};
use crate::change::{Both, Change, Edit, Stored};
use crate::entries::{self, Entry, Parsed, Writer};
use crate::exit::Failure;
use crate::input::Input;
use crate::{catalogue, output, textfile};

/// Length in bytes above which an import is split into several requests.
const REQUEST: usize = 1 << 20;

pub(super) async fn import(client: &Client, args: &ImportArgs, json: bool) -> Result<(), Failure> {
    let mut parsed = read(args).map_err(|failure| failure.suffixed("; nothing was imported"))?;
    let warning = unquote(&mut parsed, args);
    let requests = requests(&parsed.entries)?;
    drop(parsed);
    if requests.len() > 1 {
        // All requests are checked before the first one writes anything.
        let mut new = 0;
        for entries in &requests {
            let body = format!("{{\"entries\":[{entries}],\"own\":{},\"check\":{new}}}", args.own);
            new = client.post_text("/v1/keys", body).await?["new"].as_u64().unwrap_or_default();
        }
    }
    let mut total = Imported::default();
    for entries in requests {
        let body = format!("{{\"entries\":[{entries}],\"own\":{}}}", args.own);
        let answer = client.post_text("/v1/keys", body).await;
        total.add(&answer.map_err(|failure| total.so_far(failure))?);
    }
    warning.as_deref().into_iter().for_each(output::warn);
    total.show(json)
}

/// Reads the entries from the file, from standard input or from the built-in sample.
fn read(args: &ImportArgs) -> Result<Parsed, Failure> {
    let Some(file) = &args.file else {
        let entries = catalogue::sample()?.into_iter().map(|(key, text)| (key, Stored::Text(text))).collect();
        return Ok(Parsed { entries, quoted: Vec::new() });
    };
    let mut input = Input::file_or_stdin(file)?;
    let bytes = input.read(args.max_bytes, "an import without a higher --max-bytes")?;
    entries::parse(&textfile::decode(bytes, &input.name)?, args.key.as_deref(), &input.name)
}

/// Removes the quotes of strings that hold JSON, or returns the warning that they stay.
fn unquote(Parsed { entries, quoted }: &mut Parsed, args: &ImportArgs) -> Option<String> {
    if args.plain_strings {
        quoted.drain(..).for_each(|(at, text)| entries[at].1 = Stored::Text(text));
    }
    let (key, count) = (&entries[quoted.first()?.0].0, quoted.len());
    let more = if count > 1 { format!(", and so do {} more", count - 1) } else { String::new() };
    Some(format!(
        "the value of {key:?} keeps its quotes, because it is JSON without them{more}; --plain-strings removes them"
    ))
}

/// Converts the entries to JSON, separated by commas, and splits the text into one piece per request.
fn requests(entries: &[Entry]) -> Result<Vec<String>, Failure> {
    let mut requests = vec![String::new()];
    for entry in entries {
        let json = serde_json::to_string(entry);
        let json = json.map_err(|error| Failure::failed(format!("cannot write JSON: {error}")))?;
        match requests.last_mut() {
            Some(last) if last.is_empty() => *last = json,
            Some(last) if last.len() + json.len() < REQUEST => {
                last.push(',');
                last.push_str(&json);
            }
            _ => requests.push(json),
        }
    }
    Ok(requests)
}

/// Totals of all requests of an import so far.
#[derive(Default)]
struct Imported {
    entries: u64,
    bytes: u64,
    version: Value,
    left_out: u64,
    /// Reason why a key was left out, from the latest request that left out any.
    why: Value,
}

impl Imported {
    fn add(&mut self, answer: &Value) {
        let count = |name: &str| answer[name].as_u64().unwrap_or_default();
        self.entries += count("imported");
        self.bytes += count("bytes");
        self.left_out += count("left_out");
        for (last, name) in [(&mut self.version, "version"), (&mut self.why, "why")] {
            if !answer[name].is_null() {
                *last = answer[name].clone();
            }
        }
    }

    /// Adds to the failure of a request how many entries earlier requests have written.
    fn so_far(&self, failure: Failure) -> Failure {
        if self.entries == 0 {
            return failure;
        }
        let message = format!("imported {} entries, then: {}", self.entries, failure.message);
        Failure { message, ..failure }.hint("you can repeat the same import")
    }

    fn show(self, json: bool) -> Result<(), Failure> {
        let Self { entries, bytes, version, left_out, why } = self;
        if json {
            let mut answer = json!({ "imported": entries, "bytes": bytes, "version": version });
            if left_out > 0 {
                answer["left_out"] = left_out.into();
                answer["why"] = why;
            }
            return output::json(&answer);
        }
        if left_out > 0 {
            output::note(&format!("{left_out} keys were left out: {}", output::printable(&text(&why))));
        }
        let last = if version.is_null() { String::new() } else { format!(", last version {}", text(&version)) };
        output::line(&format!("imported {entries} entries, {bytes} bytes{last}"))
    }
}

pub(super) async fn export(client: &Client, args: &ExportArgs) -> Result<(), Failure> {
    let mut out = Export::default();
    // The agent lists own keys after the shared ones. In the file all keys are sorted together.
    let mut own = BTreeMap::new();
    let only_own = args.prefix.starts_with('@');
    if only_own || args.all && args.prefix.is_empty() {
        let mut entries =
            client.entries("/v1/keys", Query::new().add("prefix", if only_own { &args.prefix } else { "@" })).await?;
        while let Some(entry) = entries.next().await? {
            own.insert(text(&entry["key"]), entry);
        }
    }
    if !only_own {
        let mut entries = client.entries("/v1/keys", Query::new().add("prefix", &args.prefix)).await?;
        while let Some(entry) = entries.next().await? {
            let key = text(&entry["key"]);
            if key.starts_with('@') {
                break;
            }
            while let Some(first) = own.first_entry().filter(|first| *first.key() < key) {
                out.write(&first.remove())?;
            }
            out.write(&entry)?;
        }
    }
    own.values().try_for_each(|entry| out.write(entry))?;
    out.end()
}

/// Export file that is being written to standard output.
#[derive(Default)]
struct Export {
    writer: Writer,
    out: output::Buffered,
    sketches: u64,
    no_texts: u64,
}

impl Export {
    fn write(&mut self, entry: &Value) -> Result<(), Failure> {
        if !entry["key_hex"].is_null() {
            self.no_texts += 1;
        } else if let Some(value) = stored(entry) {
            self.out.write(&self.writer.entry(&text(&entry["key"]), &value)?)?;
        } else {
            self.sketches += 1;
        }
        Ok(())
    }

    fn end(mut self) -> Result<(), Failure> {
        self.out.write(self.writer.end())?;
        self.out.flush()?;
        for (count, why) in [
            (self.sketches, "a sketch cannot be exported"),
            (self.no_texts, "their names are not UTF-8 text, which JSON requires"),
        ] {
            if count > 0 {
                output::note(&format!("{count} keys were left out: {why}"));
            }
        }
        Ok(())
    }
}

/// Returns the value that an export writes for a key, or `None` for a sketch, whose recorded numbers are not available.
fn stored(entry: &Value) -> Option<Stored> {
    let also = entry["also"].as_array().is_some_and(|also| !also.is_empty());
    match entry["value"].as_str() {
        Some(text) if entry["type"] == "register" && !also => Some(Stored::Text(text.to_string())),
        _ => changes(entry).map(Stored::Typed),
    }
}

/// Returns the changes that recreate a value, and the values of other types under the same key or field.
fn changes(value: &Value) -> Option<Vec<Change>> {
    let values = std::iter::once(value).chain(value["also"].as_array().into_iter().flatten());
    let mut changes = Vec::new();
    for value in values {
        match value["type"].as_str()? {
            "sketch" => return None,
            "map" => changes.extend(maps(value)?),
            // A strict set whose elements were all removed still exists. A removal creates it again in that state.
            "strict-set" if value["value"].as_array().is_some_and(Vec::is_empty) => {
                changes
                    .push(Change::StrictSet(Edit::Both(Both { remove: vec![String::new().into()], add: Vec::new() })));
            }
            kind => {
                let name = if value["value"].is_null() { "value_hex" } else { "value" };
                changes.push(serde_json::from_value(json!({ "type": kind, name: value[name] })).ok()?);
            }
        }
    }
    Some(changes)
}

/// Returns the changes that recreate a map: one, unless a field holds values of several types.
fn maps(value: &Value) -> Option<Vec<Change>> {
    let mut maps = vec![BTreeMap::new()];
    for (name, field) in value["value"].as_object()? {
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
        let requests = requests(&["a", "b", "c", "d"].map(entry)).unwrap();
        let read = |text: &String| serde_json::from_str::<Vec<Entry>>(&format!("[{text}]")).unwrap().len();
        assert_eq!(requests.iter().map(read).collect::<Vec<_>>(), [2, 2]);
        assert_eq!(super::requests(&[]).unwrap(), [""]);
    }

    #[test]
    fn a_field_of_several_types_is_exported_with_all_of_them() {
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
