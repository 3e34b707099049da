//! Aggregates over the values that the live members contribute.

use gossip_api::current::{
    self as api, AggregateName, AggregateType, Aggregates, Bin, Contribute, Contributed, GetAggregates,
};
use gossip_api::current::{Quantile, Summary, TopNumber, TopText, millis};
use gossip_core::aggregate::{Aggregate, AggregateError, Contribution, Quality, Values};
use gossip_core::{Member, Members};
use gossip_mesh::internal::MeshExt as _;
use hyper::StatusCode;
use std::net::SocketAddr;

use crate::agent::api::error::{ApiError, of_key};
use crate::agent::api::gate;
use crate::agent::api::names::name_of;
use crate::agent::api::state::State;
use crate::profile::Profile;

/// Quantiles that every answer has.
const SHARES: [f64; 4] = [0.5, 0.9, 0.99, 0.999];
/// Number of bins of a histogram.
const BINS: usize = 10;
/// Default number of values in `top`.
const TOP: u64 = 10;

/// Shows one aggregate, or the names of all.
pub(crate) async fn show(state: &State, request: &GetAggregates) -> Result<Aggregates, ApiError> {
    gate::await_keys(state).await?;
    let Some(name) = &request.name else { return Ok(all(state)) };
    state.handle.inspect(|node, _| {
        let (aggregates, members) = (node.aggregates(), node.members());
        let whole = aggregates.get(name).map_err(|error| refused(name, error))?;
        let groups = request.by.as_deref().map(|tag| aggregates.grouped(name, |member| group_of(member, tag)));
        let of_group = |(group, aggregate): (String, Aggregate)| {
            shown(&aggregate, Summary { group: Some(group), ..Summary::default() }, request, &members)
        };
        let groups = groups.transpose().map_err(|error| refused(name, error))?;
        let groups = groups.map(|groups| groups.into_iter().map(of_group).collect());
        let summary = Summary { name: Some(name.clone()), groups, ..Summary::default() };
        Ok(Aggregates::One(Box::new(shown(&whole, summary, request, &members))))
    })
}

/// Sets the value that this agent contributes.
pub(crate) fn contribute(state: &State, Contribute { name, value }: Contribute) -> Result<Contributed, ApiError> {
    let value = match value {
        api::Contribution::Number(number) => Contribution::Number(number),
        api::Contribution::Text(text) => Contribution::Text(text),
    };
    let done = state.mesh.try_contribute(&name, Some(&value));
    done.map_err(|error| refused(&name, error))?;
    Ok(Contributed { name, contributed: true })
}

/// Withdraws this agent's value.
pub(crate) fn withdraw(state: &State, name: String) -> Result<Contributed, ApiError> {
    let done = state.mesh.try_contribute(&name, None);
    done.map_err(|error| match error {
        AggregateError::Unknown => ApiError::not_found(format!("this agent contributes nothing to {name:?}")),
        other => refused(&name, other),
    })?;
    Ok(Contributed { name, contributed: false })
}

fn all(state: &State) -> Aggregates {
    state.handle.inspect(|node, _| {
        let aggregates = node.aggregates();
        let row = |name: String| {
            let aggregate = aggregates.get(&name).ok()?;
            let kind = if aggregate.values.numbers().is_some() { AggregateType::Number } else { AggregateType::Text };
            Some(AggregateName { name, kind, quality: quality(aggregate.quality) })
        };
        Aggregates::All { aggregates: aggregates.names().into_iter().filter_map(row).collect() }
    })
}

/// The zone of a member, or the value of one of its tags.
fn group_of(member: &Member<'_, SocketAddr>, tag: &str) -> String {
    if tag == "zone" {
        return gossip_member::Placement::of(member).zone;
    }
    Profile::decode(member.id, member.metadata).tags.remove(tag).unwrap_or_default()
}

/// Completes a summary that has only its names and groups.
fn shown(
    aggregate: &Aggregate,
    summary: Summary,
    request: &GetAggregates,
    members: &Members<'_, SocketAddr>,
) -> api::Aggregate {
    let summary = Summary { quality: quality(aggregate.quality), ..summary };
    let shares = if request.quantile.is_empty() { &SHARES[..] } else { &request.quantile };
    let top = usize::try_from(request.top.unwrap_or(TOP)).unwrap_or(usize::MAX);
    match &aggregate.values {
        Values::Numbers(numbers) => api::Aggregate::Number {
            summary: Summary { count: numbers.count(), distinct: numbers.distinct(), ..summary },
            sum: numbers.sum(),
            mean: numbers.mean(),
            min: numbers.min(),
            max: numbers.max(),
            deviation: numbers.deviation(),
            quantiles: shares.iter().map(|&share| Quantile { share, value: numbers.quantile(share) }).collect(),
            top: numbers.top(top).map(|(id, value)| TopNumber { member: name_of(members, id), value }).collect(),
            histogram: numbers
                .histogram(BINS)
                .iter()
                .map(|it| Bin { from: it.from, to: it.to, count: it.count })
                .collect(),
        },
        Values::Texts(texts) => api::Aggregate::Text {
            summary: Summary { count: texts.count(), distinct: texts.distinct(), ..summary },
            top: texts.top(top).into_iter().map(|(text, count)| TopText { value: text.into(), count }).collect(),
        },
    }
}

fn quality(quality: Quality) -> api::Quality {
    let Quality { error, quantile_error, distinct_error, covered, known, refused, oldest, .. } = quality;
    api::Quality { error, quantile_error, distinct_error, covered, known, refused, oldest_ms: millis(oldest) }
}

fn refused(name: &str, error: AggregateError) -> ApiError {
    match error {
        AggregateError::Kv(error) => of_key(name, error),
        AggregateError::Unknown => ApiError::not_found(format!("the aggregate {name:?}: {error}"))
            .hint("`gossip aggregate` lists all names; `gossip contribute NAME VALUE` adds this agent's value"),
        AggregateError::OtherType => ApiError::failed(format!("the aggregate {name:?}: {error}"))
            .with_status(StatusCode::CONFLICT)
            .hint("choose another name, or use `gossip contribute --text` for a string that looks like a number"),
        _ => ApiError::input(format!("the aggregate {name:?}: {error}")),
    }
}
