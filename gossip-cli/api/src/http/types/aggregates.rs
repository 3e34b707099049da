//! Aggregates over the values that members contribute.

use serde::{Deserialize, Serialize};

use crate::http::codec::computed;

parameters! {
    /// Show an aggregate of the values that members contribute, or list all aggregates.
    pub struct GetAggregates {
        /// Name of the aggregate. Default: list all.
        pub name: Option<String>,
        /// Also group the result by zone (`zone`) or by the values of this tag.
        pub by: Option<String>,
        /// Quantile to show, from 0 to 1. Repeatable. Default: 0.5, 0.9, 0.99 and 0.999.
        pub quantile: Vec<f64>,
        /// Maximum number of values in `top`. Default: 10.
        pub top: Option<u64>,
    }

    /// Withdraw this agent's value from an aggregate.
    pub struct Withdraw {
        /// Name of the aggregate.
        pub name: String,
    }
}

bodies! {
    /// Contribute this agent's value to an aggregate.
    pub struct Contribute {
        pub name: String,
        pub value: Contribution,
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "routes", derive(schemars::JsonSchema))]
#[serde(untagged, expecting = "`value` must be a number or a string")]
pub enum Contribution {
    Number(f64),
    Text(String),
}

impl Default for Contribution {
    fn default() -> Self {
        Self::Number(0.0)
    }
}

words! {
    /// Type of the values of an aggregate.
    pub enum AggregateType {
        Number = "number",
        Text = "text",
    }
}

variants! {
    #[serde(untagged)]
    pub enum Aggregates {
        All { aggregates: Vec<AggregateName> },
        One(Box<Aggregate>),
    }

    #[serde(tag = "type", rename_all = "lowercase")]
    pub enum Aggregate {
        Number {
            #[serde(flatten)]
            summary: Summary,
            #[serde(deserialize_with = "computed")]
            sum: f64,
            mean: Option<f64>,
            min: Option<f64>,
            max: Option<f64>,
            deviation: Option<f64>,
            quantiles: Vec<Quantile>,
            top: Vec<TopNumber>,
            histogram: Vec<Bin>,
        },
        Text {
            #[serde(flatten)]
            summary: Summary,
            top: Vec<TopText>,
        },
    }
}

impl Aggregate {
    /// Returns the fields that aggregates of both types have.
    pub fn summary(&self) -> &Summary {
        let (Self::Number { summary, .. } | Self::Text { summary, .. }) = self;
        summary
    }
}

answers! {
    pub struct Contributed {
        pub name: String,
        pub contributed: bool,
    }

    pub struct AggregateName {
        pub name: String,
        #[serde(rename = "type")]
        pub kind: AggregateType,
        pub quality: Quality,
    }

    pub struct Summary {
        pub count: usize,
        pub distinct: usize,
        pub quality: Quality,
        /// Name of the aggregate. Missing in a group.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub name: Option<String>,
        /// The zone, or the value of the tag. Only in a group.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub group: Option<String>,
        /// Only with the parameter `by`.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub groups: Option<Vec<Aggregate>>,
    }

    pub struct Quality {
        /// Maximum relative error; 0 if the result is exact.
        #[serde(deserialize_with = "computed")]
        pub error: f64,
        /// Maximum relative error of quantiles and of the edges of the histogram; 0 if they are exact.
        #[cfg_attr(feature = "routes", schemars(range(min = 0)))]
        pub quantile_error: f64,
        /// Standard error of `distinct`, relative to it; 0 if it is exact.
        #[cfg_attr(feature = "routes", schemars(range(min = 0)))]
        pub distinct_error: f64,
        /// Number of live members whose value is included in the result.
        pub covered: usize,
        /// Number of live members.
        pub known: usize,
        /// Number of live members whose value is invalid, or has a different type from most others.
        pub refused: usize,
        /// Time since the oldest value was contributed.
        pub oldest_ms: u64,
    }

    pub struct Quantile {
        pub share: f64,
        pub value: Option<f64>,
    }

    pub struct TopNumber {
        pub member: String,
        pub value: f64,
    }

    pub struct TopText {
        pub value: String,
        pub count: usize,
    }

    pub struct Bin {
        #[serde(deserialize_with = "computed")]
        pub from: f64,
        #[serde(deserialize_with = "computed")]
        pub to: f64,
        pub count: usize,
    }
}
