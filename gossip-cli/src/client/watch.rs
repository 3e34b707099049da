//! Commands `watch` and `list --watch`, which print changes of keys as they happen.

use gossip_api::current::{WatchKeys, WatchLine};

use super::http::Client;
use super::reply::Reply;
use super::stream::key_change;
use super::typed::listed;
use crate::args::{ListArgs, WatchArgs};
use crate::exit::Failure;
use crate::output::{self, printable};

pub(super) async fn watch(client: &Client, args: WatchArgs, json: bool) -> Result<(), Failure> {
    let request = WatchKeys { prefix: Some(args.prefix), own: args.own, from: args.from, list: false, local: false };
    follow(client, &request, args.count, json).await
}

pub(super) async fn list(client: &Client, args: ListArgs, json: bool) -> Result<(), Failure> {
    let request = WatchKeys { prefix: Some(args.prefix), own: args.own, from: None, list: true, local: args.local };
    follow(client, &request, None, json).await
}

/// Prints lines until `left` changes have been printed. Entries of the initial list are not counted.
async fn follow(client: &Client, request: &WatchKeys, mut left: Option<u64>, json: bool) -> Result<(), Failure> {
    let mut source = client.stream(request).await?;
    let mut out = output::Buffered::default();
    while left != Some(0) {
        source.flush_if_idle(&mut out).await?;
        let line = source.expect_json().await?;
        if line["event"] == "key" && line["revision"].is_string() {
            left = left.map(|left| left - 1);
        }
        if json {
            out.json(&line)?;
        } else if let Some(text) = words(&Reply::read(line)?.typed) {
            out.line(&text)?;
        }
    }
    out.flush()
}

/// Formats a line. A change begins with its revision, an entry of the initial list has none.
fn words(line: &WatchLine) -> Option<String> {
    match line {
        WatchLine::Key(change) => Some(match &change.revision {
            Some(revision) => format!("{}  {}", printable(revision), key_change(change)),
            None => listed(&change.key, None, change.content.as_ref()?),
        }),
        WatchLine::Lagged { missed, revision } => {
            Some(format!("{}  {missed} changes were missed", printable(revision)))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use gossip_api::current::Json as _;
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn a_change_begins_with_its_revision_and_a_listed_key_does_not() {
        let words = |line: &Value| words(&WatchLine::from_json(line).unwrap());
        let change = json!({ "event": "key", "key": "k", "type": "register", "value": "v", "deleted": false, "revision": "r-1" });
        assert_eq!(words(&change).unwrap(), "r-1  k = v");
        let deletion = json!({ "event": "key", "key": "key k", "deleted": true, "revision": "r-2" });
        assert_eq!(words(&deletion).unwrap(), "r-2  key k deleted");
        assert_eq!(
            words(&json!({ "event": "key", "key": "k", "type": "register", "value": "v", "deleted": false })).unwrap(),
            "k\tv"
        );
        assert_eq!(
            words(&json!({ "event": "lagged", "missed": 7, "revision": "r-9" })).unwrap(),
            "r-9  7 changes were missed"
        );
        assert_eq!(words(&json!({ "event": "start", "name": "a", "revision": "r-0" })), None);
    }
}
