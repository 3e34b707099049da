//! Turns a document into a checked scenario: everything except the events.

use std::time::Duration;

use gossip_core::Config;
use gossip_core::config::TransportConfig;

use super::document::Document;
use super::error::{ScenarioError, suggestion};
use super::lasting;
use super::read_event::read_events;
use super::read_member::{misfit, read_member};
use super::reader::{Field, Section};
use super::spec::{Bursts, Join, Latency, Network, Order, Spec, Thin};
use crate::config;

/// Maximum number of nodes. Memory grows with the number of pairs, so a larger value is probably a typing error.
const MAX_NODES: usize = 10_000;
/// Default size of a node's receive buffer, in bytes.
const SOCKET_BYTES: usize = 4_000_000;
const NEEDS_SITES: &str = "needs sites: network.latency = { sites = …, between = … }";

pub(super) fn read(document: &Document) -> Result<Spec, ScenarioError> {
    let mut root = Section::root(document);
    let name = root.required("name")?.text()?.to_owned();
    let nodes = root.required("nodes")?.count(1..=MAX_NODES)?;
    let duration_field = root.required("duration")?;
    let duration = duration_field.duration()?;
    if duration.is_zero() {
        return Err(duration_field.error("must be longer than nothing"));
    }
    let mut config = read_config(&mut root)?;
    let network = read_network(&mut root, nodes, &mut config)?;
    let driver = read_driver(&mut root)?;
    let round = driver.rounds.then_some(config.broadcast.gossip_interval);
    let join = read_join(&mut root, nodes, &config)?;
    let keyring = root.optional("keyring").map_or(Ok(Vec::new()), |field| read_keyring(&field))?;
    let member = root.optional("member").map(|field| read_member(&field, nodes)).transpose()?;
    let is_lasting = root.optional("lasting").map_or(Ok(false), |field| field.boolean())?;
    let misfit = |action: &_| match &member {
        Some(member) if is_lasting => lasting::member_misfit(action, member),
        None if is_lasting => lasting::misfit(action),
        _ => misfit(action, member.as_ref()),
    };
    let events = read_events(&mut root, nodes, duration, &misfit)?;
    let Driver { order, processing, receive_buffer, .. } = driver;
    let spec = Spec {
        name,
        nodes,
        duration,
        config,
        network,
        order,
        processing,
        receive_buffer,
        round,
        join,
        keyring,
        member,
        is_lasting,
        events,
    };
    if spec.last_join() > duration {
        let last = spec.last_join().as_secs_f64();
        return Err(duration_field.error(format!("ends before the last node joins at {last} s")));
    }
    if spec.slots() > MAX_NODES {
        let slots = spec.slots();
        let cause = if spec.member.is_some() { "events" } else { "churn" };
        return Err(duration_field.error(format!(
            "allows {cause} to raise the number of nodes to {slots}: at most {MAX_NODES} are supported"
        )));
    }
    if is_lasting && spec.healthy().is_empty() {
        return Err(root.error("lasting", "needs a healthy node, but every node has a permanent fault".to_owned()));
    }
    root.finish()?;
    Ok(spec)
}

fn read_config(root: &mut Section<'_>) -> Result<Config, ScenarioError> {
    let preset = match root.optional("preset") {
        None => Config::lan(),
        Some(field) => {
            let name = field.text()?;
            let unknown = || {
                let suggestion = suggestion(name, ["local", "lan", "wan"]);
                field.error(format!("unknown preset `{name}`: use local, lan or wan{suggestion}"))
            };
            Config::preset(name).ok_or_else(unknown)?
        }
    };
    let Some(field) = root.optional("config") else { return Ok(preset) };
    let toml::Value::Table(table) = field.plain()? else { return Err(field.error("must be a table")) };
    config::overlay(&preset, &table).map_err(|error| {
        let placed = field.error(error.problem());
        let origin = field.origin_of_leaf(error.key()).unwrap_or(placed.origin);
        ScenarioError { key: format!("config.{}", error.key()), origin, ..placed }
    })
}

/// Reads the network section. `network.stream` adds a stream lane to the configuration if it has none.
fn read_network(root: &mut Section<'_>, nodes: usize, config: &mut Config) -> Result<Network, ScenarioError> {
    let mut section = root.required("network")?.section()?;
    let share = |field: Option<Field<'_>>| field.map_or(Ok(0.0), |field| field.share());
    let network = Network {
        latency: read_latency(&section.required("latency")?)?,
        loss: share(section.optional("loss"))?,
        duplicate: share(section.optional("duplicate"))?,
        corrupt: share(section.optional("corrupt"))?,
        reorder: section.optional("reorder").map_or(Ok(Duration::ZERO), |field| field.duration())?,
        jitter: section.optional("jitter").map_or(Ok(Duration::ZERO), |field| field.duration())?,
        bursts: section.optional("bursts").map(|field| read_bursts(&field)).transpose()?,
        rate: section.optional("rate").map(|field| field.rate()).transpose()?,
        downlink: section.optional("downlink").map(|field| field.rate()).transpose()?,
        site_rate: None,
        has_zones: false,
        thin: section.optional("thin").map(|field| read_thin(&field, nodes)).transpose()?,
    };
    let site_rate = section.optional("site_rate");
    let site_rate = match (site_rate, &network.latency) {
        (Some(field), Latency::Sites { .. }) => Some(field.rate()?),
        (Some(field), _) => return Err(field.error(NEEDS_SITES)),
        (None, _) => None,
    };
    let has_zones = match (section.optional("zones"), &network.latency) {
        (Some(field), Latency::Sites { .. }) => field.boolean()?,
        (Some(field), _) => return Err(field.error(NEEDS_SITES)),
        (None, _) => false,
    };
    let has_members = root.keys().any(|key| key == "member");
    if section.optional("stream").map_or(Ok(has_members), |field| field.boolean())? {
        config.transport.stream.get_or_insert(TransportConfig::FRAME);
    }
    section.finish()?;
    Ok(Network { site_rate, has_zones, ..network })
}

fn read_thin(field: &Field<'_>, nodes: usize) -> Result<Thin, ScenarioError> {
    let mut section = field.section()?;
    let thin = Thin {
        node: read_node(&section.required("node")?, nodes)?,
        rate: section.required("rate")?.rate()?,
        buffer: section.required("buffer")?.positive()?,
    };
    section.finish()?;
    Ok(thin)
}

fn read_bursts(field: &Field<'_>) -> Result<Bursts, ScenarioError> {
    let mut section = field.section()?;
    let bursts = Bursts {
        loss: section.required("loss")?.share()?,
        lasts: section.required("lasts")?.positive()?,
        every: section.required("every")?.positive()?,
    };
    section.finish()?;
    Ok(bursts)
}

fn read_latency(field: &Field<'_>) -> Result<Latency, ScenarioError> {
    let mut section = field.section()?;
    let latencies = [
        section.optional("fixed").map(|field| field.duration().map(Latency::Fixed)),
        section.optional("uniform").map(|field| read_range(&field).map(|(from, to)| Latency::Uniform(from, to))),
        section.optional("per_pair").map(|field| read_range(&field).map(|(from, to)| Latency::PerPair(from, to))),
        section.optional("plane").map(|field| read_range(&field).map(|(from, to)| Latency::Plane(from, to))),
        section.optional("sites").map(|field| read_sites(&field, section.optional("between"))),
    ];
    section.finish()?;
    let mut latencies = latencies.into_iter().flatten();
    match (latencies.next(), latencies.next()) {
        (Some(latency), None) => latency,
        _ => Err(field.error(
            "must be one of { fixed = … }, { uniform = [from, to] }, { per_pair = [from, to] }, { plane = [from, to] } and \
             { sites = [count, …], between = [[from, to], …] }",
        )),
    }
}

fn read_sites(field: &Field<'_>, between: Option<Field<'_>>) -> Result<Latency, ScenarioError> {
    let counts = field.items()?.map(|item| item.count(1..=MAX_NODES)).collect::<Result<Vec<_>, _>>()?;
    let between = between.ok_or_else(|| field.error("needs `between`, the latencies between the sites"))?;
    let ranges = between.items()?.map(|item| read_range(&item)).collect::<Result<Vec<_>, _>>()?;
    if ranges.len() != counts.len() + 1 {
        let wanted = counts.len() + 1;
        return Err(
            between.error(format!("must be {wanted} ranges: one for each level of sites, and one within a site"))
        );
    }
    Ok(Latency::Sites { counts, between: ranges })
}

fn read_range(field: &Field<'_>) -> Result<(Duration, Duration), ScenarioError> {
    let bounds = field.items()?.map(|item| item.duration()).collect::<Result<Vec<_>, _>>()?;
    match bounds[..] {
        [from, to] if from <= to => Ok((from, to)),
        _ => Err(field.error("must be two durations, the shorter one first")),
    }
}

/// Settings of the driver section.
struct Driver {
    order: Order,
    rounds: bool,
    processing: Duration,
    receive_buffer: usize,
}

fn read_driver(root: &mut Section<'_>) -> Result<Driver, ScenarioError> {
    let mut driver =
        Driver { order: Order::Random, rounds: false, processing: Duration::ZERO, receive_buffer: SOCKET_BYTES };
    let Some(field) = root.optional("driver") else { return Ok(driver) };
    let mut section = field.section()?;
    driver.order = match section.optional("order") {
        None => Order::Random,
        Some(field) => match field.text()? {
            "inputs" => Order::Inputs,
            "timers" => Order::Timers,
            "random" => Order::Random,
            other => return Err(field.error(format!("unknown order `{other}`: use inputs, timers or random"))),
        },
    };
    driver.rounds = section.optional("rounds").map_or(Ok(false), |field| field.boolean())?;
    if let Some(field) = section.optional("processing") {
        driver.processing = field.duration()?;
    }
    if let Some(field) = section.optional("receive_buffer") {
        driver.receive_buffer = field.count(2048..=1_000_000_000)?;
    }
    section.finish()?;
    Ok(driver)
}

/// Reads the lines of a keyring, of which there are four at most.
pub(super) fn read_keyring(field: &Field<'_>) -> Result<Vec<u8>, ScenarioError> {
    let lines = field.items()?.map(|line| line.count(0..=9).map(|number| number as u8));
    let lines = lines.collect::<Result<Vec<_>, _>>()?;
    let repeats = (1..lines.len()).any(|at| lines[..at].contains(&lines[at]));
    if repeats || !(1..=4).contains(&lines.len()) {
        return Err(field.error("must be one to four different numbers of keys, or 0 for `unsealed`"));
    }
    Ok(lines)
}

fn read_join(root: &mut Section<'_>, nodes: usize, config: &Config) -> Result<Join, ScenarioError> {
    let mut join = Join { via: vec![0], every: Duration::from_millis(10), warm: false, metadata: 0 };
    let Some(field) = root.optional("join") else { return Ok(join) };
    let mut section = field.section()?;
    if let Some(field) = section.optional("via") {
        join.via = read_nodes(&field, nodes)?;
    }
    if let Some(field) = section.optional("every") {
        join.every = field.duration()?;
    }
    if let Some(field) = section.optional("metadata") {
        join.metadata = field.count(0..=config.membership.max_metadata)?;
    }
    if let Some(field) = section.optional("warm") {
        join.warm = field.boolean()?;
    }
    section.finish()?;
    Ok(join)
}

/// Reads a list of node names, which must not be empty or name a node twice.
pub(super) fn read_nodes(field: &Field<'_>, nodes: usize) -> Result<Vec<usize>, ScenarioError> {
    let mut numbers = Vec::new();
    for item in field.items()? {
        let number = read_node(&item, nodes)?;
        if numbers.contains(&number) {
            return Err(item.error(format!("n{number} is listed twice")));
        }
        numbers.push(number);
    }
    if numbers.is_empty() { Err(field.error("must name at least one node")) } else { Ok(numbers) }
}

pub(super) fn read_node(field: &Field<'_>, nodes: usize) -> Result<usize, ScenarioError> {
    let name = field.text()?;
    let digits = name.strip_prefix('n').filter(|digits| digits.bytes().all(|digit| digit.is_ascii_digit()));
    let number = digits.and_then(|digits| digits.parse::<usize>().ok()).filter(|number| *number < nodes);
    number.ok_or_else(|| field.error(format!("no node `{name}`: the nodes are n0 to n{}", nodes - 1)))
}
