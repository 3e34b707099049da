//! Reads the body of a request, within the limits of its listener.

use std::sync::Arc;
use std::time::Duration;

use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use hyper::StatusCode;
use hyper::body::{Body as _, Bytes, Incoming};

use super::exchange::Exchange;
use crate::agent::api::error::ApiError;
use crate::digits;

/// Maximum time that a body may take to arrive.
const PATIENCE: Duration = Duration::from_secs(60);

/// The body of a request, before it is read.
pub(crate) struct Body {
    incoming: Incoming,
    max: usize,
    exchange: Arc<Exchange>,
}

impl Body {
    /// At most `max` bytes of the body are read.
    pub(crate) fn new(incoming: Incoming, max: usize, exchange: &Arc<Exchange>) -> Self {
        Self { incoming, max, exchange: Arc::clone(exchange) }
    }

    /// The length that the client has announced, if this listener accepts it.
    pub(crate) fn announced(&self) -> Option<usize> {
        usize::try_from(self.incoming.size_hint().exact()?).ok().filter(|len| *len <= self.max)
    }

    /// Reads the body without keeping it, so that its client gets to read the answer.
    pub(crate) async fn skip(mut self) {
        _ = tokio::time::timeout(PATIENCE, async { while let Some(Ok(_)) = self.incoming.frame().await {} }).await;
    }

    /// Reads the body. If it is longer than this listener accepts, `too_long` gets that limit and may return a better
    /// error, such as one with the limit for values. Users know that one, but not the limit for requests.
    pub(crate) async fn read(self, too_long: impl FnOnce(usize) -> Option<ApiError>) -> Result<Bytes, ApiError> {
        let (max, announced) = (self.max, self.announced());
        let collect = async {
            let (mut body, mut bytes) =
                (Limited::new(self.incoming, max), Vec::with_capacity(announced.unwrap_or_default()));
            while let Some(frame) = body.frame().await {
                bytes.extend_from_slice(&frame?.into_data().unwrap_or_default());
            }
            Ok::<_, Box<dyn std::error::Error + Send + Sync>>(bytes)
        };
        let collected = tokio::select! {
            biased;
            collected = collect => Ok(collected),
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
        Ok(collected.into())
    }
}

/// Bytes given as text under `name`, or as hexadecimal digits under `NAME_hex`. Without both there are no bytes.
pub(crate) fn bytes(name: &str, text: Option<String>, digits: Option<String>) -> Result<Vec<u8>, ApiError> {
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
}
