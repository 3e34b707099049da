//! Commands `set`, `get`, `delete` and `list` with `--agreed`.

use gossip_api::current::{Agreed, DeleteAgreed, GetAgreed, ListAgreed, SetAgreed, millis};

use crate::args::{DeleteArgs, GetArgs, ListArgs, SetArgs};
use crate::client::http::Client;
use crate::client::input::{Kind, argument_or_stdin, text_or_hex};
use crate::exit::Failure;
use crate::{digits, output};

pub(in crate::client) async fn set(client: &Client, args: SetArgs, json: bool) -> Result<(), Failure> {
    let if_version = if args.if_absent { Some(0) } else { version(args.if_version.as_deref())? };
    let (value, value_hex) = text_or_hex(argument_or_stdin(client, &args.value, Kind::AgreedValue).await?);
    let request =
        SetAgreed { key: args.key, value, value_hex, if_version, timeout_ms: args.how.wait.timeout.map(millis) };
    client.call(&request).await?.show(json, |written| output::line(&written.version.to_string()))
}

pub(in crate::client) async fn get(client: &Client, args: GetArgs, json: bool) -> Result<(), Failure> {
    let request = GetAgreed { key: args.key, local: args.local, timeout_ms: args.timeout.map(millis) };
    let end: &[u8] = if args.raw { b"" } else { b"\n" };
    client.call(&request).await?.show(json, |entry| output::bytes(&[&value(entry)[..], end].concat()))
}

pub(in crate::client) async fn delete(client: &Client, args: DeleteArgs, json: bool) -> Result<(), Failure> {
    let (if_version, timeout_ms) = (version(args.if_version.as_deref())?, args.wait.timeout.map(millis));
    client.call(&DeleteAgreed { key: args.key, if_version, timeout_ms }).await?.show(json, |_| Ok(()))
}

pub(in crate::client) async fn list(client: &Client, args: ListArgs, json: bool) -> Result<(), Failure> {
    let line = |it: &Agreed| format!("{}\t{}", output::printable(&it.key), output::printable_bytes(&value(it)));
    let answer = client.call(&ListAgreed { prefix: Some(args.prefix), local: args.local }).await?;
    super::show::warn_if_stale(answer.stale);
    answer.show(json, |it| output::lines(it.entries.iter().map(line)))
}

fn value(entry: &Agreed) -> Vec<u8> {
    digits::join(entry.value.as_deref(), entry.value_hex.as_deref())
}

/// Agreed keys have whole numbers as versions, unlike others.
fn version(text: Option<&str>) -> Result<Option<u64>, Failure> {
    let read = |text: &str| {
        text.parse().map_err(|_| {
            Failure::input(format!("`{text}` is not a valid version for an agreed key"))
                .hint("the version is a whole number; run `gossip get --agreed KEY --json` to see it")
        })
    };
    text.map(read).transpose()
}
