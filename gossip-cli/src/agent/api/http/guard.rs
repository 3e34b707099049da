//! Access control for the listeners. File permissions protect the Unix socket. The full-access port requires the token,
//! which only `--insecure` agents can lack. The read-only port serves a few routes to anyone.
//!
//! TCP ports also guard against cross-site requests from web pages. They reject requests with an `Origin` header, which
//! browsers add to all writes, and writes need a header that triggers a CORS preflight, which is never granted. To
//! prevent DNS rebinding, the full-access port on loopback rejects `Host` names other than `localhost` unless a token
//! is set. Browsers fetch images and similar resources without `Origin`. Newer ones mark those requests with
//! `Sec-Fetch-Site`, and no browser may consume the inbox.

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{PoisonError, RwLock};
use std::time::Duration;

use gossip_mesh::health::Limit;
use hyper::Method;
use hyper::StatusCode;
use hyper::header::{CONTENT_TYPE, HOST, HeaderMap, HeaderName, HeaderValue, ORIGIN, REFERER, USER_AGENT};
use hyper::http::request::Parts;

use super::token::Token;
use crate::agent::api::error::ApiError;

/// Path of the inbox. Reading it takes messages out, so browsers never may.
const INBOX: &str = "/v1/inbox";
/// The beginning of all paths about invites. They carry the cluster's key, so no port serves them.
const INVITE: &str = "/v1/invite";
/// Path of the agent card, which is meant to be published.
pub(crate) const CARD: &str = "/.well-known/agent-card.json";
/// The paths of the read-only port. They change nothing, and show no keys, messages or tasks. All others are closed.
const PUBLIC: [&str; 8] = ["/", "/metrics", "/v1/status", "/v1/info", "/v1/members", "/v1/rtt", "/openapi.json", CARD];
/// The paths of the health probes. They reveal only the lifecycle phase, so both ports serve them without a token.
const PROBES: [&str; 2] = ["/livez", "/readyz"];
/// The paths that a generated token does not protect, so that scrapers and other agents need no access to its file.
const PUBLISHED: [&str; 2] = ["/metrics", CARD];
/// The header that marks a write without a JSON body. Its value does not matter.
const MARK: HeaderName = HeaderName::from_static("x-gossip-request");
const FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");
const FETCH_MODE: HeaderName = HeaderName::from_static("sec-fetch-mode");

/// One of the two HTTP ports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::agent) enum Port {
    Full,
    ReadOnly,
}

/// The kind of a listener, which decides what its clients may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Guard {
    /// The Unix socket, which only its owner can use, and on request its group.
    Owner,
    /// The Unix socket for applications. It serves nothing that changes the cluster itself.
    Application,
    /// A port of the loopback device.
    Loopback,
    /// A port that other machines can reach.
    Remote,
    /// The read-only port, on any address.
    ReadOnly,
}

/// Reason why a request or a connection was refused before it was processed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// The request came from a web page.
    Origin,
    /// The request was meant for another host.
    Host,
    /// The request is a write without the mark of a program.
    Unmarked,
    /// The connection stood still while others needed its place.
    TooMany,
    /// The token is missing or wrong.
    Token,
    /// The read-only port does not have this route.
    ReadOnly,
    /// The socket for applications got a request that is for operators.
    Application,
    /// The remaining connections are reserved for more urgent requests.
    Overloaded,
}

impl Refusal {
    pub(crate) const ALL: [Self; 8] = [
        Self::Origin,
        Self::Host,
        Self::Unmarked,
        Self::TooMany,
        Self::Token,
        Self::ReadOnly,
        Self::Application,
        Self::Overloaded,
    ];

    /// Whether `/v1/info` lists this reason only after such a refusal.
    pub(crate) const fn is_optional(self) -> bool {
        matches!(self, Self::Token | Self::ReadOnly | Self::Application | Self::Overloaded)
    }

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Origin => "origin",
            Self::Host => "host",
            Self::Unmarked => "unmarked",
            Self::TooMany => "too_many_connections",
            Self::Token => "token",
            Self::ReadOnly => "read_only",
            Self::Application => "app_socket",
            Self::Overloaded => "overloaded",
        }
    }

    fn error(self) -> ApiError {
        self.error_with(self.message_and_hint().0.into())
    }

    /// The error with a message that names what was refused.
    pub(super) fn error_with(self, message: String) -> ApiError {
        let status = if self == Self::Token { StatusCode::UNAUTHORIZED } else { StatusCode::FORBIDDEN };
        ApiError::input(message).with_status(status).hint(self.message_and_hint().1)
    }

    fn message_and_hint(self) -> (&'static str, &'static str) {
        match self {
            Self::Origin => {
                ("requests from web pages are refused", "this API is not for browsers; do not send an `Origin` header")
            }
            Self::Host => (
                "the `Host` header does not match this host",
                "use the IP address or `localhost`; behind a proxy, use --http-read-only or --http-token-file",
            ),
            Self::Unmarked => (
                "a write requires a `Content-Type: application/json` or `X-Gossip-Request` header",
                "for example: curl -H 'X-Gossip-Request: 1'; the header protects against cross-site request forgery",
            ),
            Self::TooMany | Self::Overloaded => ("too many connections", "close some"),
            Self::Token => (
                "the token is missing or incorrect",
                "send `Authorization: Bearer TOKEN`; in a browser, enter the token as the password, with any user name; \
                 `gossip info` shows the file of a generated token as http_token_file",
            ),
            Self::ReadOnly => (
                "this port only serves probes, metrics, status, members, the status page and the agent card",
                "use the agent's socket or the --http port",
            ),
            Self::Application => (
                "the socket for applications does not allow this request",
                "an operator can do this through the agent's main socket (--socket)",
            ),
        }
    }
}

/// The token in effect, and the numbers of refused requests and connections, by reason.
#[derive(Default)]
pub(crate) struct Access {
    token: RwLock<Option<Token>>,
    refused: [AtomicU64; Refusal::ALL.len()],
}

impl Access {
    pub(crate) fn set_token(&self, token: Option<Token>) {
        *self.token.write().unwrap_or_else(PoisonError::into_inner) = token;
    }

    pub(crate) fn generated_token_file(&self) -> Option<PathBuf> {
        let token = self.token.read().unwrap_or_else(PoisonError::into_inner);
        token.as_ref()?.generated_file().map(PathBuf::from)
    }

    pub(crate) fn count(&self, refusal: Refusal) -> u64 {
        self.refused[refusal as usize].load(Relaxed)
    }

    pub(crate) fn refuse_connection(&self) {
        self.add(Refusal::TooMany);
    }

    pub(super) fn add(&self, refusal: Refusal) {
        self.refused[refusal as usize].fetch_add(1, Relaxed);
    }
}

impl Guard {
    /// Refuses a request that must not be processed, and counts it.
    pub(crate) fn check(self, head: &Parts, access: &Access) -> Result<(), ApiError> {
        let token = access.token.read().unwrap_or_else(PoisonError::into_inner);
        self.refusal(head, token.as_ref()).map_or(Ok(()), |refusal| {
            access.add(refusal);
            Err(refusal.error())
        })?;
        if !self.is_socket() && head.uri.path().starts_with(INVITE) {
            let refused = ApiError::input("invites contain the cluster key, so they are not served on HTTP ports");
            return Err(refused.with_status(StatusCode::FORBIDDEN).hint("use the agent's socket"));
        }
        Ok(())
    }

    fn is_socket(self) -> bool {
        matches!(self, Self::Owner | Self::Application)
    }

    /// Maximum number of requests that wait. Further connections are reserved for other requests.
    pub(crate) fn max_waits(self) -> usize {
        if self.is_socket() { 1024 } else { 64 }
    }

    /// That maximum as a row among the member's limits.
    pub(crate) fn connection_limit(self) -> Limit {
        let name = match self {
            Self::Owner => "socket_connections",
            Self::Application => "app_socket_connections",
            Self::Loopback | Self::Remote => "http_connections",
            Self::ReadOnly => "read_only_connections",
        };
        Limit::new(name, "client connections", (0, self.max_waits()))
            .with_effect("new blocking requests are rejected, and idle connections are closed")
            .with_way_back("stop some watching or waiting clients, or spread them across more agents")
    }

    /// Maximum length of a body, in bytes. The socket takes the longest message, written as hexadecimal digits. A port
    /// takes so little that all connections together cannot fill the machine's memory.
    pub(crate) fn max_body(self) -> usize {
        if self.is_socket() { 80 << 20 } else { 1 << 20 }
    }

    /// The same for a snapshot. The agent reads one at a time.
    pub(crate) fn max_snapshot(self) -> usize {
        if self == Self::Owner { 2 << 30 } else { self.max_body() }
    }

    /// Write timeout for clients that stop reading, since an unread response occupies memory. Unix socket clients have
    /// none, and may stall until they are evicted.
    pub(crate) fn write_timeout(self) -> Option<Duration> {
        (!self.is_socket()).then_some(Duration::from_secs(60))
    }

    fn refusal(self, head: &Parts, token: Option<&Token>) -> Option<Refusal> {
        let (path, reads) = (head.uri.path(), matches!(head.method, Method::GET | Method::HEAD));
        let is_published = reads && PUBLISHED.contains(&path);
        let token =
            token.filter(|token| !is_published || token.generated_file().is_none() || token.is_in(&head.headers));
        if self.is_socket() {
            None
        } else if head.headers.contains_key(ORIGIN)
            || is_of_a_page(&head.headers)
            || path == INBOX && is_of_a_browser(&head.headers)
        {
            Some(Refusal::Origin)
        } else if reads && PROBES.contains(&path) {
            None
        } else if self == Self::ReadOnly {
            (!reads || !PUBLIC.contains(&path)).then_some(Refusal::ReadOnly)
        } else if token.is_some_and(|token| !token.is_in(&head.headers)) {
            Some(Refusal::Token)
        // A token already defeats DNS rebinding. The agent card is exempt because a proxy may forward its own `Host`.
        } else if self == Self::Loopback && token.is_none() && path != CARD && !is_meant_for_here(head) {
            Some(Refusal::Host)
        } else if !reads && !is_marked(&head.headers) {
            Some(Refusal::Unmarked)
        } else {
            None
        }
    }
}

fn is_meant_for_here(head: &Parts) -> bool {
    let named = head.headers.get(HOST).map(|host| host.to_str().unwrap_or_default());
    let Some(host) = head.uri.authority().map(|authority| authority.as_str()).or(named) else { return true };
    let bare = match host.strip_prefix('[') {
        Some(rest) => rest.split(']').next(),
        None => host.split(':').next(),
    };
    let bare = bare.unwrap_or_default();
    bare.eq_ignore_ascii_case("localhost") || bare.parse::<IpAddr>().is_ok()
}

/// Whether a browser fetches this for a page of another site, such as an image. A link that a user follows is allowed.
fn is_of_a_page(headers: &HeaderMap) -> bool {
    let field = |name: HeaderName| headers.get(name).map(HeaderValue::as_bytes);
    matches!(field(FETCH_SITE), Some(b"cross-site" | b"same-site")) && field(FETCH_MODE) != Some(b"navigate")
}

/// Whether the request comes from a browser, for a page or for a user. Older browsers show it only by their name.
fn is_of_a_browser(headers: &HeaderMap) -> bool {
    let named = headers.get(USER_AGENT).is_some_and(|agent| agent.as_bytes().starts_with(b"Mozilla/"));
    // The `fetch` of Node.js sends `Sec-Fetch-Mode`, but no other header of that family.
    named || headers.contains_key(REFERER) || headers.contains_key(FETCH_SITE)
}

fn is_marked(headers: &HeaderMap) -> bool {
    let json = headers.get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok()).is_some_and(|kind| {
        kind.split(';').next().is_some_and(|kind| kind.trim().eq_ignore_ascii_case("application/json"))
    });
    json || headers.contains_key(MARK)
}

#[cfg(test)]
mod tests {
    use hyper::Request;

    use super::*;

    fn refusal(guard: Guard, method: &Method, headers: &[(&str, &str)]) -> Option<Refusal> {
        let builder = Request::builder().method(method).uri("/v1/info");
        let request = headers.iter().fold(builder, |builder, (name, value)| builder.header(*name, value.as_bytes()));
        guard.refusal(&request.body(()).unwrap().into_parts().0, None)
    }

    #[test]
    fn a_write_over_tcp_needs_what_no_page_can_send() {
        for guard in [Guard::Loopback, Guard::Remote] {
            for method in [Method::POST, Method::PUT, Method::DELETE] {
                assert_eq!(refusal(guard, &method, &[]), Some(Refusal::Unmarked));
                for simple in
                    ["text/plain", "application/x-www-form-urlencoded", "multipart/form-data; x=application/json"]
                {
                    assert_eq!(refusal(guard, &method, &[("content-type", simple)]), Some(Refusal::Unmarked));
                }
                assert_eq!(refusal(guard, &method, &[("content-type", "Application/JSON; charset=utf-8")]), None);
                assert_eq!(refusal(guard, &method, &[("x-gossip-request", "1")]), None);
            }
        }
    }

    #[test]
    fn a_page_is_refused_even_if_it_reads() {
        for origin in ["http://example.net", "http://127.0.0.1:7980", "null"] {
            assert_eq!(refusal(Guard::Loopback, &Method::GET, &[("origin", origin)]), Some(Refusal::Origin));
        }
    }

    #[test]
    fn on_the_loopback_device_a_name_that_was_made_to_lead_here_is_refused() {
        for host in ["example.net", "example.net:7980", "localhost.example.net", "", "[", "\u{e4}"] {
            assert_eq!(refusal(Guard::Loopback, &Method::GET, &[("host", host)]), Some(Refusal::Host), "{host}");
        }
        for host in ["localhost:7980", "LOCALHOST", "127.0.0.1:7980", "[::1]:7980", "[::1]", "192.0.2.1"] {
            assert_eq!(refusal(Guard::Loopback, &Method::GET, &[("host", host)]), None, "{host}");
        }
        assert_eq!(refusal(Guard::Remote, &Method::GET, &[("host", "gossip.example.net")]), None);
    }

    #[test]
    fn a_page_fetches_nothing_and_no_browser_empties_the_inbox() {
        let of = |path: &str, headers: &[(&str, &str)]| {
            let builder = Request::builder().uri(path);
            let request = headers.iter().fold(builder, |builder, (name, value)| builder.header(*name, *value));
            Guard::Remote.refusal(&request.body(()).unwrap().into_parts().0, None)
        };
        let image = [("sec-fetch-site", "cross-site"), ("sec-fetch-mode", "no-cors")];
        let link = [("sec-fetch-site", "cross-site"), ("sec-fetch-mode", "navigate")];
        let old = [("user-agent", "Mozilla/5.0 (X11; Linux x86_64)")];
        assert_eq!(of("/v1/events", &image), Some(Refusal::Origin));
        assert_eq!((of("/metrics", &link), of("/metrics", &old)), (None, None));
        for headers in [&image[..], &link, &old, &[("referer", "http://x/")], &[("sec-fetch-site", "none")]] {
            assert_eq!(of("/v1/inbox?count=3", headers), Some(Refusal::Origin), "{headers:?}");
        }
        assert_eq!(of("/v1/inbox", &[("user-agent", "curl/8.5.0"), ("accept", "*/*")]), None);
        assert_eq!(of("/v1/inbox", &[("user-agent", "node"), ("sec-fetch-mode", "cors")]), None);
    }

    #[test]
    fn the_owner_of_the_socket_needs_no_mark() {
        assert_eq!(refusal(Guard::Owner, &Method::DELETE, &[("host", "gossip")]), None);
    }
}
