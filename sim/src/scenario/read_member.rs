//! Parses the `[member]` section and the workload events of scenarios with full members.

use std::num::NonZeroU32;
use std::time::Duration;

use super::error::ScenarioError;
use super::lifecycle::{Contacts, Operation, Renewal, read_setup};
use super::read::read_nodes;
use super::read_event::{read_actors, read_repetition};
use super::reader::{Field, Section};
use super::spec::{Action, From, Kind, Member, Restart, State, Work};

/// The keys of the workloads' events.
pub(super) const WORKS: [(&str, Kind); 11] = [
    ("committee", Kind::Committee),
    ("lock", Kind::Lock),
    ("agreed", Kind::Agreed),
    ("proposal", Kind::Proposal),
    ("task", Kind::Task),
    ("write", Kind::Write),
    ("message", Kind::Message),
    ("expiring", Kind::Expiring),
    ("restore", Kind::Restore),
    ("send", Kind::Send),
    ("delete", Kind::Delete),
];
/// Maximum drift of a clock. Leases allow for rates that differ by 2 %.
const MAX_DRIFT: f64 = 0.01;

pub(super) fn read_member(field: &Field<'_>, nodes: usize) -> Result<Member, ScenarioError> {
    let mut section = field.section()?;
    let key_pairs = section.optional("key_pairs").map_or(Ok(false), |field| field.boolean())?;
    let disk = section.optional("disk").map_or(Ok(Duration::from_millis(5)), |field| field.duration())?;
    let drift = section.optional("drift").map_or(Ok(0.0), |field| match field.share()? {
        drift if drift < MAX_DRIFT => Ok(drift),
        _ => Err(field.error(format!("must be below {MAX_DRIFT}: leases are not safe with a larger drift"))),
    })?;
    let horizons = section.optional("horizons").map_or(Ok(1), |field| field.count(1..=3600))?;
    let horizons = NonZeroU32::new(horizons as u32).unwrap_or(NonZeroU32::MIN);
    let task_memory = section.optional("task_memory").map(|field| field.count(1000..=1 << 30)).transpose()?;
    let setup = read_setup(&mut section, nodes)?;
    section.finish()?;
    Ok(Member { key_pairs, disk, drift, horizons, task_memory, setup })
}

pub(super) fn read_work(kind: Kind, section: &mut Section<'_>, nodes: usize) -> Result<Work, ScenarioError> {
    let on = section.optional("on").map_or(Ok(From::Random), |field| read_actors(&field, nodes))?;
    let (times, every) = read_repetition(section)?;
    let seats = if kind == Kind::Committee { read_nodes(&section.required("seats")?, nodes)? } else { Vec::new() };
    let mut field = |key, kinds: &[Kind]| kinds.contains(&kind).then(|| section.optional(key)).flatten();
    let longest = match kind {
        Kind::Agreed => 8192,
        Kind::Task => 16 << 20,
        _ => 60_000,
    };
    let bytes = field("bytes", &[Kind::Agreed, Kind::Task, Kind::Write, Kind::Message, Kind::Send]);
    let names = field("names", &[Kind::Lock, Kind::Agreed, Kind::Write]);
    let lasts = field("lasts", &[Kind::Lock, Kind::Proposal, Kind::Task, Kind::Expiring, Kind::Restore]);
    Ok(Work {
        kind,
        on,
        times,
        every,
        seats,
        bytes: bytes.map_or(Ok(32), |field| field.count(8..=longest))?,
        names: names.map_or(Ok(2), |field| field.count(1..=1000))?,
        lasts: lasts.map_or(Ok(Duration::from_secs(2)), |field| field.duration())?,
        once: field("once", &[Kind::Task]).map_or(Ok(false), |field| field.boolean())?,
        waits: field("waits", &[Kind::Task]).map_or(Ok(Duration::ZERO), |field| field.duration())?,
        delay: field("delay", &[Kind::Task]).map_or(Ok(Duration::ZERO), |field| field.duration())?,
        retries: field("retries", &[Kind::Task]).map_or(Ok(2), |field| field.count(0..=255))? as u8,
        cancels: field("cancels", &[Kind::Task]).map_or(Ok(0.0), |field| field.share())?,
        needs_network: field("needs_network", &[Kind::Task]).map_or(Ok(false), |field| field.boolean())?,
        fails: field("fails", &[Kind::Task]).map_or(Ok(0.05), |field| field.share())?,
        varies: field("varies", &[Kind::Task]).map_or(Ok(false), |field| field.boolean())?,
        ordered: field("ordered", &[Kind::Message]).map_or(Ok(false), |field| field.boolean())?,
        byzantine: field("byzantine", &[Kind::Committee]).map_or(Ok(false), |field| field.boolean())?,
    })
}

/// Returns why an event does not suit the kind of the scenario's nodes.
pub(super) fn misfit(action: &Action, member: Option<&Member>) -> Option<&'static str> {
    let state = if let Action::Restart(restart) = action { Some(restart.state) } else { None };
    match (action, member) {
        (Action::Handicap(_) | Action::Restart(Restart { up: Some(_), .. }), _) => Some("needs `lasting = true`"),
        (Action::Work(_) | Action::Full { .. } | Action::SlowDisk { .. } | Action::Operation(_), None) => {
            Some("requires full members: add the section [member]")
        }
        (_, None) => {
            (state == Some(State::Damaged)).then_some("`damaged` requires full members: add the section [member]")
        }
        (Action::Restart(Restart { resets_clock: true, .. }), Some(_)) => {
            Some("`reset_clock` applies only to plain nodes: full members get a new clock at every start")
        }
        (Action::Work(work), Some(member)) if work.byzantine && !member.key_pairs => Some("requires member.key_pairs"),
        (Action::Operation(Operation::Rollout { renews: Renewal::Name, .. }), Some(member))
            if member.setup.contacts != Contacts::Service =>
        {
            Some("replaces all contacts: set member.contacts = \"service\"")
        }
        (Action::Broadcast(_) | Action::Kv(_), _) => {
            Some("applies only to plain nodes: with full members, use `message` and `write`")
        }
        (Action::Leave(_) | Action::Churn(_) | Action::Byzantine(_) | Action::Subscribe(_), _) => {
            Some("applies only to plain nodes: remove the section [member]")
        }
        _ => None,
    }
}
