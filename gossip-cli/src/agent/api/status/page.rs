//! The live status page at `/`. It is a single self-contained document that reads only this API.
//!
//! The served HTML contains no member-supplied data; the script inserts that as plain text. The Content Security Policy
//! forbids other scripts, other origins and framing.

use hyper::header::HeaderValue;

use crate::agent::api::error::ApiError;
use crate::agent::api::http::answer::Answer;

const DOCUMENT: &str = include_str!("../../../page/page.html");
const STYLE: &str = include_str!("../../../page/page.css");
/// The script, in parts that share one scope. A part follows those whose sources its sections are drawn from.
const SCRIPT: &[&str] = &[
    include_str!("../../../page/text.js"),
    include_str!("../../../page/render.js"),
    include_str!("../../../page/agent.js"),
    include_str!("../../../page/sections.js"),
    include_str!("../../../page/health.js"),
    include_str!("../../../page/stream.js"),
    include_str!("../../../page/events.js"),
    include_str!("../../../page/members.js"),
    include_str!("../../../page/map.js"),
    include_str!("../../../page/rates.js"),
    include_str!("../../../page/tasks.js"),
    include_str!("../../../page/committee.js"),
    include_str!("../../../page/main.js"),
];

/// Answers with the page, under a policy that allows only its own script and style.
pub(crate) fn show() -> Result<Answer, ApiError> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(|error| ApiError::failed(format!("no random bytes: {error}")))?;
    let nonce = format!("{:032x}", u128::from_le_bytes(bytes));
    let policy = format!(
        "default-src 'none'; script-src 'nonce-{nonce}'; style-src 'nonce-{nonce}'; connect-src 'self'; \
         base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
    );
    let policy = HeaderValue::try_from(policy).map_err(|error| ApiError::failed(error.to_string()))?;
    let html = DOCUMENT.replace("{nonce}", &nonce).replace("{style}", STYLE).replace("{script}", &SCRIPT.join("\n"));
    Ok(Answer::Page { html, policy })
}
