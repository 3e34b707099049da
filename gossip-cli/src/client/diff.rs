//! Command `diff`.

use gossip_api::current::{Compare, Cost, Diff, millis};

use super::http::Client;
use crate::args::DiffArgs;
use crate::exit::Failure;
use crate::output;

pub(super) async fn show(client: &Client, args: DiffArgs, json: bool) -> Result<(), Failure> {
    let request = Compare { member: args.peer, limit: Some(args.limit as u64), timeout_ms: Some(millis(args.timeout)) };
    let answer = client.call(&request).await?;
    let rows = rows(&answer);
    if json {
        output::json(&answer.json)?;
    } else if !rows.is_empty() {
        output::table(&["KEY", "HERE", "THERE"], &[], &rows)?;
    }
    let peer = output::printable(&answer.member);
    if answer.equal {
        return if json { Ok(()) } else { output::line(&format!("the same as {peer}: {}", cost(&answer))) };
    }
    if !json {
        output::line(&cost(&answer))?;
    }
    let Diff { only_here: here, only_there: there, different, .. } = *answer;
    let least = if answer.complete { "" } else { "at least " };
    Err(Failure::differs(format!(
        "{least}{} keys differ from {peer}: {here} only here, {there} only there, \
         {different} with different latest writes",
        here + there + different
    ))
    .hint("the missing writes have now been exchanged; run the command again to see what still differs"))
}

/// Returns a table row for each key that differs.
fn rows(answer: &Diff) -> Vec<Vec<String>> {
    let side = |versions: &[String]| if versions.is_empty() { "-".to_string() } else { versions.join(" ") };
    answer.keys.iter().map(|key| vec![key.key.clone(), side(&key.here), side(&key.there)]).collect()
}

/// Describes how the difference was found, and the traffic that this took.
fn cost(Diff { way, time_ms, comparison, exchange, .. }: &Diff) -> String {
    let of = |Cost { bytes_sent, packets_sent, bytes_received, packets_received }: &Cost| {
        format!("{bytes_sent} bytes in {packets_sent} packets sent, {bytes_received} in {packets_received} received")
    };
    let found = format!("found by {way} in {time_ms:?} ms: {}", of(comparison));
    let exchanged = exchange.packets_sent > 0 || exchange.packets_received > 0;
    if exchanged { format!("{found}; exchanged: {}", of(exchange)) } else { found }
}

#[cfg(test)]
mod tests {
    use gossip_api::current::Json as _;
    use serde_json::json;

    use super::*;

    #[test]
    fn keys_of_one_side_have_a_dash_on_the_other() {
        let answer = json!({ "keys": [{ "key": "a", "here": ["1.2.3"], "there": [] },
            { "key": "b", "here": ["1.2.3", "1.2.4"], "there": ["5.6.7"] }] });
        assert_eq!(rows(&Diff::from_json(&answer).unwrap()), [["a", "1.2.3", "-"], ["b", "1.2.3 1.2.4", "5.6.7"]]);
        assert!(rows(&Diff::default()).is_empty());
    }
}
