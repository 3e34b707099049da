//! Parses and checks the query and the JSON body of a request.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use hyper::StatusCode;
use hyper::body::{Bytes, Incoming};
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize as _, Deserializer};
use serde_json::Number;

use super::error::ApiError;
use super::exchange::Exchange;
use crate::digits;

/// Maximum time that a body may take to arrive.
const PATIENCE: Duration = Duration::from_secs(60);

/// The body of a request, before it is read.
pub(super) struct Body {
    incoming: Incoming,
    max: usize,
    exchange: Arc<Exchange>,
}

/// The parameters after the question mark.
pub(super) struct Query(Vec<(String, String)>);

impl Query {
    /// Parses the parameters. A name that is not among `known` is an error.
    pub(super) fn parse(query: Option<&str>, known: &[&str]) -> Result<Self, ApiError> {
        let owned = |(name, value): (Cow<'_, str>, Cow<'_, str>)| (name.into_owned(), value.into_owned());
        let pairs: Vec<_> = form_urlencoded::parse(query.unwrap_or_default().as_bytes()).map(owned).collect();
        match pairs.iter().find(|(name, _)| !known.contains(&name.as_str())) {
            Some((name, _)) => Err(ApiError::input(format!("unknown parameter `{name}`"))),
            None => Ok(Self(pairs)),
        }
    }

    pub(super) fn one(&self, name: &str) -> Option<&str> {
        self.all(name).next()
    }

    pub(super) fn all<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |(other, _)| other == name).map(|(_, value)| value.as_str())
    }

    pub(super) fn required(&self, name: &str) -> Result<&str, ApiError> {
        self.one(name).ok_or_else(|| ApiError::input(format!("the parameter `{name}` is missing")))
    }

    pub(super) fn number(&self, name: &str) -> Result<Option<u64>, ApiError> {
        let read = |text: &str| {
            text.parse().map_err(|_| ApiError::input(format!("`{name}` must be a whole number, not `{text}`")))
        };
        self.one(name).map(read).transpose()
    }

    pub(super) fn flag(&self, name: &str) -> Result<bool, ApiError> {
        match self.one(name) {
            None | Some("false") => Ok(false),
            Some("true") => Ok(true),
            Some(other) => Err(ApiError::input(format!("`{name}` must be true or false, not `{other}`"))),
        }
    }
}

impl Body {
    /// At most `max` bytes of the body are read.
    pub(super) fn new(incoming: Incoming, max: usize, exchange: &Arc<Exchange>) -> Self {
        Self { incoming, max, exchange: Arc::clone(exchange) }
    }

    /// Reads the body as JSON of the type that the operation needs.
    pub(super) async fn json<T: DeserializeOwned>(self) -> Result<T, ApiError> {
        self.json_or(|_| None).await
    }

    /// As [`Self::json`]. If the body is longer than this listener accepts, `too_long` gets that limit and may return a
    /// better error, such as one with the limit for values. Users know that one, but not the limit for requests.
    pub(super) async fn json_or<T: DeserializeOwned>(
        self,
        too_long: impl FnOnce(usize) -> Option<ApiError>,
    ) -> Result<T, ApiError> {
        serde_json::from_slice(&self.read(too_long).await?)
            .map_err(|error| ApiError::input(format!("the body is invalid: {error}")))
    }

    pub(super) async fn read(self, too_long: impl FnOnce(usize) -> Option<ApiError>) -> Result<Bytes, ApiError> {
        let max = self.max;
        let collected = tokio::select! {
            biased;
            collected = Limited::new(self.incoming, max).collect() => Ok(collected),
            () = self.exchange.ended() => Err("the connection ended inside the body".into()),
            () = tokio::time::sleep(PATIENCE) => Err(format!("the body did not arrive within {PATIENCE:?}")),
        };
        let collected =
            collected.map_err(ApiError::input)?.map_err(|error| match error.downcast_ref::<LengthLimitError>() {
                Some(_) => too_long(max).unwrap_or_else(|| {
                    ApiError::input(format!("the request is too long: its body may have at most {max} bytes"))
                        .with_status(StatusCode::PAYLOAD_TOO_LARGE)
                        .hint("send less at a time; the Unix socket accepts more than a TCP port")
                }),
                None => ApiError::input(format!("cannot read the body: {error}")),
            })?;
        Ok(collected.to_bytes())
    }
}

/// Reads a whole number in any form that JSON allows: `5000.0` and `5e3` are 5000, too (RFC 8259, section 6).
pub(super) fn whole<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
    let Some(number) = Option::<Number>::deserialize(deserializer)? else { return Ok(None) };
    // Above 2^53 a floating-point number cannot hold every whole number.
    let exact = |value: &f64| value.fract() == 0.0 && (0.0..=9_007_199_254_740_992.0).contains(value);
    let whole = number.as_u64().or_else(|| number.as_f64().filter(exact).map(|value| value as u64));
    whole.map(Some).ok_or_else(|| D::Error::custom(format_args!("{number} is not a whole number from 0")))
}

/// Bytes given as text under `name`, or as hexadecimal digits under `NAME_hex`. Without both there are no bytes.
pub(super) fn bytes(name: &str, text: Option<String>, digits: Option<String>) -> Result<Vec<u8>, ApiError> {
    match (text, digits) {
        (Some(_), Some(_)) => Err(ApiError::input(format!("`{name}` and `{name}_hex` cannot be used together"))),
        (text, None) => Ok(text.unwrap_or_default().into_bytes()),
        (None, Some(digits)) => digits::read(&digits)
            .ok_or_else(|| ApiError::input(format!("`{name}_hex` must be pairs of hexadecimal digits"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_is_text_or_digits() {
        let of = |text: Option<&str>, digits: Option<&str>| bytes("data", text.map(Into::into), digits.map(Into::into));
        assert_eq!(of(Some("ä"), None).unwrap(), "ä".as_bytes());
        assert_eq!(of(None, Some("00fF")).unwrap(), [0, 0xff]);
        assert_eq!(of(None, None).unwrap(), b"");
        for (text, digits) in [(Some("a"), Some("00")), (None, Some("0")), (None, Some("+1")), (None, Some("äx"))] {
            assert!(of(text, digits).is_err(), "{text:?} {digits:?}");
        }
    }

    #[test]
    fn a_whole_number_may_have_a_point_or_an_exponent() {
        let read = |text: &str| whole(&mut serde_json::Deserializer::from_str(text)).ok();
        for (text, expected) in [("5000", 5000), ("5000.0", 5000), ("5e3", 5000), ("0", 0), ("-0.0", 0)] {
            assert_eq!(read(text), Some(Some(expected)), "{text}");
        }
        assert_eq!(read("18446744073709551615"), Some(Some(u64::MAX)));
        assert_eq!(read("null"), Some(None));
        for text in ["1.5", "-1", "1e300", "\"5\"", "true"] {
            assert_eq!(read(text), None, "{text}");
        }
    }

    #[test]
    fn parameters_are_decoded_and_may_repeat() {
        let query = Query::parse(Some("tag=a%3Db&tag=c%3D%C3%A4&all=true"), &["tag", "all"]).unwrap();
        assert_eq!(query.all("tag").collect::<Vec<_>>(), ["a=b", "c=ä"]);
        assert!(query.flag("all").unwrap());
    }

    #[test]
    fn an_unknown_missing_or_strange_parameter_is_refused() {
        assert!(Query::parse(Some("x=1"), &["y"]).is_err());
        let query = Query::parse(Some("all=maybe"), &["all", "key"]).unwrap();
        assert!(query.flag("all").is_err() && query.number("all").is_err());
        assert!(query.required("key").is_err());
    }
}
