//! The tools for members, keys and messages.

use rmcp::handler::server::wrapper::Parameters;
use rmcp::model::CallToolResult;
use rmcp::service::RequestContext;
use rmcp::{RoleServer, tool, tool_router};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::super::http::Query;
use super::answer::{ITEMS, List, answer, count, listed};
use super::arguments::{Ask, Members, Publish, ReadKeys, ReceiveMessages, SendMessage, WriteKey};
use super::calls::deadline;
use super::mesh::Mesh;
use crate::exit::Failure;

/// Time in which all members usually confirm a write.
const SPREADING_MS: u64 = 1000;

#[tool_router(vis = "pub(super)")]
impl Mesh {
    #[tool(
        description = "Lists the members of the cluster: other agents and services, with their tags, which say what they are and can do. Members are found and lost by gossip, so the list is current within seconds.",
        annotations(read_only_hint = true)
    )]
    async fn members(&self, Parameters(args): Parameters<Members>) -> CallToolResult {
        let query = Query::new().flag("all", args.all);
        let query = args.name.iter().fold(query, |query, name| query.add("name", name));
        let query = args.skill.iter().fold(query, |query, skill| query.add("skill", skill));
        let query = args.tags.iter().fold(query, |query, tag| query.add("tag", tag));
        let found = async {
            let mut found = self.client()?.get("/v1/members", query).await?;
            let list = List::of(&found["members"], args.offset);
            (found["members"], found["more"]) = (list.items.into(), list.more.into());
            Ok(found)
        };
        answer(found.await, |found| listed(found, "members", args.offset))
    }

    #[tool(
        description = "Reads keys and values of the map that all members share. The answer has the version of each key, for a conditional write.",
        annotations(read_only_hint = true)
    )]
    async fn read_keys(&self, Parameters(args): Parameters<ReadKeys>) -> CallToolResult {
        let read = async {
            let mut found = self.client()?.entries("/v1/keys", Query::new().add("prefix", &args.prefix)).await?;
            let (mut list, mut skip) = (List::new(args.limit.unwrap_or(ITEMS)), args.offset);
            while let Some(entry) = found.next().await? {
                if skip > 0 {
                    skip -= 1;
                } else if !list.add(&entry) {
                    break;
                }
            }
            Ok(json!({ "entries": list.items, "more": list.more }))
        };
        answer(read.await, |found| listed(found, "entries", args.offset))
    }

    #[tool(
        description = "Writes or deletes a key of the map that all members share. Everybody sees the change within a second. Two writes at the same time are both kept until one is chosen, so use if_version or if_absent to notice others, and do not build locks on it.",
        annotations(destructive_hint = true)
    )]
    async fn write_key(&self, Parameters(args): Parameters<WriteKey>) -> CallToolResult {
        answer(self.write(&args).await, |written| {
            let did = if args.value.is_some() { "Wrote" } else { "Deleted" };
            let (have, missing) = (count(&written["acks"]["have"]), count(&written["acks"]["missing"]));
            format!("{did} the key. Other members that have the change: {have}. Not confirmed yet: {missing}.")
        })
    }

    #[tool(
        description = "Publishes a message to all members. Those that listen to the topic get it once; members that join much later do not."
    )]
    async fn publish(&self, Parameters(args): Parameters<Publish>) -> CallToolResult {
        let body = json!({ "topic": args.topic, "payload": args.text });
        answer(self.post("/v1/publish", &body).await, |_| "The message is published.".into())
    }

    #[tool(description = "Sends a message to one member, and returns when it was delivered there.")]
    async fn send_message(&self, Parameters(args): Parameters<SendMessage>) -> CallToolResult {
        let body = json!({ "to": args.to, "data": args.text });
        answer(self.post("/v1/send", &body).await, |_| "The message is in the member's inbox.".into())
    }

    #[tool(
        description = "Returns the messages that other members sent to this one or published, since the last call. The first call begins to collect published ones."
    )]
    async fn receive_messages(
        &self,
        call: RequestContext<RoleServer>,
        Parameters(args): Parameters<ReceiveMessages>,
    ) -> CallToolResult {
        let received =
            async { self.mail.receive(self.client()?, &self.calls, &call.id, deadline(args.wait_seconds)).await };
        answer(received.await, |received| match count(&received["messages"]) {
            0 => "No message came.".into(),
            number if received["more"] == true => format!("Messages: {number}. There are more: call again."),
            number => format!("Messages: {number}."),
        })
    }

    #[tool(description = "Asks all members, or those with some tags, and collects their answers.")]
    async fn ask(&self, Parameters(args): Parameters<Ask>) -> CallToolResult {
        answer(self.replies(&args).await, |found| {
            let end = found["replies"].as_array().and_then(|replies| replies.last()).unwrap_or(&Value::Null);
            let more = if found["more"] == true { " There are more replies than fit: ask fewer members." } else { "" };
            format!("Members asked: {}. Answers: {}. Failures: {}.{more}", end["asked"], end["answered"], end["failed"])
        })
    }
}

impl Mesh {
    pub(super) async fn post(&self, path: &str, body: &Value) -> Result<Value, Failure> {
        self.client()?.post(path, body).await
    }

    async fn write(&self, args: &WriteKey) -> Result<Value, Failure> {
        let (key, client) = (&args.key, self.client()?);
        let Some(value) = &args.value else {
            if args.if_absent || args.expires_seconds.is_some() {
                return Err(Failure::input("nothing was changed: `if_absent` and `expires_seconds` need a `value`")
                    .hint("to delete the key, leave them out"));
            }
            let query = Query::new().add("key", key).add("wait", "all").add("timeout_ms", &SPREADING_MS.to_string());
            let query = args.if_version.iter().fold(query, |query, version| query.add("if_version", version));
            return client.delete("/v1/key", query).await;
        };
        let body = json!({
            "key": key, "value": value, "wait": "all", "timeout_ms": SPREADING_MS, "if_absent": args.if_absent,
            "if_version": args.if_version, "expires_ms": args.expires_seconds.map(|time| time.saturating_mul(1000)),
        });
        client.put("/v1/key", &body).await
    }

    /// The replies to a question, between its lines `start` and `end`.
    async fn replies(&self, args: &Ask) -> Result<Value, Failure> {
        let wait = deadline(args.wait_seconds.unwrap_or(5).max(1)) - Instant::now();
        let ms = wait.as_millis() as u64;
        let body = json!({ "name": args.question, "data": args.text, "tags": args.tags, "timeout_ms": ms });
        let mut lines = self.client()?.post_lines("/v1/query", &body).await?;
        let (mut list, mut receipts) = (List::new(usize::MAX), 0);
        let collected = async {
            while let Some(line) = lines.next().await? {
                match line["event"].as_str() {
                    Some("end") => return Ok(Some(line)),
                    Some("answer") => _ = list.add(&line),
                    // In a large cluster, lines without an answer would leave no room for the others.
                    _ if receipts < ITEMS => receipts += usize::from(list.add(&line)),
                    _ => {}
                }
            }
            Ok::<_, Failure>(None)
        };
        // The agent keeps the time. Only the end of the session is awaited here.
        let end = self.calls.wait(Instant::now() + 10 * wait, collected).await.transpose()?.flatten();
        list.items.push(end.ok_or_else(|| Failure::failed("the agent or the session ended before the replies"))?);
        Ok(json!({ "replies": list.items, "more": list.more }))
    }
}
