//! Reads keys page by page.

use std::num::NonZeroU64;

use gossip_api::current::ListKeys;
use serde_json::json;

use super::answer::{ITEMS, MAX_LIST, Outcome};
use super::arguments::ReadKeys;
use super::mesh::Mesh;

impl Mesh {
    pub(super) async fn read(&self, args: ReadKeys) -> Outcome {
        let client = self.client()?;
        let mut request = ListKeys { prefix: Some(args.prefix), after: args.after, ..ListKeys::default() };
        let mut has_page = true;
        if let Some(offset) = NonZeroU64::new(args.offset as u64) {
            let mut skipped = client.list(&ListKeys { limit: Some(offset), ..request.clone() }).await?;
            while skipped.next_with(|_| ()).await?.is_some() {}
            request.after = skipped.next_page;
            has_page = request.after.is_some();
        }

        let mut entries = Vec::new();
        let mut next = None;
        if has_page {
            request.limit = NonZeroU64::new(args.limit.filter(|limit| *limit > 0).unwrap_or(ITEMS) as u64);
            request.max_bytes = NonZeroU64::new(MAX_LIST as u64);
            let mut page = client.list(&request).await?;
            while let Some(entry) = page.next_json().await? {
                entries.push(entry);
            }
            next = page.next_page;
        }

        let count = entries.len();
        let mut json = json!({ "entries": entries, "more": next.is_some() });
        let mut note = format!("Number of entries: {count}.");
        if let Some(next) = next {
            // A key is text from other members, so the note must not quote it.
            note = format!("Number of entries shown: {count}. There are more: call again with `next` as `after`.");
            json["next"] = next.into();
        }
        Ok((note + self.solitude_note().await, json))
    }
}
