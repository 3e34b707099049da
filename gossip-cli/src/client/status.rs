//! Commands `status`, `info` and `keyring`, which show the agent itself.

use gossip_api::current::RecentCoverage;
use gossip_api::current::{
    BytesByProtocol, Condition, Convergence, GetAccess, GetInfo, GetKeyring, GetStatus, Health, Lag, LimitUsage,
    MemberCounts,
};
use gossip_member::Kind;
use serde_json::Value;

use super::http::Client;
use super::reply::text;
use crate::exit::Failure;
use crate::output::{self, printable};

/// Problem kinds that suggest this agent may be cut off from some members.
const APART: [&str; 6] = ["joining", "contact", "keyring", "isolated", "no_relay", "advertise"];
/// Minimum number of samples for the line about messages. The `coverage` warning needs as many.
const MIN_SAMPLES: usize = 8;

pub(super) async fn show(client: &Client, json: bool) -> Result<(), Failure> {
    let answer = client.call(&GetStatus).await?;
    answer.show(json, |health| lines(health).iter().try_for_each(|line| output::line(&printable(line))))?;
    if answer.healthy { Ok(()) } else { Err(Failure::failed("this agent is unhealthy")) }
}

/// Whether the agent has refused keys, and still lacks them.
pub(super) async fn has_partial_view(client: &Client) -> bool {
    client.call(&GetStatus).await.is_ok_and(|health| has_problem(&health, Kind::PartialView))
}

fn has_problem(health: &Health, kind: Kind) -> bool {
    health.problems.iter().any(|problem| problem.kind == kind.name())
}

fn lines(health: &Health) -> Vec<String> {
    let Health { name, convergence, traffic, .. } = health;
    let verdict = match health.status {
        Condition::Ok => "everything is all right",
        Condition::Warning => "this agent is working, but has warnings",
        _ => "this agent is unhealthy",
    };
    let MemberCounts { alive, suspect, down, left } = health.members;
    let members = [(alive, "alive"), (suspect, "suspect"), (down, "down"), (left, "left")];
    let members = members.iter().filter(|(count, _)| *count > 0).map(|(count, status)| format!("{count} {status}"));
    let Convergence { holding, known, oldest_ms, .. } = convergence;
    let held = writes_held(health);
    let oldest = oldest_ms.map(|ms| format!("; the oldest missing write is {} old", seconds(ms))).unwrap_or_default();
    let remark = if *known <= 1 && may_miss_members(health) {
        " (this agent is alone, so it may be missing writes)"
    } else if holding < known && health.problems.is_empty() {
        " (replication is in progress)"
    } else {
        ""
    };
    let mut lines = vec![
        format!("{name}: {verdict}"),
        format!("  members      {}", members.collect::<Vec<_>>().join(", ")),
        format!("  convergence  {holding} of {known} members have {held}{oldest}{remark}"),
    ];
    for Lag { name, status, writes: count, bytes, lag_ms } in &convergence.lagging {
        let (writes, time) = (if *count == 1 { "write" } else { "writes" }, seconds(*lag_ms));
        lines.push(format!(
            "               {name} ({status}) has been missing {count} {writes} (about {bytes} bytes) for {time}"
        ));
    }
    lines.extend(coverage(health).map(|coverage| format!("  messages     {coverage}")));
    let (staleness, sent, received) =
        (seconds(convergence.staleness_ms), traffic.sent_per_second, traffic.received_per_second);
    let scope = if may_miss_members(health) { "; writes on unreachable members may be missing" } else { "" };
    lines.push(format!("  staleness    local reads are at most {staleness} stale{scope}"));
    lines.push(format!("  traffic      sent {sent} B/s, received {received} B/s on average since the start"));
    let BytesByProtocol { aggregates, broadcast, direct, map, membership, monitor } = traffic.sent_by_protocol;
    let bytes = [aggregates, broadcast, direct, map, membership, monitor];
    let total = bytes.iter().sum::<u64>().max(1);
    let names = ["aggregates", "broadcast", "direct messages", "keys", "membership", "lag monitoring"];
    let shares = names.into_iter().zip(bytes.map(|bytes| bytes * 100 / total));
    let shares = shares.filter(|(_, percent)| *percent > 0).map(|(name, percent)| format!("{name} {percent} %"));
    let shares = shares.collect::<Vec<_>>().join(", ");
    lines.extend((!shares.is_empty()).then(|| format!("               sent by protocol: {shares}")));
    lines.extend(fullest(&health.limits).map(|limit| format!("  limits       {limit}")));
    if let Some(counters) = health.limits.iter().find(|limit| limit.name == "deleted_counters" && limit.used > 0) {
        lines.push(format!(
            "               tombstones of deleted counters keep the room of {} of {} keys until garbage collection",
            counters.used, counters.max
        ));
        lines.push(
            "               if this lasts for over a minute, start or `force-leave` the members that are down".into(),
        );
    }
    let Health { expired_bytes, max_expired_bytes, .. } = health;
    if *expired_bytes > 0 {
        lines.push(format!(
            "  expired      retained expired keys use {expired_bytes} of {max_expired_bytes} bytes; at that limit the oldest are evicted, which does not block writes"
        ));
    }
    for problem in &health.problems {
        lines.push(format!("{}: {}", if problem.failure { "failure" } else { "warning" }, problem.problem));
        lines.extend(problem.age_ms.map(|ms| format!("  began: {} ago", seconds(ms))));
        lines.push(format!("  next: {}", problem.next));
    }
    lines
}

/// Whether there may be members that this agent does not hear.
fn may_miss_members(health: &Health) -> bool {
    let is_apart = health.problems.iter().any(|problem| APART.contains(&problem.kind.as_str()));
    is_apart || health.members.suspect + health.members.down > 0
}

/// Names the writes that convergence counts. Members that this agent does not hear may have written more.
pub(crate) fn writes_held(health: &Health) -> &'static str {
    if may_miss_members(health) { "all locally known writes" } else { "all writes" }
}

/// Describes the limit with the highest share in use.
fn fullest(limits: &[LimitUsage]) -> Option<String> {
    let percent = |limit: &LimitUsage| 100.0 * limit.used as f64 / limit.max.max(1) as f64;
    let limit = limits.iter().max_by(|a, b| percent(a).total_cmp(&percent(b)))?;
    Some(format!(
        "closest to its limit is {}: {} of {} ({} %)",
        limit.name,
        limit.used,
        limit.max,
        percent(limit).floor()
    ))
}

/// Describes the sampled deliveries of recent messages, if there are enough to mean something.
fn coverage(health: &Health) -> Option<String> {
    let RecentCoverage { have, asked, .. } = *health.messages.as_ref()?;
    let is_harmless_miss = have < asked && !has_problem(health, Kind::Coverage);
    let remark = if is_harmless_miss { "; an occasional miss is normal" } else { "" };
    (asked >= MIN_SAMPLES && health.members.alive > 1)
        .then(|| format!("broadcast delivery: {have} of {asked} spot checks passed{remark}"))
}

/// Milliseconds as seconds, with a tenth.
fn seconds(millis: u64) -> String {
    format!("{:.1} s", millis as f64 / 1000.0)
}

/// Prints every field that the agent sends.
pub(super) async fn info(client: &Client, json: bool) -> Result<(), Failure> {
    let answer = client.call(&GetInfo).await?;
    answer.show(json, |_| {
        let mut lines = Vec::new();
        flatten("", &answer.json, &mut lines);
        let width = lines.iter().map(|(name, _)| name.len()).max().unwrap_or_default();
        lines.iter().try_for_each(|(name, value)| output::line(&format!("{name:width$}  {}", printable(value))))
    })
}

fn flatten(prefix: &str, value: &Value, to: &mut Vec<(String, String)>) {
    match value {
        Value::Object(fields) => {
            for (name, value) in fields {
                let name = if prefix.is_empty() { name.clone() } else { format!("{prefix}.{name}") };
                flatten(&name, value, to);
            }
        }
        Value::Null => {}
        other => to.push((prefix.to_string(), text(other))),
    }
}

pub(super) async fn keyring(client: &Client, json: bool) -> Result<(), Failure> {
    let answer = client.call(&GetKeyring).await?;
    let rows: Vec<_> = answer.lines.iter().map(|line| vec![line.key.clone(), line.members.join(", ")]).collect();
    answer.show(json, |_| output::table(&["KEY", "USED BY"], &[], &rows))?;
    if answer.lines.iter().any(|line| line.key == "unsealed") {
        return Err(Failure::failed("this agent accepts packets that are not sealed (unencrypted)").hint(&answer.next));
    }
    if json {
        return Ok(());
    }
    output::line(&answer.next)?;
    // With an admin, members drop the old key automatically.
    if answer.lines.len() == 1 && client.call(&GetAccess).await.is_err() {
        output::note(
            "other members may still accept an old key; after a key rotation, ask each of them with `gossip keyring`",
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use gossip_api::current::Json as _;
    use serde_json::json;

    use super::*;

    fn text_of(health: &Value) -> String {
        lines(&Health::from_json(health).unwrap()).join("\n")
    }

    #[test]
    fn line_about_messages_alarms_only_together_with_a_warning() {
        let mut health = json!({ "members": { "alive": 3 }, "messages": { "have": 0, "asked": 1 } });
        assert!(!text_of(&health).contains("messages"));
        health["messages"] = json!({ "have": 31, "asked": 32 });
        assert!(text_of(&health).contains("31 of 32 spot checks") && text_of(&health).contains("is normal"));
        health["messages"]["have"] = 8.into();
        health["problems"] = json!([{ "kind": "coverage" }]);
        assert!(text_of(&health).contains("8 of 32 spot checks") && !text_of(&health).contains("is normal"));
    }

    #[test]
    fn an_agent_that_is_alone_after_a_restart_does_not_call_its_state_fresh() {
        let text = text_of(&json!({ "members": { "alive": 1 }, "problems": [{ "kind": "isolated" }] }));
        assert!(text.contains("stale; writes on unreachable members may be missing"), "{text}");
    }

    #[test]
    fn an_agent_that_is_cut_off_does_not_speak_for_the_writes_of_others() {
        let mut health = json!({ "members": { "alive": 3 }, "convergence": { "holding": 3, "known": 3 } });
        assert!(text_of(&health).contains("3 of 3 members have all writes"));
        health["members"] = json!({ "alive": 1, "down": 2 });
        assert!(text_of(&health).contains("3 of 3 members have all locally known writes"));
    }
}
