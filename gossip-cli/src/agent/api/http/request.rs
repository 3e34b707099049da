//! Reads the body of a request, within the limits of its listener.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::BodyExt as _;
use hyper::body::{Body as _, Bytes, Incoming};
use hyper::header::EXPECT;
use hyper::http::request::Parts;
use hyper::{StatusCode, Version};
use tokio::time::{Instant, sleep};

use super::budget::{CONTENTION_CHECK_INTERVAL, Reservation, SMALL};
use super::exchange::{Exchange, STALL_TIMEOUT};
use crate::agent::api::error::ApiError;
use crate::exit::Failure;
use crate::{digits, task};

/// Maximum time that a body may take to arrive, not counting the time that it waits for memory.
const BODY_TIMEOUT: Duration = Duration::from_secs(60);
/// How long to wait for a body that was not invited with `100 Continue`. A client may send it regardless.
const DECLINED_BODY_TIMEOUT: Duration = Duration::from_secs(1);
/// A body that exceeds the limit by more than this factor is rejected without being drained.
const SKIPPED: usize = 128;
/// Bytes of a large `Content-Length` that must arrive before memory is reserved for the body.
const UNRESERVED: usize = 16 << 10;
/// The buffer of a large body grows to this many times the received bytes, and to at least [`MIN_RESERVATION`].
const GROWTH: usize = 4;
const MIN_RESERVATION: usize = 2 << 20;

/// The body of a request, before it is read.
pub(crate) struct Body {
    incoming: Incoming,
    max: usize,
    is_wrong: fn(&[u8]) -> bool,
    /// Whether the stall timeout applies even if no other request is waiting.
    has_stall_timeout: bool,
    /// Whether the client is waiting for `100 Continue`, which hyper sends when the body is first read.
    awaits_continue: bool,
    exchange: Arc<Exchange>,
}

impl Body {
    /// At most `max` bytes of the body are read.
    pub(crate) fn new(incoming: Incoming, max: usize, exchange: &Arc<Exchange>) -> Self {
        Self {
            incoming,
            max,
            is_wrong: |_| false,
            has_stall_timeout: false,
            awaits_continue: false,
            exchange: Arc::clone(exchange),
        }
    }

    /// Records whether the request has `Expect: 100-continue` (RFC 9110, section 10.1.1).
    pub(crate) fn with_expectation(self, head: &Parts) -> Self {
        let expects = head.headers.get(EXPECT).is_some_and(|it| it.as_bytes().eq_ignore_ascii_case(b"100-continue"));
        let awaits_continue = expects && head.version == Version::HTTP_11 && !self.incoming.is_end_stream();
        Self { awaits_continue, ..self }
    }

    /// Whether the client is still waiting for permission to send the body.
    pub(crate) fn awaits_continue(&self) -> bool {
        self.awaits_continue
    }

    /// Discards the rest of the body once `is_wrong` matches the bytes so far. The parser then rejects that prefix.
    pub(crate) fn cut_if(self, is_wrong: fn(&[u8]) -> bool) -> Self {
        Self { is_wrong, ..self }
    }

    /// The length that the client has announced, if this listener accepts it.
    pub(crate) fn announced(&self) -> Option<usize> {
        usize::try_from(self.incoming.size_hint().exact()?).ok().filter(|len| *len <= self.max)
    }

    /// The maximum length that this listener accepts.
    pub(crate) fn max(&self) -> usize {
        self.max
    }

    /// Applies the short inactivity timeout, because other requests queue behind this one.
    pub(crate) fn enable_stall_timeout(&mut self) {
        self.has_stall_timeout = true;
    }

    /// Discards the unread rest in the background. Otherwise the client's writes would fail before it reads the answer.
    pub(crate) fn skip_rest(self) {
        let idle_timeout = if self.awaits_continue { DECLINED_BODY_TIMEOUT } else { STALL_TIMEOUT };
        let mut incoming = self.incoming;
        let mut left = self.max.saturating_mul(SKIPPED);
        if incoming.is_end_stream() || incoming.size_hint().lower() > left as u64 {
            return;
        }
        task::spawn(tokio::time::timeout(BODY_TIMEOUT, async move {
            while left > 0
                && let Ok(Some(Ok(frame))) = tokio::time::timeout(idle_timeout, incoming.frame()).await
            {
                left = left.saturating_sub(frame.data_ref().map_or(0, Bytes::len));
            }
        }));
    }

    /// Reads the body, and extends the reservation as it grows.
    ///
    /// If the body is longer than this listener accepts, `too_long` gets that limit and may return a better error, such
    /// as one with the limit for values. Users know that one, but not the limit for requests.
    pub(crate) async fn read(
        &mut self,
        reservation: Option<&mut Reservation>,
        too_long: impl FnOnce(usize) -> Option<ApiError>,
    ) -> Result<Bytes, ApiError> {
        let collected = self.collect(reservation).await;
        let max = self.max;
        collected?.ok_or_else(|| {
            too_long(max).unwrap_or_else(|| {
                ApiError::input(format!("the request is too long: the body must be at most {max} bytes"))
                    .with_status(StatusCode::PAYLOAD_TOO_LARGE)
                    .hint("send smaller requests; the Unix socket has a higher limit than a TCP port")
            })
        })
    }

    /// Returns `None` for a body that is too long. It is read to its end without being kept, because many clients read
    /// no answer before they have sent all (RFC 9112, section 9.6). A client that waits for `100 Continue` is answered
    /// immediately.
    async fn collect(&mut self, mut reservation: Option<&mut Reservation>) -> Result<Option<Bytes>, ApiError> {
        let least = usize::try_from(self.incoming.size_hint().lower()).unwrap_or(usize::MAX);
        if self.awaits_continue && least > self.max {
            return Ok(None);
        }
        self.awaits_continue = false;

        let announced = self.announced();
        let skipped = self.max.saturating_mul(SKIPPED);
        let mut kept = (least <= self.max).then(Vec::new);
        let mut len = 0;
        let mut ended = pin!(self.exchange.ended());
        let mut timeout = pin!(sleep(BODY_TIMEOUT));

        while least.max(len) <= skipped {
            let frame = tokio::select! {
                biased;
                frame = self.incoming.frame() => frame,
                () = &mut ended => return Err(ApiError::input("the connection ended inside the body")),
                () = &mut timeout => return Err(ApiError::input(format!("the body did not arrive within {BODY_TIMEOUT:?}"))),
                () = stalled(self.has_stall_timeout, reservation.as_deref()) => return Err(stall_error()),
            };
            let Some(frame) = frame else { break };
            let data = frame.map_err(unreadable)?.into_data().unwrap_or_default();
            len += data.len();
            kept.take_if(|_| len > self.max);
            let Some(bytes) = kept.as_mut().filter(|bytes| !(self.is_wrong)(bytes)) else { continue };

            if len > bytes.capacity() {
                let capacity = capacity_for(len, announced).min(self.max);
                if let Some(reservation) = reservation.as_mut().filter(|_| capacity > SMALL) {
                    let queued_at = Instant::now();
                    reservation.grow_to(capacity).await;
                    let deadline = timeout.deadline() + queued_at.elapsed();
                    timeout.as_mut().reset(deadline);
                }
                bytes.try_reserve_exact(capacity - bytes.len()).map_err(unreadable)?;
            }
            bytes.extend_from_slice(&data);
        }
        Ok(kept.map(Bytes::from))
    }
}

/// Returns the size of the buffer for a body of which `len` bytes have arrived. It depends on those bytes, so that a
/// client cannot occupy a budget by announcing a large body.
fn capacity_for(len: usize, announced: Option<usize>) -> usize {
    let large = len.saturating_mul(GROWTH).max(MIN_RESERVATION);
    match announced {
        Some(total) if total <= SMALL => total.max(len),
        Some(_) if len <= UNRESERVED => UNRESERVED,
        Some(total) => large.min(total).max(len),
        None if len <= SMALL => len.next_power_of_two(),
        None => large,
    }
}

/// Returns once a body that receives nothing must give way to other requests.
async fn stalled(has_stall_timeout: bool, reservation: Option<&Reservation>) {
    if !has_stall_timeout && reservation.is_none() {
        return std::future::pending().await;
    }
    sleep(STALL_TIMEOUT).await;
    while !has_stall_timeout && !reservation.is_some_and(Reservation::blocks_others) {
        sleep(CONTENTION_CHECK_INTERVAL).await;
    }
}

fn unreadable(error: impl std::fmt::Display) -> ApiError {
    ApiError::input(format!("cannot read the body: {error}"))
}

fn stall_error() -> ApiError {
    let failure =
        Failure::busy(format!("the request body stalled for {STALL_TIMEOUT:?}, so the request has lost its turn"));
    ApiError::from(failure.hint("nothing was changed: send the request again"))
        .with_status(StatusCode::SERVICE_UNAVAILABLE)
}

/// Shrinks a body's buffer to its length. A chunked body has a larger one, which no memory limit would account for.
pub(crate) fn without_spare_capacity(body: Bytes) -> Bytes {
    Vec::from(body).into_boxed_slice().into()
}

/// Refuses JSON with more than `max` values, before it is decoded.
pub(crate) fn check_values(json: &[u8], max: usize) -> Result<(), ApiError> {
    if json.len() <= max || count_values(json) <= max {
        return Ok(());
    }
    Err(ApiError::input(format!("the request is too long: the JSON body must contain at most {max} values"))
        .with_status(StatusCode::PAYLOAD_TOO_LARGE)
        .hint("send fewer items at a time"))
}

/// Each value but the outermost one follows a comma or an opening bracket.
fn count_values(json: &[u8]) -> usize {
    let mut count = 0;
    let mut rest = json;
    while let Some((byte, after)) = rest.split_first() {
        count += usize::from(matches!(byte, b',' | b'[' | b'{'));
        rest = if *byte == b'"' { after_string(after) } else { after };
    }
    count
}

/// Skips the content of a JSON string and its closing quote.
fn after_string(mut content: &[u8]) -> &[u8] {
    while let Some(at) = memchr::memchr2(b'"', b'\\', content) {
        if content[at] == b'"' {
            return &content[at + 1..];
        }
        content = content.get(at + 2..).unwrap_or_default();
    }
    &[]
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
    fn values_are_counted_outside_of_strings() {
        assert_eq!(count_values(br#"{"a":[1,2],"b":"[,\",{\\","c":0}"#), 5);
    }

    #[test]
    fn no_escape_hides_values_from_the_limit_or_adds_any() {
        const PIECES: [&str; 6] =
            [r"\\", r#"\""#, r"\u0022", r"\u005c", ",[{", "a run that is longer than one vector, "];
        for number in 0..PIECES.len().pow(4) {
            let text: String = (0..4).map(|place| PIECES[number / PIECES.len().pow(place) % PIECES.len()]).collect();
            let json = format!(r#"["{text}",1,{{"{text}":2}},"{text}",3]"#);
            serde_json::from_str::<serde_json::Value>(&json).unwrap();
            assert!(check_values(json.as_bytes(), 6).is_ok(), "{json}");
            assert!(check_values(json.as_bytes(), 5).is_err(), "{json}");
            assert!((0..json.len()).all(|len| count_values(&json.as_bytes()[..len]) <= 6), "a prefix of {json}");
        }
    }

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
