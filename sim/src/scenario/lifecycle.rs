//! Scenario settings and events for the lifecycle of full members: setup, start, shutdown and replacement.

use std::time::Duration;

use gossip_committee::MAX_SEATS;

use super::error::ScenarioError;
use super::read::read_nodes;
use super::read_fault::read_who;
use super::reader::{Field, Section};
use super::spec::Who;

/// The keys of the operator's events.
pub(super) const OPERATIONS: [&str; 4] = ["start", "stop", "script", "rollout"];
/// Maximum number of hosts, of zones, and of the members and calls of one event.
const MAX_COUNT: usize = 1000;
/// Minimum DNS resolution time.
pub(crate) const FAST_LOOKUP: Duration = Duration::from_millis(1);

/// The machines and the configuration of whole members.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Setup {
    pub(crate) contacts: Contacts,
    /// Maximum DNS resolution time.
    pub(crate) lookup: Duration,
    pub(crate) diskless: Vec<usize>,
    pub(crate) hosts: Option<usize>,
    pub(crate) zones: Option<usize>,
    /// The committee that each lasting member asks for at each start.
    pub(crate) committee: Option<Seats>,
    /// Whether the configuration declares that committee. Otherwise a command asks for it.
    pub(crate) is_declared: bool,
}

/// The names that a member joins through.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Contacts {
    /// The members of `join.via`, without itself.
    Others,
    /// The members of `join.via`, as in one invite for all.
    Same,
    /// One DNS name that resolves to all running long-lived members.
    Service,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Seats {
    Size(usize),
    Nodes(Vec<usize>),
}

/// Something that an operator does. None of these is a fault.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Operation {
    /// New members join.
    Start { count: usize, has_disk: bool },
    /// Members make their last calls and shut down gracefully. Without `down`, they do not restart.
    ///
    /// With `client`, a client writes and publishes at that interval until the process ends, and none of the member's
    /// data may be lost.
    Stop { who: Who, spread: Duration, calls: usize, down: Option<Duration>, client: Option<Duration> },
    /// New members without disks make their calls when they are ready, and stop `lasts` later.
    Script { count: usize, calls: usize, lasts: Duration },
    /// All lasting members are replaced, one after the other.
    Rollout { renews: Renewal, down: Duration },
}

/// The difference between a member and its successor in a rollout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Renewal {
    Nothing,
    Address,
    /// Name, address and disk.
    Name,
}

pub(super) fn read_setup(section: &mut Section<'_>, nodes: usize) -> Result<Setup, ScenarioError> {
    let contacts = [("others", Contacts::Others), ("same", Contacts::Same), ("service", Contacts::Service)];
    let read_seats = |field: Field<'_>| {
        if field.is_list() {
            read_nodes(&field, nodes).map(Seats::Nodes)
        } else {
            field.count(1..=MAX_SEATS).map(Seats::Size)
        }
    };
    let setup = Setup {
        contacts: read_choice(section, "contacts", &contacts)?,
        lookup: section.optional("lookup").map_or(Ok(FAST_LOOKUP), |field| field.duration())?,
        diskless: section.optional("diskless").map_or(Ok(Vec::new()), |field| read_nodes(&field, nodes))?,
        hosts: read_count(section, "hosts", 1)?,
        zones: read_count(section, "zones", 1)?,
        committee: section.optional("committee").map(read_seats).transpose()?,
        is_declared: read_choice(section, "founding", &[("declaration", true), ("command", false)])?,
    };
    if !setup.is_declared && !matches!(setup.committee, Some(Seats::Size(_))) {
        return Err(section.error("founding", "the command needs a size, such as member.committee = 3".to_owned()));
    }
    Ok(setup)
}

pub(super) fn read_operation(key: &str, section: &mut Section<'_>, nodes: usize) -> Result<Operation, ScenarioError> {
    let renewals = [("nothing", Renewal::Nothing), ("address", Renewal::Address), ("name", Renewal::Name)];
    Ok(match key {
        "start" => Operation::Start {
            count: read_count(section, "count", 1)?.unwrap_or(1),
            has_disk: section.optional("disk").map_or(Ok(true), |field| field.boolean())?,
        },
        "stop" => Operation::Stop {
            who: read_who(section, nodes)?,
            spread: read_time(section, "spread")?.unwrap_or_default(),
            calls: read_count(section, "calls", 0)?.unwrap_or(0),
            down: read_time(section, "down")?,
            client: section.optional("client").map(|field| field.positive()).transpose()?,
        },
        "script" => Operation::Script {
            count: read_count(section, "count", 1)?.unwrap_or(1),
            calls: read_count(section, "calls", 0)?.unwrap_or(1),
            lasts: read_time(section, "lasts")?.unwrap_or_default(),
        },
        _ => Operation::Rollout {
            renews: read_choice(section, "renews", &renewals)?,
            down: read_time(section, "down")?.unwrap_or_default(),
        },
    })
}

fn read_count(section: &mut Section<'_>, key: &'static str, least: usize) -> Result<Option<usize>, ScenarioError> {
    section.optional(key).map(|field| field.count(least..=MAX_COUNT)).transpose()
}

fn read_time(section: &mut Section<'_>, key: &'static str) -> Result<Option<Duration>, ScenarioError> {
    section.optional(key).map(|field| field.duration()).transpose()
}

/// Parses one of a fixed set of keywords. The first is the default.
fn read_choice<T: Copy>(section: &mut Section<'_>, key: &'static str, all: &[(&str, T)]) -> Result<T, ScenarioError> {
    let Some(field) = section.optional(key) else { return Ok(all[0].1) };
    let text = field.text()?;
    all.iter().find(|(word, _)| *word == text).map(|(_, choice)| *choice).ok_or_else(|| {
        let words = all.iter().map(|(word, _)| *word).collect::<Vec<_>>().join(", ");
        field.error(format!("unknown value `{text}`: use one of {words}"))
    })
}
