//! Commands `tasks`, `workers` and `task`.

mod batch;
mod by_hand;
mod card;
mod ends;
mod held;
mod holder;
mod input_argument;
mod interrupt;
mod job;
mod ledger;
mod link;
mod list;
mod parts;
mod reporter;
mod result;
mod sender;
mod submit;
mod trust;
mod work;
mod workers;

use std::path::Path;

use gossip_api::current::{CancelTask, ReportProgress, RetryTask, ShowTask};

pub(super) use batch::batch;
pub(super) use card::card;
pub(super) use list::list;
#[cfg(feature = "top")]
pub(crate) use list::{SKILL_HEADER, skill_row};
pub(super) use submit::{style, submit};
pub(super) use trust::{owners, trust};
pub(super) use work::work;
#[cfg(feature = "top")]
pub(crate) use workers::BusySlots;
pub(super) use workers::workers;

use self::result::{show_result, warn_of_copies};
use super::deadline::Deadline;
use super::http::Client;
use crate::args::TaskCommand;
use crate::exit::Failure;
use crate::output;

pub(super) async fn task(client: Client, socket: &Path, command: TaskCommand, json: bool) -> Result<(), Failure> {
    match command {
        TaskCommand::Result { task, wait, wait_options, timeout } => {
            let answer = client.call(&ShowTask { task: task.clone() }).await?;
            if wait && !answer.state.has_ended() {
                let end = submit::wait(client, &task, wait_options.reconnect, json);
                return Deadline::after(timeout).limit(end).await?.ok_or_else(|| {
                    Failure::unacknowledged(format!("{task} did not finish in time")).hint(
                        "the task was not cancelled: run the command again to keep waiting, or \
                         `gossip tasks` to see why a task is waiting",
                    )
                });
            }
            if !json && !answer.state.has_ended() {
                let message = format!("{task} has not finished yet: it is {}", answer.state);
                return Err(Failure::failed(message).hint("use --wait to wait for it to finish"));
            }
            show_result(&answer, json)
        }
        TaskCommand::Input { task } => by_hand::input(&client, socket, task, json).await,
        TaskCommand::Take(args) => holder::take(&client, socket, &args, json).await,
        TaskCommand::Held => by_hand::list(&client, socket, json).await,
        TaskCommand::Finish(args) => by_hand::finish(&client, socket, args, json).await,
        TaskCommand::Cancel { task } => {
            let request = CancelTask { task };
            client.call(&request).await?.show(json, |it| output::line(&format!("{} is {}", request.task, it.state)))
        }
        TaskCommand::Retry { task } => {
            let answer = client.call(&RetryTask { task }).await?;
            warn_of_copies(&answer, "");
            answer.show(json, |new| output::line(&new.task))
        }
        TaskCommand::Rate { task, verdict } => trust::rate(&client, task, verdict, json).await,
        TaskCommand::Progress { task, text } => {
            client.call(&ReportProgress { task, text }).await?.show(json, |_| Ok(()))
        }
    }
}
