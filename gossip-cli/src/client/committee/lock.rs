//! Command `lock`.

use std::ffi::OsString;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::{Value, json};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::Instant;

use super::guarded::{Guarded, code};
use super::millis::millis;
use crate::args::{ElectArgs, LockArgs};
use crate::client::http::{Client, Lines};
use crate::client::show::text;
use crate::exit::Failure;
use crate::output::{self, printable};

/// Time after which a holder notices that the machine was suspended.
const LOOK: Duration = Duration::from_millis(100);

/// Runs a command while this agent holds a lock. Ends the process with the exit code of the command.
pub(in crate::client) async fn lock(client: &Client, args: &LockArgs, json: bool) -> Result<(), Failure> {
    let body = json!({ "name": args.name, "note": note(&args.command), "timeout_ms": args.timeout.map(millis) });
    let mut lines = client.post_lines("/v1/committee/lock", &body).await?;
    let granted = wait_for(&mut lines, &args.name, json).await?;
    let status = run(&mut lines, &granted, &args.name, &args.command).await?;
    std::process::exit(status)
}

/// Takes part in an election. Runs a command while this agent leads, or else prints who does.
pub(in crate::client) async fn elect(client: &Client, args: &ElectArgs, json: bool) -> Result<(), Failure> {
    let timeout_ms = args.timeout.map(millis);
    let body = json!({ "name": args.role, "role": true, "note": note(&args.command), "timeout_ms": timeout_ms });
    let mut lines = client.post_lines("/v1/committee/lock", &body).await?;
    if !args.command.is_empty() {
        let granted = wait_for(&mut lines, &args.role, json).await?;
        let status = run(&mut lines, &granted, &args.role, &args.command).await?;
        std::process::exit(status)
    }
    let mut token = Value::Null;
    while let Some(line) = lines.next().await? {
        let leader = match line["event"].as_str() {
            Some("granted") => "this member".to_owned(),
            Some("waiting") if line["lock"].is_null() => continue,
            Some("waiting") => printable(&text(&line["lock"]["holder"])),
            _ => return Err(lost(&args.role)),
        };
        let current = if line["event"] == "granted" { &line["token"] } else { &line["lock"]["token"] };
        // A renewed lease is no news.
        if std::mem::replace(&mut token, current.clone()) == *current {
            continue;
        }
        if json {
            output::json(&line)?;
        } else {
            output::line(&format!("{leader} leads, token {}", text(current)))?;
        }
    }
    Err(Failure::failed("the agent has stopped"))
}

/// The beginning of a command, for those who look at the lock.
fn note(command: &[OsString]) -> String {
    let words: Vec<String> = command.iter().map(|word| word.to_string_lossy().into_owned()).collect();
    words.join(" ").chars().take(60).collect()
}

/// Waits until the lock is granted, and returns the line that says so.
async fn wait_for(lines: &mut Lines, name: &str, json: bool) -> Result<Value, Failure> {
    let mut holder = String::new();
    loop {
        let line = lines.next().await?.ok_or_else(|| Failure::failed("the agent has stopped"))?;
        match line["event"].as_str() {
            Some("granted") => return Ok(line),
            Some("waiting") if line["lock"].is_null() => {}
            Some("waiting") => {
                let before = std::mem::replace(&mut holder, printable(&text(&line["lock"]["holder"])));
                if !json && before.is_empty() {
                    output::note(&format!("waiting for {}: {holder} has it", printable(name)));
                }
            }
            Some("timeout") => {
                return Err(Failure::busy(format!("the lock {name:?} is still held by {holder}"))
                    .hint("`gossip locks` shows who waits; --timeout sets how long"));
            }
            _ => return Err(lost(name)),
        }
    }
}

fn lost(name: &str) -> Failure {
    Failure::failed(format!("the lock {name:?} was lost"))
        .hint("this agent did not reach a majority of the committee in time: `gossip committee` shows who is missing")
}

/// Runs the command until it ends, or stops it when the lock is lost.
async fn run(lines: &mut Lines, granted: &Value, name: &str, command: &[OsString]) -> Result<i32, Failure> {
    // The lease runs on while the machine is suspended, and timers do not.
    let now = || Instant::now() + gossip_committee_handle::suspended();
    let until = |line: &Value| now() + Duration::from_millis(line["valid_ms"].as_u64().unwrap_or_default());
    let mut valid = until(granted);
    let signals = [SignalKind::terminate(), SignalKind::interrupt(), SignalKind::hangup()];
    let [mut terminate, mut interrupt, mut hangup] = signals.map(signal);
    let (Ok(terminate), Ok(interrupt), Ok(hangup)) = (&mut terminate, &mut interrupt, &mut hangup) else {
        return Err(Failure::failed("cannot handle signals"));
    };
    let token = text(&granted["token"]);
    let mut guarded = Guarded::start(command, &[("GOSSIP_LOCK_TOKEN", &token), ("GOSSIP_LOCK_NAME", name)])?;
    loop {
        tokio::select! {
            status = guarded.wait() => return status.map(code),
            _ = terminate.recv() => guarded.signal(Signal::TERM),
            _ = interrupt.recv() => guarded.signal(Signal::INT),
            _ = hangup.recv() => guarded.signal(Signal::HUP),
            line = lines.next() => match line {
                Ok(Some(line)) if line["event"] == "granted" => valid = until(&line),
                // Without its agent, nobody renews the lock.
                _ => break,
            },
            () = tokio::time::sleep(valid.saturating_duration_since(now()).min(LOOK)) => if now() >= valid {
                break;
            },
        }
    }
    guarded.stop().await;
    Err(lost(name))
}
