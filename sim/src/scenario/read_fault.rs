//! Reads the fault events of a scenario.

use std::time::Duration;

use super::error::ScenarioError;
use super::read::read_nodes;
use super::reader::{Field, Section};
use super::spec::{
    Action, Behaviour, Byzantine, Churn, Clock, Groups, Jump, Lag, Link, Partition, Pause, Pick, Restart, State, Who,
};

/// Default age of an `old` snapshot.
const OLD: Duration = Duration::from_secs(60);

/// Reads the table of the fault event `key`.
pub(super) fn read_fault(
    key: &str,
    section: &mut Section<'_>,
    nodes: usize,
    at: Duration,
) -> Result<Action, ScenarioError> {
    Ok(match key {
        "crash" => Action::Crash(read_who(section, nodes)?),
        "leave" => Action::Leave(read_who(section, nodes)?),
        "restart" => Action::Restart(read_restart(section, nodes, at)?),
        "partition" => Action::Partition(read_partition(section, nodes)?),
        "pause" => Action::Pause(read_pause(section, nodes)?),
        "lag" => Action::Lag(read_lag(section, nodes)?),
        "link" => Action::Link(read_link(section, nodes)?),
        "clock" => Action::Clock(read_clock(section, nodes, at)?),
        "full" => Action::Full { who: read_who(section, nodes)?, lasts: section.required("lasts")?.duration()? },
        "slow_disk" => {
            let who = read_who(section, nodes)?;
            let lasts = section.required("lasts")?.duration()?;
            let takes = section.optional("takes").map_or(Ok(lasts), |field| field.positive())?;
            Action::SlowDisk { who, takes, lasts }
        }
        "churn" => Action::Churn(read_churn(section)?),
        _ => Action::Byzantine(read_byzantine(section, nodes)?),
    })
}

pub(super) fn read_who(section: &mut Section<'_>, nodes: usize) -> Result<Who, ScenarioError> {
    let named = section.optional("nodes").map(|field| read_nodes(&field, nodes).map(Pick::Nodes));
    let count = section.optional("count").map(|field| field.count(1..=nodes).map(Pick::Count));
    let fraction = section.optional("fraction").map(|field| match field.share()? {
        0.0 => Err(field.error("must be more than 0")),
        fraction => Ok(Pick::Fraction(fraction)),
    });
    let healthy = section.optional("of").map_or(Ok(false), |field| match field.text()? {
        "live" => Ok(false),
        "healthy" => Ok(true),
        other => Err(field.error(format!("unknown kind of nodes `{other}`: use live or healthy"))),
    })?;
    let mut ways = [named, count, fraction].into_iter().flatten();
    match (ways.next(), ways.next()) {
        (Some(pick), None) => Ok(Who { pick: pick?, healthy }),
        _ => Err(section.error("", "must say who, once: nodes = [\"n3\"], count = 5 or fraction = 0.1".to_owned())),
    }
}

fn read_restart(section: &mut Section<'_>, nodes: usize, at: Duration) -> Result<Restart, ScenarioError> {
    let who = read_who(section, nodes)?;
    let down_field = section.required("down")?;
    let down = down_field.duration()?;
    // A generation is a wall-clock time in milliseconds, so two lives must not start in the same millisecond.
    if down < Duration::from_millis(1) {
        return Err(down_field.error("must be at least 1ms"));
    }
    let spread = section.optional("spread").map_or(Ok(Duration::ZERO), |field| field.duration())?;
    let age = section.optional("age").map_or(Ok(OLD), |field| field.positive())?;
    let state = match section.optional("state") {
        None => State::Lost,
        Some(field) => match field.text()? {
            "lost" => State::Lost,
            "kept" => State::Kept,
            "damaged" => State::Damaged,
            "old" if at < age => {
                let seconds = age.as_secs_f64();
                return Err(field.error(format!("a snapshot that is {seconds} s old cannot exist before {seconds} s")));
            }
            "old" => State::Old(age),
            other => return Err(field.error(format!("unknown state `{other}`: use lost, kept or old"))),
        },
    };
    let up = section.optional("up").map(|field| field.positive()).transpose()?;
    let resets_clock = section.optional("reset_clock").map_or(Ok(false), |field| field.boolean())?;
    Ok(Restart { who, down, spread, state, up, resets_clock })
}

fn read_partition(section: &mut Section<'_>, nodes: usize) -> Result<Partition, ScenarioError> {
    let groups = read_groups(&section.required("groups")?, nodes)?;
    Ok(Partition { groups, lasts: section.required("lasts")?.duration()? })
}

pub(super) fn read_groups(field: &Field<'_>, nodes: usize) -> Result<Groups, ScenarioError> {
    if field.text().is_ok_and(|text| text == "each") {
        return Ok(Groups::Each);
    }
    let lists = field.items()?.filter(Field::is_list).count();
    match field.items()?.count() {
        0 => Err(field.error("must list at least one group")),
        count if lists == count => read_lists(field, nodes).map(Groups::Nodes),
        _ if lists == 0 => read_fractions(field).map(Groups::Fractions),
        _ => Err(field.error("must be all fractions or all lists of nodes")),
    }
}

fn read_lists(field: &Field<'_>, nodes: usize) -> Result<Vec<Vec<usize>>, ScenarioError> {
    let mut seen = vec![false; nodes];
    let mut lists = Vec::new();
    for item in field.items()? {
        let list = read_nodes(&item, nodes)?;
        for number in &list {
            if std::mem::replace(&mut seen[*number], true) {
                return Err(item.error(format!("n{number} is in two groups")));
            }
        }
        lists.push(list);
    }
    Ok(lists)
}

fn read_fractions(field: &Field<'_>) -> Result<Vec<f64>, ScenarioError> {
    let fractions = field.items()?.map(|item| item.share()).collect::<Result<Vec<_>, _>>()?;
    // Rounding may lift a sum such as 0.1 + 0.2 + 0.7 slightly above 1.
    if fractions.iter().sum::<f64>() <= 1.0 + 1e-9 {
        Ok(fractions)
    } else {
        Err(field.error("the fractions add up to more than the whole cluster"))
    }
}

fn read_pause(section: &mut Section<'_>, nodes: usize) -> Result<Pause, ScenarioError> {
    let who = read_who(section, nodes)?;
    let stop = section.required("stop")?.positive()?;
    let run = section.required("run")?.positive()?;
    Ok(Pause { who, stop, run, lasts: section.required("lasts")?.duration()? })
}

fn read_lag(section: &mut Section<'_>, nodes: usize) -> Result<Lag, ScenarioError> {
    let who = read_who(section, nodes)?;
    let delay = section.required("delay")?.positive()?;
    Ok(Lag { who, delay, lasts: section.required("lasts")?.duration()? })
}

fn read_link(section: &mut Section<'_>, nodes: usize) -> Result<Link, ScenarioError> {
    let who = read_who(section, nodes)?;
    let mut loss = |key| section.optional(key).map_or(Ok(0.0), |field| field.share());
    let (egress_loss, ingress_loss) = (loss("egress_loss")?, loss("ingress_loss")?);
    if egress_loss == 0.0 && ingress_loss == 0.0 {
        return Err(section.error("", "must lose something: set egress_loss or ingress_loss above 0".to_owned()));
    }
    Ok(Link { who, egress_loss, ingress_loss, lasts: section.required("lasts")?.duration()? })
}

fn read_clock(section: &mut Section<'_>, nodes: usize, at: Duration) -> Result<Clock, ScenarioError> {
    let who = read_who(section, nodes)?;
    let wall = section.optional("wall").map(|field| field.jump().map(Jump::Wall));
    let monotonic = section.optional("monotonic").map(|field| match field.jump()? {
        back if at.as_micros() < u128::from(back.min(0).unsigned_abs()) => {
            Err(field.error("sets the clock back to before the beginning of the run"))
        }
        jump => Ok(Jump::Monotonic(jump)),
    });
    match (wall, monotonic) {
        (Some(jump), None) | (None, Some(jump)) => Ok(Clock { who, jump: jump? }),
        _ => Err(section.error("", "must say which clock, once: wall = \"+10m\" or monotonic = \"+1h\"".to_owned())),
    }
}

fn read_churn(section: &mut Section<'_>) -> Result<Churn, ScenarioError> {
    let per_minute = section.required("per_minute")?.share()?;
    Ok(Churn { per_minute, lasts: section.required("lasts")?.duration()? })
}

fn read_byzantine(section: &mut Section<'_>, nodes: usize) -> Result<Byzantine, ScenarioError> {
    let who = read_who(section, nodes)?;
    let field = section.required("behaviour")?;
    let behaviour = match field.text()? {
        "forge" => Behaviour::ForgeSuspicion,
        "forge_down" => Behaviour::ForgeVerdict,
        "lie" | "drop" | "replay" | "flood" => return Err(field.not_built()),
        other => return Err(field.error(format!("unknown behaviour `{other}`: use forge or forge_down"))),
    };
    let lasts = section.optional("lasts").map(|field| field.duration()).transpose()?;
    Ok(Byzantine { who, behaviour, lasts })
}
