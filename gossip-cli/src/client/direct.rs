//! Commands `send`, `inbox` and `query`.

use gossip_api::current::{
    AcknowledgeMessages, Query, QueryCounts, QueryLine, Received, ReserveMessages, SendMessage, millis,
};

use super::deadline::{Deadline, end_of_listening, no_answer};
use super::http::Client;
use super::input::{Kind, argument_or_stdin, file_or_stdin, text_or_hex};
use super::reply::Reply;
use crate::args::{InboxArgs, QueryArgs, SendArgs};
use crate::exit::Failure;
use crate::output::{self, printable};

/// Maximum number of messages that the agent reserves for one request.
const MAX_RESERVED: u64 = 100;

pub(super) async fn send(client: &Client, args: SendArgs, json: bool) -> Result<(), Failure> {
    let (data, data_hex) = text_or_hex(match args.text {
        Some(text) => text.into_bytes(),
        None => file_or_stdin(client, &args.file, Kind::DirectMessage).await.map_err(|failure| match failure.hint {
            Some(_) => failure,
            None => failure.hint("to send text instead of a file, use --text TEXT"),
        })?,
    });
    let answer = client.call(&SendMessage { to: args.node, data, data_hex }).await?;
    answer.show(json, |delivered| output::line(&format!("delivered to {}", printable(&delivered.to))))
}

/// Removes messages only once they are printed, so that neither a failed write nor the deadline loses one.
pub(super) async fn inbox(client: &Client, args: InboxArgs, json: bool) -> Result<(), Failure> {
    let deadline = Deadline::after(args.timeout);
    let mut left = args.count;
    let request = ReserveMessages { count: Some(MAX_RESERVED) };
    let mut source = deadline.limit(client.stream(&request)).await?.ok_or_else(no_answer)?;
    let mut batch = Unacknowledged::default();
    let mut printed = 0;
    while left != Some(0) {
        if !source.lines.has_line().await {
            batch.finish(client).await?;
        }
        let Some(line) = deadline.limit(source.expect()).await? else {
            batch.finish(client).await?;
            return end_of_listening(left);
        };
        let is_message = matches!(*line, Received::Direct { .. });
        if printed == 0 || !matches!(*line, Received::Start { .. }) {
            batch.add(line, json)?;
        }
        if !is_message {
            continue;
        }

        left = left.map(|left| left - 1);
        printed += 1;
        if printed % MAX_RESERVED == 0 {
            batch.finish(client).await?;
            // The inbox has one reader at a time.
            drop(source);
            source = client.stream(&request).await?;
        }
    }
    batch.finish(client).await
}

/// Messages that arrived together. They share one write and one acknowledgement.
#[derive(Default)]
struct Unacknowledged {
    out: output::Buffered,
    /// The receipt of the last message, which also covers the earlier ones.
    receipt: Option<String>,
}

impl Unacknowledged {
    fn add(&mut self, Reply { typed, json: mut line }: Reply<Received>, json: bool) -> Result<(), Failure> {
        if json {
            if let Some(fields) = line.as_object_mut() {
                fields.retain(|name, _| name != "receipt" && name != "waiting");
            }
            self.out.json(&line)?;
        }
        let Received::Direct { from, data, data_hex, receipt, .. } = typed else { return Ok(()) };
        if !json {
            self.out.line(&formatted(&from, data.or(data_hex).as_ref()))?;
        }
        self.receipt = receipt;
        Ok(())
    }

    /// Prints the messages, and then removes them from the inbox.
    async fn finish(&mut self, client: &Client) -> Result<(), Failure> {
        self.out.flush()?;
        let Some(receipt) = self.receipt.take() else { return Ok(()) };
        client.call(&AcknowledgeMessages { receipt }).await.map(drop)
    }
}

pub(super) async fn query(client: &Client, args: QueryArgs, json: bool) -> Result<(), Failure> {
    let (data, data_hex) = text_or_hex(argument_or_stdin(client, &args.data, Kind::Query).await?);
    let request = Query { name: args.name, data, data_hex, tags: args.tag, timeout_ms: Some(millis(args.timeout)) };
    let mut source = client.stream(&request).await?;
    loop {
        let line = source
            .expect()
            .await
            .map_err(|lost| Failure::unacknowledged(format!("{}; handlers may have run", lost.message)))?;
        line.show(json, |_| Ok(()))?;
        match line.typed {
            QueryLine::End(counts) => return ended(&counts, json),
            QueryLine::Answer { from, data, data_hex, error } if !json => match error {
                Some(error) => output::warn(&printable(&format!("{from}: {error}"))),
                None => output::line(&formatted(&from, data.or(data_hex).as_ref()))?,
            },
            _ => {}
        }
    }
}

/// Fails with the final counts of a query unless it has succeeded. Else prints them, unless the output is JSON.
fn ended(end: &QueryCounts, json: bool) -> Result<(), Failure> {
    check_replies(end)?;
    if end.answered == 0 {
        return Err(Failure::failed(format!("no answer: {}", counts(end)))
            .hint("start the agents with --on-query NAME=CMD to register a handler for this query"));
    }
    if !json {
        output::note(&counts(end));
    }
    Ok(())
}

/// Fails if a member has stayed silent, or a handler has failed.
pub(super) fn check_replies(end: &QueryCounts) -> Result<(), Failure> {
    if !end.silent.is_empty() {
        let silent = printable(&end.silent.join(", "));
        return Err(Failure::unacknowledged(format!("no response from {silent}: {}", counts(end)))
            .hint("the handlers may have run there; to wait longer, use --timeout"));
    }
    if end.failed > 0 {
        return Err(Failure::failed(format!("{} failed: {}", end.failed, counts(end)))
            .hint("check the agents' logs to see why their handlers failed"));
    }
    Ok(())
}

fn counts(end: &QueryCounts) -> String {
    format!("asked {}, acknowledged {}, answered {}", end.asked, end.acknowledged, end.answered)
}

/// Formats a message, with the sender's name before each line.
fn formatted(from: &str, data: Option<&String>) -> String {
    let (from, data) = (printable(from), data.map_or("", String::as_str));
    let lines: Vec<String> = data.lines().map(|line| format!("{from}: {}", printable(line))).collect();
    if lines.is_empty() { format!("{from}:") } else { lines.join("\n") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_line_says_who_said_it_and_steers_no_terminal() {
        assert_eq!(formatted("a", Some(&"x\n\u{1b}y\n".into())), "a: x\na: \\u{1b}y");
        assert_eq!(formatted("a", Some(&"".into())), "a:");
        assert_eq!(formatted("a", Some(&"ff".into())), "a: ff");
    }

    #[test]
    fn a_query_without_an_answer_fails_with_its_counts() {
        let end = QueryCounts { asked: 3, acknowledged: 1, no_handler: 1, ..QueryCounts::default() };
        let failure = ended(&end, true).unwrap_err();
        assert_eq!(failure.message, "no answer: asked 3, acknowledged 1, answered 0");
        assert!(failure.hint.unwrap().contains("--on-query"));
    }
}
