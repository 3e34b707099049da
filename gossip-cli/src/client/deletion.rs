//! Command `delete --prefix`.

use std::num::NonZeroU64;

use gossip_api::current::{DeleteKeys, DeletedKeys, millis};
use indicatif::ProgressBar;

use super::http::Client;
use super::tasks::style;
use super::write::print_acks;
use crate::args::DeleteArgs;
use crate::exit::Failure;
use crate::output;

/// Number of keys that one request deletes, so that none takes long: without `--wait`, and with it.
const PAGE: u64 = 16_384;
const AWAITED_PAGE: u64 = 1024;

pub(super) async fn delete_prefix(client: &Client, args: DeleteArgs, json: bool) -> Result<(), Failure> {
    let mut request = filled!(DeleteKeys {
        prefix: args.key,
        own: args.own,
        force: args.force,
        wait: args.wait.wait,
        timeout_ms: args.wait.timeout.map(millis),
    });
    let bar = ProgressBar::no_length().with_style(style("{pos} keys deleted {elapsed}"));
    let mut total = DeletedKeys::default();
    let mut verdict = Ok(());
    loop {
        request.limit = NonZeroU64::new(if request.wait.is_some() { AWAITED_PAGE } else { PAGE });
        let (page, acknowledged) = client.call_with_wait(&request).await.map_err(|failure| {
            bar.finish_and_clear();
            so_far(total.deleted, failure)
        })?;
        let DeletedKeys { deleted, version, next, acks, .. } = page.typed;
        total.deleted += deleted;
        total.version = version.or(total.version);
        total.acks = acks.or(total.acks);
        if acknowledged.is_err() {
            // As with a single key, a timeout does not prevent the deletion.
            verdict = acknowledged;
            request.wait = None;
            request.timeout_ms = None;
        }
        if next.is_none() {
            break;
        }
        request.after = next;
        bar.set_position(total.deleted);
    }
    bar.finish_and_clear();

    show(&total, json)?;
    verdict
}

/// Adds to the failure of a request how many keys earlier requests have deleted.
fn so_far(deleted: u64, failure: Failure) -> Failure {
    if deleted == 0 { failure } else { failure.prefixed(&format!("failed after deleting {deleted} keys: ")) }
}

fn show(total: &DeletedKeys, json: bool) -> Result<(), Failure> {
    if json {
        return output::json(total);
    }
    output::line(&format!("deleted {} {}", total.deleted, if total.deleted == 1 { "key" } else { "keys" }))?;
    print_acks(total.acks.as_ref())
}
