//! Positions in the list of keys: the parameter `after`, and the field `next` that continues a list.
//!
//! A position is a key as the list shows it. That would be ambiguous if the key is empty, is not text, or is a shared
//! key that begins with `@`. Such a position has the form `@/OWNER/HEX`, which is not a valid key.

use gossip_core::NodeId;
use gossip_core::kv::Scope;

use crate::agent::api::error::ApiError;
use crate::agent::keyname;
use crate::digits;

const ESCAPED: &str = "@/";

/// Returns the position of a key that the list shows as `shown`.
pub(super) fn format(shown: &str, scope: Scope, key: &[u8]) -> String {
    let is_text = str::from_utf8(key).is_ok();
    match scope {
        Scope::Shared if is_text && !key.is_empty() && !key.starts_with(b"@") => shown.into(),
        Scope::Shared => format!("{ESCAPED}/{}", digits::write(key)),
        Scope::Own(_) if is_text => shown.into(),
        Scope::Own(owner) => format!("{ESCAPED}{owner}/{}", digits::write(key)),
    }
}

/// Parses a position. An empty one is the start of the list. With `own`, a key without an owner belongs to `me`.
pub(super) fn parse(text: Option<&str>, own: bool, me: NodeId) -> Result<Option<(Scope, Vec<u8>)>, ApiError> {
    let Some(text) = text.filter(|text| !text.is_empty()) else { return Ok(None) };
    let position = match text.strip_prefix(ESCAPED) {
        Some(escaped) => parse_escaped(escaped),
        None => keyname::parse(text, own && !text.starts_with('@'), me).ok().map(|(scope, key)| (scope, key.into())),
    };
    position.map(Some).ok_or_else(|| {
        ApiError::input(format!("`after` must be a key, not {text:?}")).hint("pass `next` from the previous page")
    })
}

fn parse_escaped(text: &str) -> Option<(Scope, Vec<u8>)> {
    let (owner, key) = text.split_once('/')?;
    let scope = if owner.is_empty() { Scope::Shared } else { Scope::Own(owner.parse().ok()?) };
    Some((scope, digits::read(key)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_has_a_position_that_leads_back_to_it() {
        let me = NodeId::from_name("me");
        for (scope, owner) in [(Scope::Shared, ""), (Scope::Own(NodeId::from_name("web")), "@web/")] {
            for key in [&b"a/b"[..], b"", b"@", b"@web/a", b"@//61", b"a\xff"] {
                let position = format(&format!("{owner}{}", String::from_utf8_lossy(key)), scope, key);
                assert_eq!(parse(Some(&position), false, me).unwrap(), Some((scope, key.to_vec())), "{position}");
            }
        }
    }
}
