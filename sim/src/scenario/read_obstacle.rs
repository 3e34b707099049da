//! Reads the events that keep nodes from reaching each other directly.

use std::time::Duration;

use super::error::ScenarioError;
use super::read::read_nodes;
use super::read_fault::{read_groups, read_who};
use super::reader::Section;
use super::spec::{Barrier, Nat, NatKind, Obstacle};

/// The keys of these events.
pub(super) const OBSTACLES: [&str; 4] = ["cut", "nat", "tcp_only", "move"];
/// Default lifetime of an unused mapping. Linux has this one, and few routers have a shorter one.
const EXPIRES: Duration = Duration::from_secs(30);

pub(super) fn read_obstacle(key: &str, section: &mut Section<'_>, nodes: usize) -> Result<Obstacle, ScenarioError> {
    let barrier = match key {
        "cut" => Barrier::Cut {
            groups: read_groups(&section.required("groups")?, nodes)?,
            except: section.optional("except").map_or(Ok(Vec::new()), |field| read_nodes(&field, nodes))?,
            one_way: flag(section, "one_way")?,
        },
        "nat" => {
            let expires = section.optional("expires").map_or(Ok(EXPIRES), |field| field.positive())?;
            let nat = Nat { kind: read_kind(section)?, expires };
            Barrier::Nat { who: read_who(section, nodes)?, nat, shared: flag(section, "shared")? }
        }
        "tcp_only" => Barrier::TcpOnly { who: read_who(section, nodes)?, sends_udp: flag(section, "sends_udp")? },
        _ => return Ok(Obstacle { barrier: Barrier::Move(read_who(section, nodes)?), lasts: None }),
    };
    Ok(Obstacle { barrier, lasts: section.optional("lasts").map(|field| field.duration()).transpose()? })
}

fn read_kind(section: &mut Section<'_>) -> Result<NatKind, ScenarioError> {
    let Some(field) = section.optional("kind") else { return Ok(NatKind::Strict) };
    match field.text()? {
        "strict" => Ok(NatKind::Strict),
        "keeps-ports" => Ok(NatKind::KeepsPorts),
        "one-to-one" => Ok(NatKind::OneToOne),
        "firewall" => Ok(NatKind::Firewall),
        _ => Err(field.error("must be \"strict\", \"keeps-ports\", \"one-to-one\" or \"firewall\"")),
    }
}

fn flag(section: &mut Section<'_>, key: &'static str) -> Result<bool, ScenarioError> {
    section.optional(key).map_or(Ok(false), |field| field.boolean())
}
