//! Streams changes of keys, one JSON object on each line.

use std::net::SocketAddr;
use std::sync::Arc;

use gossip_api::current::{KeyChange, WatchKeys, WatchLine};
use gossip_core::kv::Scope;
use gossip_handle::Handle;
use gossip_mesh::internal::ChangeLog;
use hyper::body::Bytes;

use super::selection::{PAGE_BYTES, Pages, Selection};
use super::shared_lines::Lines;
use crate::agent::api::error::ApiError;
use crate::agent::api::gate;
use crate::agent::api::http::stream::{self, Source, Stream, line, text};
use crate::agent::api::state::State;
use crate::agent::content::{self, last_version};
use crate::agent::keyname::Shown;
use crate::agent::line::key_change;

/// Streams the list of keys if that is asked for, and then their changes: from now on, or after a revision.
pub(crate) async fn watch(
    state: &State,
    WatchKeys { prefix, own, from, list, local }: WatchKeys,
) -> Result<Stream<WatchLine>, ApiError> {
    let selection = Selection::new(state, prefix, own)?;
    let run = state.run();
    let from = from.map(|revision| number_of(&run, &revision)).transpose()?;
    if list && from.is_some() {
        return Err(ApiError::input("`list` and `from` cannot be used together"));
    }
    if list && !local {
        gate::await_keys(state).await?;
    }

    let changes = Arc::clone(&state.changes);
    let now = state.handle.inspect(|node, _| changes.revision(node));
    let after = from.unwrap_or(now);
    check_kept(after, now, &changes)?;
    let first = WatchLine::Start { name: state.name.clone(), revision: format!("{run}-{after}") };
    let handle = state.handle.clone();
    let mut pages = Pages::new(selection, None);
    let (scope, _) = pages.selection.in_store();
    if scope.is_none() {
        pages.shown = handle.inspect(|node, _| Shown::with_members(&node.members()));
    }
    let list = list.then(List::default);
    Ok(stream::start(
        &first,
        Watcher { handle, changes, pages, run, after, list, shared: state.watch_lines.subscribe() },
    ))
}

/// Parses a revision of this run, and returns its number.
fn number_of(run: &str, text: &str) -> Result<u64, ApiError> {
    let (of, number) = text.rsplit_once('-').unwrap_or(("", text));
    match number.parse() {
        Ok(number) if of == run => Ok(number),
        Ok(_) if of.contains('-') => Err(ApiError::failed(format!(
            "the revision {text} is from another agent or another run"
        ))
        .hint(format!("revisions of the current run begin with {run}-; start again with `gossip list --watch`"))),
        _ => Err(ApiError::input(format!("there is no revision `{text}`"))
            .hint("use the revision that `gossip watch` prints before each change, not the version of a write")),
    }
}

fn check_kept(after: u64, now: u64, changes: &ChangeLog<SocketAddr>) -> Result<(), ApiError> {
    if after > now {
        return Err(ApiError::input(format!("the revision {after} is still to come: the latest revision is {now}")));
    }
    let floor = changes.floor();
    if after < floor {
        let message = format!("the changes after revision {after} are no longer known: the oldest is {floor}");
        return Err(ApiError::failed(message).hint(
            "start again with `gossip list --watch`; to keep more changes, raise agent.watch_history in the configuration",
        ));
    }
    Ok(())
}

/// The list that precedes the changes. Keys may change while it is read, so the revision of each page is recorded.
/// Changes that the list shows already are left out.
#[derive(Default)]
struct List {
    /// The last key of each page, and the revision at which the page was read.
    pages: Vec<((Scope, Vec<u8>), u64)>,
    entries: usize,
    /// The revision at which the list ended, once it has.
    end: Option<u64>,
}

impl List {
    /// Records a page. Pages of the same revision are merged, so that a long list takes little memory.
    fn add_page(&mut self, last: (Scope, Vec<u8>), revision: u64) {
        self.pages.pop_if(|(_, previous)| *previous == revision);
        self.pages.push((last, revision));
    }

    /// Whether the list shows this change of a key already.
    fn shows(&self, number: u64, scope: Scope, key: &[u8]) -> bool {
        let page = self.pages.partition_point(|((of, last), _)| (*of, last.as_slice()) < (scope, key));
        number <= self.pages.get(page).map_or(self.end.unwrap_or_default(), |(_, revision)| *revision)
    }
}

/// One reader's place among the changes.
struct Watcher {
    handle: Handle<SocketAddr>,
    changes: Arc<ChangeLog<SocketAddr>>,
    pages: Pages,
    run: String,
    after: u64,
    list: Option<List>,
    shared: Lines,
}

/// A change as it is read under the node's lock.
enum Change {
    /// Another watcher has already rendered it.
    Rendered(Bytes),
    Copied {
        number: u64,
        change: KeyChange,
    },
}

impl Source for Watcher {
    async fn next(&mut self) -> Option<Vec<Bytes>> {
        if self.list.as_ref().is_some_and(|list| list.end.is_none()) {
            return Some(self.list());
        }
        loop {
            let (scope, prefix) = self.pages.selection.in_store();
            self.after = self.changes.changed(scope, prefix.as_bytes(), self.after).await?;
            let lines = self.read();
            if !lines.is_empty() {
                return Some(lines);
            }
            tokio::task::coop::consume_budget().await;
        }
    }
}

impl Watcher {
    /// The lines of the next page of the list, or of its end.
    fn list(&mut self) -> Vec<Bytes> {
        let Self { handle, changes, pages, run, after, list, .. } = self;
        let Some(list) = list else { return Vec::new() };
        let mut page = Vec::new();
        let mut len = 0;
        handle.inspect(|node, _| {
            let revision = changes.revision(node);
            let more = pages.next(node, |key, entry| {
                let change = last_version(entry).map(|last| key_change(key, last, Some(entry)));
                len += change.as_ref().map_or(0, size);
                page.extend(change);
                len < PAGE_BYTES
            });
            match pages.last.clone().filter(|_| more) {
                Some(last) => list.add_page(last, revision),
                None => list.end = Some(revision),
            }
        });

        list.entries += page.len();
        // The lines of a page share a chunk, because each chunk has a cost on both ends of the connection.
        let chunk: String = page.into_iter().map(|change| text(&WatchLine::Key(change)) + "\n").collect();
        let mut lines = Vec::from_iter((!chunk.is_empty()).then(|| chunk.into_bytes().into_boxed_slice().into()));
        if list.end.is_some() {
            lines.push(line(&WatchLine::Listed { entries: list.entries, revision: format!("{run}-{after}") }));
        }
        lines
    }

    /// The lines of the next page of changes.
    fn read(&mut self) -> Vec<Bytes> {
        let (lagged, changes) = self.copy_page();
        lagged.iter().map(line).chain(changes.into_iter().map(|change| self.render(change))).collect()
    }

    /// Reads the next page of changes, and the line that reports a gap before it.
    fn copy_page(&mut self) -> (Option<WatchLine>, Vec<Change>) {
        let Self { changes, pages: Pages { selection, shown, .. }, run, after, list, shared, .. } = self;
        self.handle.inspect(|node, _| {
            let page = changes.page(node, *after);
            *after = page.through;
            let lagged = (page.missed > 0)
                .then(|| WatchLine::Lagged { missed: page.missed, revision: format!("{run}-{}", page.floor) });

            let members = node.members();
            let mut read = Vec::new();
            let mut len = 0;
            for (number, event) in page.changes {
                let is_listed = list.as_ref().is_some_and(|list| list.shows(number, event.scope, &event.key));
                if is_listed || !selection.holds(event.scope, &event.key, &members, shown) {
                    continue;
                }
                let key = shown.key(event.scope, &event.key, &members);
                if let Some(line) = shared.get(number, &key) {
                    len += line.len();
                    read.push(Change::Rendered(line));
                } else {
                    // The node is locked, and this is the key's last change, so the store holds its result.
                    let change = key_change(key, event.version, node.kv().key(event.scope, &event.key));
                    len += size(&change);
                    read.push(Change::Copied { number, change });
                }
                if len >= PAGE_BYTES {
                    *after = number;
                    break;
                }
            }
            (lagged, read)
        })
    }

    fn render(&self, change: Change) -> Bytes {
        let (number, change) = match change {
            Change::Rendered(line) => return line,
            Change::Copied { number, change } => (number, change),
        };
        let shared_key = self.shared.is_shared().then(|| change.key.clone());
        let line = line(&WatchLine::Key(KeyChange { revision: Some(format!("{}-{number}", self.run)), ..change }));
        if let Some(key) = shared_key {
            self.shared.insert(number, key, line.clone());
        }
        line
    }
}

fn size(change: &KeyChange) -> usize {
    change.key.len() + change.content.as_ref().map_or(0, content::size)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_revision_is_of_this_run_or_refused_with_what_it_is() {
        let run = "0011aabb-1763700000000";
        let status = |text| number_of(run, text).map_err(|error| error.status.as_u16());
        assert_eq!(status("0011aabb-1763700000000-42"), Ok(42));
        assert_eq!(status("0011aabb-1763700000001-42"), Err(409));
        assert_eq!(status("99ffffff-1763700000000-42"), Err(409));
        for text in ["", "42", "0011aabb.1763700000000.42", "0011aabb-1763700000000-x", "-"] {
            assert_eq!(status(text), Err(400), "{text}");
        }
    }
    #[test]
    fn a_change_is_listed_if_its_key_was_read_later() {
        let page = |key: &str, revision| ((Scope::Shared, key.as_bytes().to_vec()), revision);
        let list = List { pages: vec![page("b", 5), page("d", 8)], entries: 0, end: Some(9) };
        let shows = |number, key: &str| list.shows(number, Scope::Shared, key.as_bytes());
        assert!(shows(5, "a") && shows(5, "b") && !shows(6, "b"));
        assert!(shows(8, "c") && !shows(9, "d") && shows(9, "e") && !shows(10, "e"));
    }
}
