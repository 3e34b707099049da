//! Commands that send requests to the local agent.

mod aggregate;
mod body;
mod check;
mod committee;
mod deadline;
mod deletion;
mod diff;
mod direct;
mod http;
mod input;
mod keys;
mod lifecycle;
mod line_reader;
#[cfg(feature = "mcp")]
mod mcp;
mod members;
mod messages;
mod reachability;
mod reply;
mod report;
mod reservation;
mod snapshot;
mod status;
mod stream;
mod tasks;
mod transfer;
mod typed;
mod watch;
mod why;
mod write;

use std::path::PathBuf;

use crate::args::ClientCommand;
use crate::exit::Failure;
use crate::socket;
pub(crate) use check::check;
pub(crate) use http::Client;
#[cfg(feature = "top")]
pub(crate) use members::route;
#[cfg(feature = "top")]
pub(crate) use reply::{Reply, Stream};
pub(crate) use report::span;
pub(crate) use snapshot::run as snapshot;
#[cfg(feature = "top")]
pub(crate) use status::writes_held;
#[cfg(feature = "top")]
pub(crate) use stream::described;
#[cfg(feature = "top")]
pub(crate) use tasks::{BusySlots, SKILL_HEADER, skill_row};

/// Whether a command does one thing at a time. The others renew leases, report to the agent or handle signals while
/// their output may be blocked, and need threads for that.
pub(crate) fn is_sequential(command: &ClientCommand) -> bool {
    use ClientCommand::{Add, Delete, Events, Export, Get, Import, Inbox, Incr, List, Publish, Remove};
    use ClientCommand::{Query, Send, Set, Subscribe, Watch};

    let is_of_keys = matches!(command, Set(_) | Get(_) | Delete(_) | Incr(_) | Add(_) | Remove(_));
    let is_of_many_keys = matches!(command, List(_) | Watch(_) | Import(_) | Export(_));
    let is_of_messages = matches!(command, Publish(_) | Subscribe(_) | Events(_) | Send(_) | Inbox(_) | Query(_));
    is_of_keys || is_of_many_keys || is_of_messages
}

/// Runs one command against the agent at `socket`.
pub(crate) async fn run(command: ClientCommand, socket: Option<PathBuf>, json: bool) -> Result<(), Failure> {
    let given = socket.clone();
    let socket = socket::find(socket)?;
    let client = Client::new(socket.clone());
    match command {
        ClientCommand::Members(args) => members::list(&client.for_upgrade(), args, json).await,
        ClientCommand::Status(args) if args.ready => lifecycle::await_ready(given, args.timeout, json).await,
        ClientCommand::Status(_) => status::show(&client.for_upgrade(), json).await,
        ClientCommand::Report => report::show(&client, json).await,
        ClientCommand::Aggregate(args) => aggregate::show(&client, &args, json).await,
        ClientCommand::Contribute(args) => aggregate::contribute(&client, args, json).await,
        ClientCommand::Rtt(args) => members::rtt(&client, args, json).await,
        ClientCommand::Keyring => status::keyring(&client, json).await,
        ClientCommand::Info => status::info(&client, json).await,
        ClientCommand::Join(args) => members::join(&client, args, json).await,
        ClientCommand::Leave { for_good } => lifecycle::leave(&client.for_upgrade(), for_good, json).await,
        ClientCommand::Reload => lifecycle::reload(&client, json).await,
        ClientCommand::ForceLeave(args) => members::force_leave(&client, args, json).await,
        ClientCommand::Set(args) if args.agreed => committee::agreed::set(&client, args, json).await,
        ClientCommand::Get(args) if args.agreed => committee::agreed::get(&client, args, json).await,
        ClientCommand::Delete(args) if args.agreed => committee::agreed::delete(&client, args, json).await,
        ClientCommand::List(args) if args.agreed => committee::agreed::list(&client, args, json).await,
        ClientCommand::Set(args) => keys::set(&client, args, json).await,
        ClientCommand::Get(args) => keys::get(&client, args, json).await,
        ClientCommand::Delete(args) if args.prefix => deletion::delete_prefix(&client, args, json).await,
        ClientCommand::Delete(args) => keys::delete(&client, args, json).await,
        ClientCommand::Incr(args) => typed::incr(&client, args, json).await,
        ClientCommand::Add(args) => typed::add(&client, &args, json).await,
        ClientCommand::Remove(args) => typed::remove(&client, &args, json).await,
        ClientCommand::Siblings(args) => keys::siblings(&client, args, json).await,
        ClientCommand::Resolve(args) => keys::resolve(&client, args, json).await,
        ClientCommand::List(args) if args.watch => watch::list(&client, args, json).await,
        ClientCommand::List(args) => keys::list(&client, args, json).await,
        ClientCommand::Import(args) => transfer::import(&client, &args, json).await,
        ClientCommand::Export(args) => transfer::export(&client, &args).await,
        ClientCommand::Diff(args) => diff::show(&client, args, json).await,
        ClientCommand::Publish(args) => messages::publish(&client, args, json).await,
        ClientCommand::Cancel(args) => messages::cancel(&client, args, json).await,
        ClientCommand::Subscribe(args) => stream::subscribe(&client, &args, json).await,
        ClientCommand::Watch(args) => watch::watch(&client, args, json).await,
        ClientCommand::Send(args) => direct::send(&client, args, json).await,
        ClientCommand::Inbox(args) => direct::inbox(&client, args, json).await,
        ClientCommand::Query(args) => direct::query(&client, args, json).await,
        ClientCommand::Reachability(args) => reachability::ask(&client, &args, json).await,
        #[cfg(not(feature = "mcp"))]
        ClientCommand::Mcp(_) => Err(crate::features::not_built("mcp")),
        #[cfg(feature = "mcp")]
        ClientCommand::Mcp(args) => mcp::serve(given, &args).await,
        ClientCommand::Committee(args) => committee::committee(&client, args, json).await,
        ClientCommand::Lock(args) => committee::lock(&client, &args, json).await,
        ClientCommand::Elect(args) => committee::elect(&client, &args, json).await,
        ClientCommand::Propose(args) => committee::propose(&client, &args, json).await,
        ClientCommand::Vote(args) => committee::vote(&client, &args, json).await,
        ClientCommand::Decisions(args) => committee::decisions(&client, args.local, json).await,
        ClientCommand::Locks(args) => committee::locks(&client, args.local, json).await,
        ClientCommand::Events(args) => stream::events(&client, args, json).await,
        ClientCommand::Submit(args) if args.each_line => tasks::batch(client, &args, json).await,
        ClientCommand::Submit(args) => tasks::submit(client, &args, json).await,
        ClientCommand::Work(args) => tasks::work(socket, &args, json).await,
        ClientCommand::Tasks(args) => tasks::list(&client, args, json).await,
        ClientCommand::Task(command) => tasks::task(client, &socket, command, json).await,
        ClientCommand::Card(command) => tasks::card(&client, command, json).await,
        ClientCommand::Workers(_) => tasks::workers(&client, json).await,
        ClientCommand::Trust(args) => tasks::trust(&client, args, json).await,
        ClientCommand::Owners(args) => tasks::owners(&client, args, json).await,
    }
}
