//! The `wait` tool, which blocks until a message, a task or another event arrives.

use std::future::pending;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use rmcp::handler::server::wrapper::Parameters;
use rmcp::model::{CallToolResult, RequestId};
use rmcp::service::RequestContext;
use rmcp::{RoleServer, tool, tool_router};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::super::reservation::{Offer, OwnTask};
use super::answer::{ITEMS, List, Outcome, answer};
use super::arguments::Wait;
use super::calls::{MAX_WAIT, deadline};
use super::inbox::Inbox;
use super::link::RECONNECT;
use super::mesh::{Mesh, MissingResult};
use crate::exit::{Code, Failure, Kind};

/// Delay before reserving a task. Otherwise a pending event could abort the reservation and decline a task needlessly.
const HEAD_START: Duration = Duration::from_millis(50);

/// The next step of a model, for each kind of event that asks for one.
const NEXT_STEPS: [(&str, &str); 2] =
    [("proposal", " Answer a proposal with `vote`."), ("stopped", " Stop the work on a stopped task.")];

enum Wakeup {
    Task(Box<Offer>),
    Events,
}

/// The waits that an overloaded agent has refused during a call.
#[derive(Default)]
struct Refused {
    messages: AtomicBool,
    tasks: AtomicBool,
}

impl Refused {
    fn note(&self) -> String {
        let missing = match (self.messages.load(Relaxed), self.tasks.load(Relaxed)) {
            (false, false) => return String::new(),
            (true, false) => "messages",
            (false, true) => "tasks for your skills",
            (true, true) => "messages and tasks for your skills",
        };
        format!(" Warning: the agent is overloaded, so this answer may lack {missing}. Call again later.")
    }
}

#[tool_router(router = wait_router, vis = "pub(super)")]
impl Mesh {
    #[tool(
        description = "Waits for whatever comes next, so that you need not poll: a message, another member's task for your skills (end it with finish_task), the result of a task that you submitted, a proposal for your vote, or its outcome.",
        annotations(destructive_hint = false)
    )]
    async fn wait(&self, call: RequestContext<RoleServer>, Parameters(args): Parameters<Wait>) -> CallToolResult {
        answer(self.next_events(&call.id, args).await)
    }
}

impl Mesh {
    /// Returns the events that are there or come first, and takes them once the answer to the call `id` is delivered.
    async fn next_events(&self, id: &RequestId, args: Wait) -> Outcome {
        let deadline = deadline(args.wait_seconds.unwrap_or(MAX_WAIT).max(1));
        self.skills.add(&args.skills)?;
        let skills = if args.skills.is_empty() { self.skills.all() } else { args.skills };
        self.proposals.follow();

        let turn = self.mail.turn(&self.calls, deadline).await?;
        let refused = Refused::default();
        let mut inbox = self.open_inbox(&refused).await?;
        let wakeup = self.calls.wait(deadline, self.wakeup(&mut inbox, &skills, &refused)).await.transpose()?;
        if let Some(Wakeup::Task(offer)) = wakeup {
            let (note, task) = self.hand_over(id, *offer, MissingResult::Refused).await?;
            return Ok((note, json!({ "events": [task], "more": false })));
        }

        let mut list = List::new(ITEMS);
        let notices = self.notices.show(&mut list);
        if let Some(inbox) = &mut inbox {
            inbox.show(&mut list).await?;
        }
        self.mail.drop_own().await;
        let published = self.mail.published.show(&mut list);
        let more = list.more || inbox.as_ref().is_some_and(Inbox::has_more);
        self.calls.on_delivery(id, async move {
            notices.remove();
            published.remove();
            if let Some(inbox) = inbox {
                inbox.acknowledge().await;
            }
            drop(turn);
        });

        let warning =
            if list.items.is_empty() { self.reminder().await + &self.readiness_note().await } else { String::new() };
        Ok((note(&list.items, more) + &warning + &refused.note(), json!({ "events": list.items, "more": more })))
    }

    async fn wakeup(&self, inbox: &mut Option<Inbox>, skills: &[String], refused: &Refused) -> Result<Wakeup, Failure> {
        let offer = async {
            if skills.is_empty() {
                return pending().await;
            }
            sleep(HEAD_START).await;
            loop {
                match self.reserve(skills, OwnTask::Leave).await {
                    Err(failure) if failure.code == Code::Busy => refused.tasks.store(true, Relaxed),
                    offer => return offer,
                }
                sleep(RECONNECT).await;
            }
        };
        tokio::select! {
            biased;
            offer = offer => Ok(Wakeup::Task(Box::new(offer?))),
            () = self.notices.arrival() => Ok(Wakeup::Events),
            () = self.published_by_others() => Ok(Wakeup::Events),
            arrival = self.direct_message(inbox, refused) => arrival.map(|()| Wakeup::Events),
        }
    }

    async fn published_by_others(&self) {
        loop {
            self.mail.published.arrival().await;
            self.mail.drop_own().await;
            if !self.mail.published.is_empty() {
                return;
            }
        }
    }

    async fn direct_message(&self, inbox: &mut Option<Inbox>, refused: &Refused) -> Result<(), Failure> {
        loop {
            if let Some(inbox) = inbox {
                return inbox.arrival().await;
            }
            sleep(RECONNECT).await;
            *inbox = self.open_inbox(refused).await?;
        }
    }

    /// `None` while the agent is overloaded, or another client reads the inbox. The other events still come then.
    async fn open_inbox(&self, refused: &Refused) -> Result<Option<Inbox>, Failure> {
        let inbox = self.mail.inbox(self.client()?).await;
        let is_busy = inbox.as_ref().is_err_and(|failure| failure.code == Code::Busy);
        refused.messages.store(is_busy, Relaxed);
        match inbox {
            Ok(inbox) => Ok(Some(inbox)),
            Err(failure) if is_busy || failure.kind == Kind::Failed => Ok(None),
            Err(failure) => Err(failure),
        }
    }
}

fn note(events: &[Value], more: bool) -> String {
    if events.is_empty() {
        return "Nothing came. Call again to go on waiting.".into();
    }
    let mut note = format!("Events: {}.", events.len());
    for (kind, step) in NEXT_STEPS {
        if events.iter().any(|event| event["event"] == kind) {
            note += step;
        }
    }
    if events.iter().any(|event| event["event"] == "result" && event["cut"] == true) {
        note += " The result is a part: call `show_tasks` with its task and `next_offset` as offset for the rest.";
    }
    if events.iter().any(|event| event["state"] == "lost") {
        note += " A lost task may still run if a member that has it returns. `wait` then reports its end.";
    }
    if events.iter().any(|event| event["late"] == true) {
        note += " A `late` result is that of a task which seemed lost.";
    }
    if more {
        note += " There are more: call again.";
    }
    note
}
