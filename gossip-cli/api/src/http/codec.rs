//! Encodes and decodes requests (as query strings or bodies) and responses (as JSON).

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::marker::PhantomData;
use std::num::NonZeroU64;
use std::time::Duration;

use serde::de::Error as _;
use serde::{Deserialize as _, Deserializer};
use serde_json::value::RawValue;
use serde_json::{Number, Value};

/// Above 2^53 a floating-point number cannot hold every whole number.
pub(super) const MAX_EXACT: f64 = 9_007_199_254_740_992.0;

/// The start of the error for an unknown query parameter.
const UNKNOWN_PARAMETER: &str = "unknown parameter";

/// An answer, or a line of one, that is JSON.
pub trait Json: Sized {
    /// Converts it to JSON.
    fn to_json(&self) -> Value;

    /// Reads it from JSON.
    fn from_json(json: &Value) -> Result<Self, serde_json::Error>;
}

/// An answer that goes on while the client reads: one `T` as JSON on each line.
#[derive(Debug)]
pub struct Lines<T>(PhantomData<T>);

/// An answer that is not JSON. [`Route::media_type`](crate::Route::media_type) has its format.
#[derive(Debug)]
pub struct Text;

/// A request for an HTTP client. It needs the header `Content-Type: application/json` unless its method is GET.
#[derive(Clone, Debug)]
pub struct Encoded {
    pub method: &'static str,
    /// The path with the query.
    pub target: String,
    pub body: Option<String>,
}

/// The reason why a request cannot be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Invalid {
    pub message: String,
    pub hint: Option<String>,
}

impl Invalid {
    pub(super) fn new(message: String) -> Self {
        Self { message, hint: None }
    }

    /// The name of the parameter or field that the request must not have, if that is the reason.
    pub fn unknown_field(&self) -> Option<&str> {
        // serde names the field in its text only.
        let prefixes = [UNKNOWN_PARAMETER, "the body is invalid: unknown field"];
        let rest = prefixes.into_iter().find_map(|prefix| self.message.strip_prefix(prefix))?;
        rest.strip_prefix(" `")?.split('`').next()
    }
}

impl Display for Invalid {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.message)
    }
}

impl std::error::Error for Invalid {}

/// The place of a request's fields: the query or the body.
pub(super) trait Input: Sized {
    const HAS_BODY: bool = false;

    fn read(query: &str, body: &[u8]) -> Result<Self, Invalid>;

    fn query(&self) -> String {
        String::new()
    }

    fn body(&self) -> Option<String> {
        None
    }
}

/// Writes an object without its unset fields, which an agent of another version may not know.
/// The fields stay text, because a tree of values would triple the time of a large import.
pub(super) fn without_nulls(body: String) -> String {
    let Ok(mut fields) = serde_json::from_str::<BTreeMap<&str, &RawValue>>(&body) else { return body };
    let count = fields.len();
    fields.retain(|_, value| value.get() != "null");
    let shorter = (fields.len() < count).then(|| serde_json::to_string(&fields).ok()).flatten();
    shorter.unwrap_or(body)
}

/// Converts a time to the unit of all fields whose names end in `_ms`.
pub fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// Reads a whole number in any form that JSON allows: `5000.0` and `5e3` are 5000, too (RFC 8259, section 6).
pub(super) fn whole<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
    let Some(number) = Option::<Number>::deserialize(deserializer)? else { return Ok(None) };
    let exact = |value: &f64| value.fract() == 0.0 && (0.0..=MAX_EXACT).contains(value);
    let whole = number.as_u64().or_else(|| number.as_f64().filter(exact).map(|value| value as u64));
    whole.map(Some).ok_or_else(|| D::Error::custom(format_args!("{number} is not a whole number of 0 or more")))
}

/// Reads the result of a calculation. JSON has null for one that overflowed.
pub(super) fn computed<'de, D: Deserializer<'de>>(deserializer: D) -> Result<f64, D::Error> {
    Ok(Option::deserialize(deserializer)?.unwrap_or(f64::NAN))
}

/// The names and values of a query.
#[derive(Default)]
pub(super) struct Pairs<'a>(Vec<(Cow<'a, str>, Cow<'a, str>)>);

impl<'a> Pairs<'a> {
    /// Parses a query. A name that is not among `known` is an error.
    pub(super) fn parse(query: &'a str, known: &[&str]) -> Result<Self, Invalid> {
        let pairs: Vec<_> = form_urlencoded::parse(query.as_bytes()).collect();
        match pairs.iter().find(|(name, _)| !known.contains(&&**name)) {
            Some((name, _)) => Err(Invalid::new(format!("{UNKNOWN_PARAMETER} `{name}`"))),
            None => Ok(Self(pairs)),
        }
    }

    pub(super) fn get<T: Parameter>(&self, name: &str) -> Result<T, Invalid> {
        let texts: Vec<&str> = self.0.iter().filter(|(other, _)| other == name).map(|(_, text)| &**text).collect();
        T::read(name, &texts)
    }

    pub(super) fn add(&mut self, name: &'a str, value: &impl Parameter) {
        self.0.extend(value.texts().into_iter().map(|text| (name.into(), text.into())));
    }

    pub(super) fn encode(self) -> String {
        form_urlencoded::Serializer::new(String::new()).extend_pairs(self.0).finish()
    }
}

/// A field of a query. It is required if it is a `String`, and may repeat if it is a `Vec`.
pub(super) trait Parameter: Sized {
    fn read(name: &str, texts: &[&str]) -> Result<Self, Invalid>;

    fn texts(&self) -> Vec<String>;
}

/// One value of a parameter.
pub(super) trait Scalar: Display + Sized {
    fn parse(name: &str, text: &str) -> Result<Self, Invalid>;
}

impl Parameter for String {
    fn read(name: &str, texts: &[&str]) -> Result<Self, Invalid> {
        texts.first().map(ToString::to_string).ok_or_else(|| Invalid::new(format!("the parameter `{name}` is missing")))
    }

    fn texts(&self) -> Vec<String> {
        vec![self.clone()]
    }
}

impl Parameter for bool {
    fn read(name: &str, texts: &[&str]) -> Result<Self, Invalid> {
        texts.first().map_or(Ok(false), |text| text.parse().map_err(|_| must_be(name, "true or false", text)))
    }

    fn texts(&self) -> Vec<String> {
        self.then(|| "true".into()).into_iter().collect()
    }
}

impl<T: Scalar> Parameter for Option<T> {
    fn read(name: &str, texts: &[&str]) -> Result<Self, Invalid> {
        texts.first().map(|text| T::parse(name, text)).transpose()
    }

    fn texts(&self) -> Vec<String> {
        self.iter().map(T::to_string).collect()
    }
}

impl<T: Scalar> Parameter for Vec<T> {
    fn read(name: &str, texts: &[&str]) -> Result<Self, Invalid> {
        texts.iter().map(|text| T::parse(name, text)).collect()
    }

    fn texts(&self) -> Vec<String> {
        self.iter().map(T::to_string).collect()
    }
}

impl Scalar for String {
    fn parse(_: &str, text: &str) -> Result<Self, Invalid> {
        Ok(text.into())
    }
}

impl Scalar for u64 {
    fn parse(name: &str, text: &str) -> Result<Self, Invalid> {
        let whole = text.parse().ok().or_else(|| super::body::integer(text)?.try_into().ok());
        whole.ok_or_else(|| must_be(name, "a whole number", text))
    }
}

impl Scalar for NonZeroU64 {
    fn parse(name: &str, text: &str) -> Result<Self, Invalid> {
        u64::parse(name, text).ok().and_then(Self::new).ok_or_else(|| must_be(name, "a positive whole number", text))
    }
}

/// All fractions in queries are shares.
impl Scalar for f64 {
    fn parse(name: &str, text: &str) -> Result<Self, Invalid> {
        let share = text.parse().ok().filter(|share| (0.0..=1.0).contains(share));
        share.ok_or_else(|| must_be(name, "a number from 0 to 1", text))
    }
}

fn must_be(name: &str, what: &str, text: &str) -> Invalid {
    Invalid::new(format!("`{name}` must be {what}, not `{text}`"))
}
