//! Scenarios with permanent faults (`lasting = true`): their additional events, and the faults that affect each node.

use std::fmt;
use std::time::Duration;

use gossip_core::Config;

use super::error::ScenarioError;
use super::read::read_nodes;
use super::read_member;
use super::reader::Section;
use super::spec::{Action, Barrier, Event, Groups, Kind, Member, Obstacle, Partition, Pick, Spec, Who};
use crate::config;

/// The keys of these events.
pub(super) const HANDICAPS: [&str; 3] = ["turns", "unread", "limits"];

/// A weakness of some nodes' driver or configuration. It stays until the end of the run.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Handicap {
    pub(crate) nodes: Vec<usize>,
    pub(crate) kind: HandicapKind,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum HandicapKind {
    /// The driver runs only at this interval, and sends at most `packets` each time.
    Turns { every: Duration, packets: Option<usize> },
    /// The application never reads an event.
    Unread,
    /// These values replace those of the scenario's configuration.
    Limits(toml::Table),
}

pub(super) fn read_handicap(
    key: &str,
    section: &mut Section<'_>,
    nodes: usize,
    at: Duration,
) -> Result<Handicap, ScenarioError> {
    let kind = match key {
        "turns" => HandicapKind::Turns {
            every: section.required("every")?.positive()?,
            packets: section.optional("packets").map(|field| field.count(1..=1_000_000)).transpose()?,
        },
        "unread" => HandicapKind::Unread,
        _ => {
            let field = section.required("config")?;
            if !at.is_zero() {
                return Err(field.error("cannot be changed in a running node: set at = \"0s\""));
            }
            let toml::Value::Table(table) = field.plain()? else { return Err(field.error("must be a table")) };
            config::overlay(&Config::lan(), &table).map_err(|error| field.error(error.to_string()))?;
            HandicapKind::Limits(table)
        }
    };
    Ok(Handicap { nodes: read_nodes(&section.required("nodes")?, nodes)?, kind })
}

/// Returns why an event cannot be part of a lasting scenario.
pub(super) fn misfit(action: &Action) -> Option<&'static str> {
    let is_work = matches!(action, Action::Work(work) if matches!(work.kind, Kind::Write | Kind::Message | Kind::Send));
    (!is_work && effect_of(action).is_none()).then_some(
        "cannot be checked with `lasting`: use write, message, send, or one of crash, restart, partition, pause, lag, \
         link, nat, turns, unread and limits with named nodes",
    )
}

/// Returns why an event cannot be part of a lasting scenario of whole members.
pub(super) fn member_misfit(action: &Action, member: &Member) -> Option<&'static str> {
    match action {
        Action::Handicap(_) => Some("applies only to plain nodes: remove the section [member]"),
        Action::Work(work) if work.kind == Kind::Task => None,
        Action::Operation(_) | Action::Clock(_) => read_member::misfit(action, Some(member)),
        _ => effect_of(action).is_none().then_some(
            "cannot be checked with `lasting` and [member]: use task, clock, start, stop, script, rollout, or one of \
             crash, restart, partition, pause, lag, link and nat with named nodes",
        ),
    }
}

/// The effect of a fault on its nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    Dead,
    Mute,
    Deaf,
    Lossy,
    Lagging { delay: Duration },
    CutOff,
    Paused { stop: Duration },
    Restarted,
    CrashLoop,
    Nat,
    Turns { every: Duration, packets: Option<usize> },
    Unread,
    Limits,
}

/// A fault of named nodes.
#[derive(Clone, Debug)]
pub(crate) struct Fault {
    pub(crate) nodes: Vec<usize>,
    pub(crate) effect: Effect,
    pub(crate) from: Duration,
    /// `None` if the fault stays until the end of the run.
    pub(crate) until: Option<Duration>,
}

impl Fault {
    /// Whether others may rightly declare the nodes down.
    pub(crate) fn is_outage(&self) -> bool {
        !matches!(self.effect, Effect::Nat | Effect::Turns { .. } | Effect::Unread | Effect::Limits)
    }

    /// Whether the nodes stay silent towards the healthy nodes until the end of a run of this duration.
    pub(crate) fn silences(&self, duration: Duration) -> bool {
        let is_silent = match self.effect {
            Effect::Paused { stop } => stop >= duration,
            effect => matches!(effect, Effect::Dead | Effect::Mute | Effect::CutOff),
        };
        is_silent && self.until.is_none()
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.nodes[..] {
            few @ ([_] | [_, _] | [_, _, _]) => few.iter().try_for_each(|node| write!(f, "n{node} "))?,
            many => write!(f, "{} nodes ", many.len())?,
        }
        match self.effect {
            Effect::Dead => write!(f, "dead"),
            Effect::Mute => write!(f, "mute"),
            Effect::Deaf => write!(f, "deaf"),
            Effect::Lossy => write!(f, "with a lossy link"),
            Effect::Lagging { .. } => write!(f, "lagging"),
            Effect::CutOff => write!(f, "cut off"),
            Effect::Paused { .. } => write!(f, "paused"),
            Effect::Restarted => write!(f, "restarted"),
            Effect::CrashLoop => write!(f, "in a crash loop"),
            Effect::Nat => write!(f, "behind NAT"),
            Effect::Turns { every, packets: None } => write!(f, "with a turn every {every:?}"),
            Effect::Turns { every, packets: Some(packets) } => write!(f, "sending {packets} every {every:?}"),
            Effect::Unread => write!(f, "reading no events"),
            Effect::Limits => write!(f, "with low limits"),
        }?;
        write!(f, " from {:?}", self.from)?;
        self.until.map_or(Ok(()), |until| write!(f, " to {until:?}"))
    }
}

/// Returns the effect of a fault, and its nodes. `None` for other events, and if the nodes are drawn.
fn effect_of(action: &Action) -> Option<(Effect, Vec<usize>)> {
    let named = |effect, who: &Who| match &who.pick {
        Pick::Nodes(nodes) if !who.healthy => Some((effect, nodes.clone())),
        _ => None,
    };
    match action {
        Action::Crash(who) => named(Effect::Dead, who),
        Action::Restart(restart) if restart.up.is_some() => named(Effect::CrashLoop, &restart.who),
        Action::Restart(restart) => named(Effect::Restarted, &restart.who),
        Action::Link(link) if link.egress_loss == 1.0 => named(Effect::Mute, &link.who),
        Action::Link(link) if link.ingress_loss == 1.0 => named(Effect::Deaf, &link.who),
        Action::Link(link) => named(Effect::Lossy, &link.who),
        Action::Lag(lag) => named(Effect::Lagging { delay: lag.delay }, &lag.who),
        Action::Pause(pause) => named(Effect::Paused { stop: pause.stop }, &pause.who),
        Action::Partition(Partition { groups: Groups::Nodes(groups), .. }) => Some((Effect::CutOff, groups.concat())),
        Action::Obstacle(Obstacle { barrier: Barrier::Nat { who, .. }, lasts: None }) => named(Effect::Nat, who),
        Action::Handicap(Handicap { nodes, kind }) => {
            let effect = match *kind {
                HandicapKind::Turns { every, packets } => Effect::Turns { every, packets },
                HandicapKind::Unread => Effect::Unread,
                HandicapKind::Limits(_) => Effect::Limits,
            };
            Some((effect, nodes.clone()))
        }
        _ => None,
    }
}

impl Spec {
    /// The faults of a lasting scenario, in order of time.
    pub(crate) fn faults(&self) -> Vec<Fault> {
        let fault = |event: &Event| {
            let (effect, nodes) = effect_of(&event.action)?;
            let mut fault = Fault { nodes, effect, from: event.at, until: None };
            let can_end = fault.is_outage() && !matches!(effect, Effect::Dead | Effect::CrashLoop);
            fault.until = Some(event.end()).filter(|end| can_end && *end < self.duration);
            Some(fault)
        };
        self.events.iter().filter_map(fault).collect()
    }

    /// The configuration of a node, with its own limits.
    pub(crate) fn config_of(&self, node: usize) -> Result<Config, String> {
        let mut own = self.config.clone();
        for event in &self.events {
            if let Action::Handicap(Handicap { nodes, kind: HandicapKind::Limits(table) }) = &event.action
                && nodes.contains(&node)
            {
                own = config::overlay(&own, table).map_err(|error| format!("n{node} has invalid limits: {error}"))?;
            }
        }
        Ok(own)
    }

    /// The healthy part: the nodes that have no permanent outage and can store the whole member table.
    pub(crate) fn healthy(&self) -> Vec<usize> {
        let mut outages = self.faults();
        outages.retain(|fault| fault.is_outage() && fault.until.is_none());
        let has_room = |node: &usize| self.config_of(*node).is_ok_and(|own| own.membership.max_members >= self.nodes);
        (0..self.nodes)
            .filter(|node| !outages.iter().any(|fault| fault.nodes.contains(node)))
            .filter(has_room)
            .collect()
    }

    /// Stretches a time that is meant for the preset `lan`, if members probe less often than there.
    pub(crate) fn scaled(&self, time: Duration) -> Duration {
        let ratio = self.config.membership.probe_interval.div_duration_f64(Config::lan().membership.probe_interval);
        time.mul_f64(ratio.max(1.0))
    }
}
