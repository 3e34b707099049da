//! Aggregates over the values that the live members contribute.

use gossip_core::aggregate::{Aggregate, AggregateError, Contribution, Numbers, Quality, Texts, Values};
use gossip_core::{Member, Node};
use hyper::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};
use std::net::SocketAddr;

use super::answer::Answer;
use super::error::{ApiError, of_key};
use super::names::name_of;
use super::prometheus::Page;
use super::request::{Body, Query};
use super::state::State;
use crate::profile::Profile;

/// Quantiles that every answer has.
const SHARES: [f64; 4] = [0.5, 0.9, 0.99, 0.999];
/// Number of bins of a histogram.
const BINS: usize = 10;
/// Maximum number of aggregates among the metrics.
const MAX_METRICS: usize = 100;
/// Default number of values in `top`.
const TOP: u64 = 10;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Contribute {
    name: String,
    value: Given,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Given {
    Number(f64),
    Text(String),
}

/// Shows one aggregate, or the names of all.
pub(super) fn show(state: &State, query: Option<&str>) -> Result<Answer, ApiError> {
    let query = Query::parse(query, &["name", "by", "quantile", "top"])?;
    let Some(name) = query.one("name") else { return Ok(all(state).into()) };
    let share = |text: &str| text.parse().ok().filter(|share| (0.0..=1.0).contains(share));
    let wrong = |text: &str| ApiError::input(format!("`quantile` must be a number from 0 to 1, not `{text}`"));
    let more =
        query.all("quantile").map(|text| share(text).ok_or_else(|| wrong(text))).collect::<Result<Vec<f64>, _>>()?;
    let shares = if more.is_empty() { SHARES.to_vec() } else { more };
    let top = usize::try_from(query.number("top")?.unwrap_or(TOP)).unwrap_or(usize::MAX);
    state.handle.with(|node, _| {
        let aggregates = node.aggregates();
        let member = |id| name_of(&node.members(), id);
        let shown = |aggregate: &Aggregate| match &aggregate.values {
            Values::Numbers(numbers) => of_numbers(numbers, aggregate.quality, &shares, top, &member),
            Values::Texts(texts) => of_texts(texts, aggregate.quality, top),
        };
        let whole = aggregates.get(name).map_err(|error| refused(name, error))?;
        let mut answer = shown(&whole);
        answer["name"] = name.into();
        if let Some(tag) = query.one("by") {
            let groups = aggregates.grouped(name, |member| group_of(member, tag));
            let groups = groups.map_err(|error| refused(name, error))?;
            let with_name = |(group, aggregate): (String, Aggregate)| {
                let mut answer = shown(&aggregate);
                answer["group"] = group.into();
                answer
            };
            answer["groups"] = groups.into_iter().map(with_name).collect();
        }
        Ok(answer.into())
    })
}

/// Sets the value that this agent contributes.
pub(super) async fn contribute(state: &State, body: Body) -> Result<Answer, ApiError> {
    let Contribute { name, value } = body.json().await?;
    let value = match value {
        Given::Number(number) => Contribution::Number(number),
        Given::Text(text) => Contribution::Text(text),
    };
    let done = state.handle.with(|node, now| node.aggregates_mut(now).contribute(&name, &value));
    done.map_err(|error| refused(&name, error))?;
    Ok(json!({ "name": name, "contributed": true }).into())
}

/// Withdraws this agent's value.
pub(super) fn withdraw(state: &State, query: Option<&str>) -> Result<Answer, ApiError> {
    let query = Query::parse(query, &["name"])?;
    let name = query.required("name")?;
    let done = state.handle.with(|node, now| node.aggregates_mut(now).withdraw(name));
    done.map_err(|error| match error {
        AggregateError::Unknown => ApiError::not_found(format!("this agent contributes nothing to {name:?}")),
        other => refused(name, other),
    })?;
    Ok(json!({ "name": name, "contributed": false }).into())
}

fn all(state: &State) -> Value {
    state.handle.with(|node, _| {
        let aggregates = node.aggregates();
        let row = |name: String| {
            let aggregate = aggregates.get(&name).ok()?;
            let kind = if matches!(aggregate.values, Values::Numbers(_)) { "number" } else { "text" };
            Some(with_quality(json!({ "name": name, "type": kind }), aggregate.quality))
        };
        json!({ "aggregates": aggregates.names().into_iter().filter_map(row).collect::<Vec<_>>() })
    })
}

/// Adds all aggregates to the metrics, each with its quality: numbers as a summary, and the most frequent texts.
pub(super) fn metrics(node: &Node<SocketAddr>, page: &mut Page) {
    let aggregates = node.aggregates();
    let named = |name: String| Some((aggregates.get(&name).ok()?, name));
    let all: Vec<(Aggregate, String)> = aggregates.names().into_iter().take(MAX_METRICS).filter_map(named).collect();
    let numbers = || all.iter().filter_map(|(aggregate, name)| Some((aggregate.values.numbers()?, name.as_str())));
    page.family("aggregate", "summary", "Numbers that the live members contribute. Sum and count may fall.");
    for (numbers, name) in numbers() {
        for (share, label) in SHARES.iter().zip(["0.5", "0.9", "0.99", "0.999"]) {
            let labels = [("name", name), ("quantile", label)];
            page.labelled("aggregate", &labels, numbers.quantile(*share).unwrap_or(f64::NAN));
        }
        page.labelled("aggregate_sum", &[("name", name)], numbers.sum());
        page.labelled("aggregate_count", &[("name", name)], numbers.count());
    }
    // Prometheus takes the sum and the count of a summary for counters, so both are gauges, too.
    page.family("aggregate_summed", "gauge", "Sum of the numbers that the live members contribute now.");
    numbers().for_each(|(numbers, name)| page.labelled("aggregate_summed", &[("name", name)], numbers.sum()));
    page.family("aggregate_counted", "gauge", "Count of the numbers that the live members contribute now.");
    numbers().for_each(|(numbers, name)| page.labelled("aggregate_counted", &[("name", name)], numbers.count()));
    let mut gauge = |metric: &str, help: &str, value: &dyn Fn(&Quality) -> f64| {
        page.family(metric, "gauge", help);
        all.iter().for_each(|(it, name)| page.labelled(metric, &[("name", name)], value(&it.quality)));
    };
    gauge("aggregate_error", "Expected relative error of sum and count; 0 if they are exact.", &|it| it.error);
    gauge("aggregate_covered", "Live members whose value is in the aggregate.", &|it| it.covered as f64);
    gauge("aggregate_refused", "Live members whose value is of another type or not valid.", &|it| it.refused as f64);
    gauge("aggregate_age_seconds", "Age of the oldest value in the aggregate.", &|it| it.oldest.as_secs_f64());
    page.family("aggregate_texts", "gauge", "Live members that contribute a text, for the most frequent texts.");
    for (aggregate, name) in &all {
        let Values::Texts(texts) = &aggregate.values else { continue };
        for (text, count) in texts.top(TOP as usize) {
            page.labelled("aggregate_texts", &[("name", name), ("text", text)], count);
        }
    }
}

/// The zone of a member, or the value of one of its tags.
fn group_of(member: &Member<'_, SocketAddr>, tag: &str) -> String {
    let tagged = Profile::decode(member.id, member.metadata).tags.remove(tag);
    let zone = || if tag == "zone" { String::from_utf8_lossy(member.zone).into_owned() } else { String::new() };
    tagged.unwrap_or_else(zone)
}

fn of_numbers(
    numbers: &Numbers,
    quality: Quality,
    shares: &[f64],
    top: usize,
    member: &dyn Fn(gossip_core::NodeId) -> String,
) -> Value {
    let quantile = |share: &f64| json!({ "share": share, "value": numbers.quantile(*share) });
    let answer = json!({
        "type": "number",
        "count": numbers.count(),
        "sum": numbers.sum(),
        "mean": numbers.mean(),
        "min": numbers.min(),
        "max": numbers.max(),
        "deviation": numbers.deviation(),
        "distinct": numbers.distinct(),
        "quantiles": shares.iter().map(quantile).collect::<Vec<_>>(),
        "top": numbers.top(top).map(|(id, value)| json!({ "member": member(id), "value": value })).collect::<Vec<_>>(),
        "histogram": numbers
            .histogram(BINS)
            .iter()
            .map(|bin| json!({ "from": bin.from, "to": bin.to, "count": bin.count }))
            .collect::<Vec<_>>(),
    });
    with_quality(answer, quality)
}

fn of_texts(texts: &Texts, quality: Quality, top: usize) -> Value {
    let top = texts.top(top);
    let top = top.iter().map(|(text, count)| json!({ "value": text, "count": count })).collect::<Vec<_>>();
    with_quality(json!({ "type": "text", "count": texts.count(), "distinct": texts.distinct(), "top": top }), quality)
}

fn with_quality(mut answer: Value, quality: Quality) -> Value {
    answer["quality"] = json!({
        "error": quality.error,
        "quantile_error": quality.quantile_error,
        "distinct_error": quality.distinct_error,
        "covered": quality.covered,
        "known": quality.known,
        "refused": quality.refused,
        "oldest_ms": u64::try_from(quality.oldest.as_millis()).unwrap_or(u64::MAX),
    });
    answer
}

fn refused(name: &str, error: AggregateError) -> ApiError {
    match error {
        AggregateError::Kv(error) => of_key(name, error),
        AggregateError::Unknown => ApiError::not_found(format!("the aggregate {name:?}: {error}"))
            .hint("`gossip aggregate` lists all names; `gossip contribute NAME VALUE` adds this agent's value"),
        AggregateError::OtherType => ApiError::failed(format!("the aggregate {name:?}: {error}"))
            .with_status(StatusCode::CONFLICT)
            .hint("choose another name, or use `gossip contribute --text` for a text that looks like a number"),
        _ => ApiError::input(format!("the aggregate {name:?}: {error}")),
    }
}
