//! Commands `lock` and `elect`.

use std::convert::Infallible;
use std::ffi::OsString;
use std::path::Path;
use std::time::Duration;

use gossip_api::current::ClaimLine;
use tokio::time::{Instant, sleep};

use super::claim::{Claim, Wish, now};
use crate::args::{ElectArgs, HoldArgs, LockArgs};
use crate::client::http::Client;
use crate::exit::Failure;
use crate::output::{self, printable};
use crate::supervisor::{self, Command, GRACE, Signal, Signals};

/// Time after which a holder notices that the machine was suspended.
const LOOK: Duration = Duration::from_millis(100);
/// Time that a holder which was stopped has for reading the renewals that came meanwhile.
const CATCH_UP: Duration = Duration::from_secs(1);
/// Time that a command gets to stop after the lock's reported validity ends. The lease leaves 1 s more for SIGKILL.
const TO_STOP: Duration = Duration::from_secs(2);

/// Runs a command while this agent holds a lock. Ends the process with the exit code of the command.
pub(in crate::client) async fn lock(client: &Client, args: &LockArgs, json: bool) -> Result<(), Failure> {
    let note = note(&args.hold, &args.command);
    let wish = Wish { client, name: &args.name, is_role: false, note, timeout: args.timeout, json };
    match run(&wish, &args.hold, &args.command).await? {}
}

/// Takes part in an election. Runs a command while this agent leads, or else prints who does.
pub(in crate::client) async fn elect(client: &Client, args: &ElectArgs, json: bool) -> Result<(), Failure> {
    let note = note(&args.hold, &args.command);
    let wish = Wish { client, name: &args.role, is_role: true, note, timeout: args.timeout, json };
    if !args.command.is_empty() {
        match run(&wish, &args.hold, &args.command).await? {}
    }
    let (mut claim, mut token) = (wish.claim(None, false).await?, None);
    while let Some(line) = claim.next().await? {
        let (leader, current) = match &line.typed {
            ClaimLine::Granted { token, .. } => ("this member".to_owned(), *token),
            ClaimLine::Waiting { lock: Some(lock), .. } => {
                (printable(lock.holder.as_deref().unwrap_or_default()), lock.token)
            }
            ClaimLine::Waiting { .. } | ClaimLine::Unknown => continue,
            other => return Err(wish.lost(matches!(other, ClaimLine::Lost { stopping: true, .. })).await),
        };
        // A renewed lease is no news.
        if token.replace(current) != Some(current) {
            line.show(json, |_| output::line(&format!("{leader} is the leader, token {current}")))?;
        }
    }
    Err(Failure::failed("the agent has stopped"))
}

/// The note that all members see and store. Arguments may hold secrets, so the default is the program's name.
fn note(args: &HoldArgs, command: &[OsString]) -> String {
    let program = command.first().and_then(|program| Path::new(program).file_name()).unwrap_or_default();
    args.note.clone().unwrap_or_else(|| program.to_string_lossy().chars().take(60).collect())
}

/// Waits for the lock, runs the command, and ends the process. Returns only a failure.
async fn run(wish: &Wish<'_>, args: &HoldArgs, words: &[OsString]) -> Result<Infallible, Failure> {
    let (mut claim, token, valid) = wish.granted().await?;
    let awake = Instant::now();
    let mut signals = Signals::for_commands()?;
    let variables = vec![("GOSSIP_LOCK_TOKEN", token.to_string().into()), ("GOSSIP_LOCK_NAME", wish.name.into())];
    supervisor::hold(claim.connection());
    let command = Command { words: words.into(), variables, grace: args.grace.unwrap_or(GRACE) };
    let mut process = command.attach().map_err(|error| {
        let program = words.first().map(|program| program.to_string_lossy()).unwrap_or_default();
        Failure::failed(format!("cannot start {program}: {error}"))
    })?;
    let (control, mut lost) = (process.control.clone(), None);
    let status = {
        let mut loss = std::pin::pin!(loss(&mut claim, valid, awake));
        loop {
            tokio::select! {
                status = process.wait() => break status,
                signal = signals.recv() => match signal {
                    Signal::SIGTERM if args.grace.is_some() => control.stop(),
                    _ => control.pass(signal),
                },
                (valid, by_agent) = &mut loss, if lost.is_none() => {
                    control.stop_within(valid.saturating_duration_since(now()) + TO_STOP);
                    lost = Some(by_agent);
                }
            }
        }
    };
    supervisor::hold(None);
    drop(claim);
    if let Some(by_agent) = lost {
        return Err(wish.lost(by_agent).await);
    }
    let status = status.map_err(|error| Failure::failed(format!("cannot wait for the command: {error}")))?;
    supervisor::exit(status)
}

/// Waits until the lock is lost. Returns until when it is valid, and whether the agent has stopped. `awake` is
/// the last time at which this process is known to have run.
async fn loss(claim: &mut Claim, mut valid: Instant, mut awake: Instant) -> (Instant, bool) {
    let mut caught_up = awake;
    loop {
        tokio::select! {
            line = claim.next() => match line.ok().flatten().as_deref() {
                Some(ClaimLine::Granted { valid_ms, .. }) => valid = claim.valid_until(*valid_ms),
                Some(line) => return (valid, matches!(line, ClaimLine::Lost { stopping: true, .. })),
                _ => return (valid, true),
            },
            () = sleep(LOOK) => {}
        }
        let (time, woken) = (now(), Instant::now());
        if woken - std::mem::replace(&mut awake, woken) > CATCH_UP {
            caught_up = woken + CATCH_UP;
        }
        if time >= valid && woken >= caught_up {
            return (valid, false);
        }
    }
}
