//! Commands `aggregate` and `contribute`.

use std::time::Duration;

use gossip_api::current::{Aggregate, Aggregates, Contribute, Contribution, GetAggregates, Quality, Withdraw};

use super::http::Client;
use crate::args::{AggregateArgs, ContributeArgs};
use crate::exit::Failure;
use crate::output::{self, printable};

/// Time between two answers of `--watch`.
const PERIOD: Duration = Duration::from_secs(1);

/// A function of the values of an aggregate.
#[derive(Clone, Debug, PartialEq)]
enum Function {
    Count,
    Sum,
    Mean,
    Min,
    Max,
    Deviation,
    Distinct,
    /// The share of the values up to the quantile, from 0 to 1.
    Quantile(f64),
    Top,
    Histogram,
}

impl Function {
    fn read(name: &str) -> Result<Self, Failure> {
        // Read as a share, since a division by 100 would round once more.
        let share = |text: &str| format!("{text}e-2").parse().ok().filter(|share| (0.0..=1.0).contains(share));
        match name {
            "count" => Ok(Self::Count),
            "sum" => Ok(Self::Sum),
            "mean" => Ok(Self::Mean),
            "min" => Ok(Self::Min),
            "max" => Ok(Self::Max),
            "deviation" => Ok(Self::Deviation),
            "distinct" => Ok(Self::Distinct),
            "top" => Ok(Self::Top),
            "histogram" => Ok(Self::Histogram),
            _ => name.strip_prefix('p').and_then(share).map(Self::Quantile).ok_or_else(|| {
                Failure::input(format!("unknown function `{}`", name.escape_debug())).hint(
                    "use count, sum, mean, min, max, deviation, distinct, top, histogram, or a quantile such as p99",
                )
            }),
        }
    }

    /// The maximum relative error of the result.
    fn error(&self, quality: &Quality) -> f64 {
        match self {
            Self::Count | Self::Min | Self::Max | Self::Top => 0.0,
            Self::Sum | Self::Mean | Self::Deviation => quality.error,
            Self::Distinct => quality.distinct_error,
            Self::Quantile(_) | Self::Histogram => quality.quantile_error,
        }
    }

    /// Returns the result, one text for each line. None: the values have another type.
    fn of(&self, aggregate: &Aggregate) -> Option<Vec<String>> {
        use Aggregate::{Number, Text};
        Some(match (self, aggregate) {
            (Self::Count, _) => vec![aggregate.summary().count.to_string()],
            (Self::Distinct, _) => vec![aggregate.summary().distinct.to_string()],
            (Self::Top, Text { top, .. }) => top.iter().map(|it| format!("{}  {}", it.count, it.value)).collect(),
            (_, Text { .. }) => return None,
            (Self::Sum, Number { sum, .. }) => vec![shown(Some(*sum))],
            (Self::Mean, Number { mean: value, .. })
            | (Self::Min, Number { min: value, .. })
            | (Self::Max, Number { max: value, .. })
            | (Self::Deviation, Number { deviation: value, .. }) => vec![shown(*value)],
            (Self::Quantile(_), Number { quantiles, .. }) => quantiles.iter().map(|it| shown(it.value)).collect(),
            (Self::Top, Number { top, .. }) => {
                top.iter().map(|it| format!("{}  {}", shown(Some(it.value)), it.member)).collect()
            }
            (Self::Histogram, Number { histogram: bins, .. }) => bins
                .iter()
                .map(|it| format!("{} to {}  {}", rounded(it.from, 5), rounded(it.to, 5), it.count))
                .collect(),
        })
    }
}

pub(super) async fn show(client: &Client, args: &AggregateArgs, json: bool) -> Result<(), Failure> {
    let (function, request) = match (&args.function, &args.name) {
        (Some(function), Some(name)) => {
            let function = Function::read(function)?;
            let quantile = if let Function::Quantile(share) = function { vec![share] } else { Vec::new() };
            (function, GetAggregates { name: Some(name.clone()), by: args.by.clone(), quantile, top: None })
        }
        _ => (Function::Sum, GetAggregates::default()),
    };
    loop {
        client.call(&request).await?.show(json, |answer| match answer {
            Aggregates::One(aggregate) => print(&function, aggregate),
            Aggregates::All { aggregates } => {
                let rows = aggregates.iter();
                let rows = rows.map(|it| vec![it.name.clone(), it.kind.to_string(), quality(&it.quality, &function)]);
                output::table(&["NAME", "TYPE", "QUALITY"], &[], &rows.collect::<Vec<_>>())
            }
        })?;
        if !args.watch || request.name.is_none() {
            return Ok(());
        }
        tokio::time::sleep(PERIOD).await;
    }
}

pub(super) async fn contribute(client: &Client, args: ContributeArgs, json: bool) -> Result<(), Failure> {
    let answer = match args.value {
        Some(value) => {
            let number = value.trim().parse::<f64>().ok().filter(|_| !args.text);
            // JSON has no such numbers, and a text would be a surprise.
            if number.is_some_and(|number| !number.is_finite()) {
                return Err(Failure::input(format!("`{value}` is not a finite number"))
                    .hint("use --text to contribute it as a text value"));
            }
            let value = number.map_or(Contribution::Text(value), Contribution::Number);
            client.call(&Contribute { name: args.name, value }).await?
        }
        None => client.call(&Withdraw { name: args.name }).await?,
    };
    answer.show(json, |_| Ok(()))
}

/// Prints the result for each group, or for all members, with its quality.
fn print(function: &Function, whole: &Aggregate) -> Result<(), Failure> {
    for group in whole.summary().groups.as_deref().unwrap_or(std::slice::from_ref(whole)) {
        let lines = function.of(group).ok_or_else(|| {
            let name = whole.summary().name.as_deref().unwrap_or_default();
            Failure::failed(format!(
                "{name} contains texts rather than numbers, so only count, distinct and top are supported"
            ))
        })?;
        let name =
            group.summary().group.as_ref().map(|name| if name.is_empty() { "-: ".into() } else { format!("{name}: ") });
        let (name, quality) = (name.unwrap_or_default(), quality(&group.summary().quality, function));
        match &lines[..] {
            [line] => output::line(&printable(&format!("{name}{line}  ({quality})")))?,
            lines => {
                output::line(&printable(&format!("{name}({quality})")))?;
                lines.iter().try_for_each(|line| output::line(&printable(&format!("  {line}"))))?;
            }
        }
    }
    Ok(())
}

/// A result as in JSON, or a dash if no member of the group contributes.
fn shown(value: Option<f64>) -> String {
    value.and_then(serde_json::Number::from_f64).map_or_else(|| "-".into(), |number| number.to_string())
}

/// Rounds to `digits + 1` significant digits.
fn rounded(number: f64, digits: usize) -> f64 {
    format!("{number:.digits$e}").parse().unwrap_or(number)
}

fn quality(quality: &Quality, function: &Function) -> String {
    let Quality { covered, known, refused, oldest_ms, .. } = *quality;
    let error = function.error(quality);
    let error = if error > 0.0 { format!("within {} %", rounded(error * 100.0, 1)) } else { "exact".into() };
    let refused = if refused > 0 { format!(", {refused} rejected") } else { String::new() };
    format!("{error}, {covered} of {known} members{refused}, oldest value {:.1} s", oldest_ms as f64 / 1000.0)
}

#[cfg(test)]
mod tests {
    use gossip_api::current::Json as _;
    use serde_json::json;

    use super::*;

    #[test]
    fn functions_have_names_and_quantiles_have_percents() {
        assert_eq!(Function::read("p99.9").unwrap(), Function::Quantile(0.999));
        assert_eq!(Function::read("mean").unwrap(), Function::Mean);
        for name in ["median", "p", "p101", "pNaN", "p-1", ""] {
            assert!(Function::read(name).is_err(), "{name}");
        }
    }

    #[test]
    fn texts_have_no_mean() {
        let texts = json!({ "type": "text", "count": 3, "top": [{ "value": "1.2", "count": 3 }] });
        let texts = Aggregate::from_json(&texts).unwrap();
        assert_eq!(Function::Mean.of(&texts), None);
        assert_eq!(Function::Top.of(&texts).unwrap(), ["3  1.2"]);
    }

    #[test]
    fn bins_have_short_edges() {
        let bin = json!({ "from": 0.467_999_999_999_999_97, "to": 1_234_567.0, "count": 2 });
        let answer = json!({ "type": "number", "sum": null, "quantiles": [], "top": [], "histogram": [bin] });
        let answer = Aggregate::from_json(&answer).unwrap();
        assert_eq!(Function::Sum.of(&answer).unwrap(), ["-"], "a sum that overflowed");
        assert_eq!(Function::Histogram.of(&answer).unwrap(), ["0.468 to 1234570  2"]);
    }
}
