//! Explanations of members' statuses, for `gossip members --why`.

use std::time::Duration;

use gossip_api::current::{Member, Status};

/// Returns a table row with a member's name, status and explanation.
pub(super) fn row(member: &Member) -> Vec<String> {
    vec![member.name.clone(), member.status.to_string(), why(member)]
}

/// Explains in a sentence why a member has its status.
fn why(member: &Member) -> String {
    let why = member.why.clone().unwrap_or_default();
    let ago = |ms: Option<u64>| ms.map(|ms| format!("{} ago", age(Duration::from_millis(ms))));
    let verdict = why.verdict.map(|verdict| {
        let mut sentence =
            format!("held down (declared failed) {}, by {}", ago(why.down_ms).unwrap_or_default(), verdict.by.name);
        if let Some(accused) = verdict.accused {
            sentence += &format!("; first accused by {}", accused.name);
        }
        let confirmed: Vec<String> = verdict.confirmed.into_iter().map(|person| person.name).collect();
        if confirmed.is_empty() {
            sentence
        } else {
            sentence + &format!("; no answer to probes from {}", confirmed.join(", "))
        }
    });
    let heard = || {
        let pinged =
            ago(why.pinged_ms).map_or("no ping received from it".into(), |ago| format!("its last ping arrived {ago}"));
        let answers = why.round_trip_us.map(|us| age(Duration::from_micros(us)));
        answers.map_or(pinged.clone(), |time| format!("{pinged}; it answers within {time}"))
    };
    match (member.status, verdict) {
        _ if member.local => "this agent".into(),
        (Status::Left, Some(verdict)) => format!("marked as left; before, {verdict}"),
        (Status::Left, None) => "it left the cluster".into(),
        (Status::Suspect, _) => {
            format!("not responding to this agent, which is probing it through other members; {}", heard())
        }
        (Status::Down, None) => "known before this agent restarted, but not seen since".into(),
        (_, Some(verdict)) => verdict,
        (_, None) => heard(),
    }
}

/// Formats a time in a suitable unit: 840 µs, 12 ms, 3.4 s, 5 min, 2 h 10 min, 3 d.
fn age(time: Duration) -> String {
    let (seconds, minutes, hours) = (time.as_secs_f64(), time.as_secs() / 60, time.as_secs() / 3600);
    match () {
        () if time.as_millis() < 1 => format!("{} µs", time.as_micros()),
        () if seconds < 1.0 => format!("{} ms", time.as_millis()),
        () if seconds < 10.0 => format!("{seconds:.1} s"),
        () if minutes < 2 => format!("{} s", time.as_secs()),
        () if hours < 2 => format!("{minutes} min"),
        () if hours < 48 => format!("{hours} h {} min", minutes % 60),
        () => format!("{} d", hours / 24),
    }
}

#[cfg(test)]
mod tests {
    use gossip_api::current::Json as _;
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn a_time_is_said_as_people_say_it() {
        let sentence = [
            (Duration::from_micros(840), "840 µs"),
            (Duration::from_millis(12), "12 ms"),
            (Duration::from_millis(3_449), "3.4 s"),
            (Duration::from_secs(90), "90 s"),
            (Duration::from_secs(300), "5 min"),
            (Duration::from_secs(7_800), "2 h 10 min"),
            (Duration::from_secs(300_000), "3 d"),
        ];
        sentence.iter().for_each(|(time, text)| assert_eq!(age(*time), *text));
    }

    #[test]
    fn the_reason_names_who_decided_who_accused_and_who_got_no_answer() {
        let why = |member: &Value| why(&Member::from_json(member).unwrap());
        let person = |name: &str| json!({ "name": name, "id": "0" });
        let verdict = json!({ "by": person("b"), "accused": person("c"), "confirmed": [person("b"), person("c")] });
        let mut member = json!({ "status": "down", "local": false, "why": { "verdict": verdict, "down_ms": 12_000 } });
        assert_eq!(
            why(&member),
            "held down (declared failed) 12 s ago, by b; first accused by c; no answer to probes from b, c"
        );
        member["status"] = "left".into();
        assert!(why(&member).starts_with("marked as left; before, held down (declared failed) 12 s ago"));
        member["why"] = json!({ "verdict": null, "pinged_ms": 900, "round_trip_us": 250 });
        assert_eq!(why(&member), "it left the cluster");
        member["status"] = "alive".into();
        assert_eq!(why(&member), "its last ping arrived 900 ms ago; it answers within 250 µs");
    }
}
