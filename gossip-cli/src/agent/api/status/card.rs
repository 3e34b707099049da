//! Agent cards, as in the A2A protocol: a description of a member in its own key `card`.

use std::collections::HashSet;
use std::hash::{DefaultHasher, Hasher as _};

use gossip_core::NodeId;
use gossip_core::kv::Scope;
use hyper::header::{CACHE_CONTROL, ETAG, HeaderValue};
use hyper::{Response, StatusCode};
use serde_json::Value;

use crate::agent::api::error::ApiError;
use crate::agent::api::http::answer::AnswerBody;
use crate::agent::api::state::State;

const KEY: &[u8] = gossip_core::reserved::key::CARD;

/// Shows the card of this agent.
pub(crate) fn show(state: &State) -> Result<Value, ApiError> {
    let text =
        state.handle.inspect(|node, _| node.kv().get(Scope::Own(state.me), KEY).map(|entry| entry.value.to_vec()));
    let text =
        text.ok_or_else(|| ApiError::not_found("this agent has no card").hint("set one with `gossip card set FILE`"))?;
    serde_json::from_slice(&text).map_err(|error| ApiError::failed(format!("this agent's card is not JSON: {error}")))
}

/// Lets clients keep the card for a minute, and confirms the card that a client names in `If-None-Match`.
pub(crate) fn allow_caching(answer: &mut Response<AnswerBody>, known: Option<&HeaderValue>) {
    let (StatusCode::OK, AnswerBody::Whole(Some(card))) = (answer.status(), answer.body()) else { return };
    let mut hash = DefaultHasher::new();
    hash.write(card);
    let tag = format!("\"{:016x}\"", hash.finish());
    let mut known = known.and_then(|tags| tags.to_str().ok()).unwrap_or_default().split(',').map(str::trim);
    if known.any(|known| known == "*" || known.trim_start_matches("W/") == tag) {
        *answer.status_mut() = StatusCode::NOT_MODIFIED;
    }
    answer.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("max-age=60"));
    answer.headers_mut().extend(HeaderValue::try_from(tag).map(|tag| (ETAG, tag)));
}

/// The members that have a skill, as workers or by their card.
pub(crate) fn skilled(state: &State, skill: &str) -> HashSet<NodeId> {
    // Workers advertise a long name in its short form.
    let advertised = skill.parse::<gossip_tasks::Skill>().ok();
    state.tasks.inspect(|view| {
        let node = view.node;
        let can = view
            .tasks()
            .workers()
            .filter(|(_, advert, _)| advert.skills.iter().any(|known| Some(known) == advertised.as_ref()));
        let mut skilled: HashSet<NodeId> = can.map(|(id, _, _)| id).collect();
        let card = |id| node.kv().get(Scope::Own(id), KEY).map(|entry| entry.value.to_vec());
        let says = |id: &NodeId| card(*id).is_some_and(|text| names(&text, skill));
        skilled.extend(node.members().iter().map(|member| member.id).filter(says));
        skilled
    })
}

/// Whether a card names a skill: as its id, its name or one of its tags.
fn names(card: &[u8], skill: &str) -> bool {
    let card: Value = serde_json::from_slice(card).unwrap_or_default();
    let is_skill = |text: &Value| text.as_str().is_some_and(|text| text.eq_ignore_ascii_case(skill));
    card["skills"].as_array().into_iter().flatten().any(|known| {
        is_skill(&known["id"])
            || is_skill(&known["name"])
            || known["tags"].as_array().is_some_and(|tags| tags.iter().any(is_skill))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_card_names_its_skills_by_id_name_or_tag() {
        let card = br#"{"name": "a", "skills": [{"id": "tr-1", "name": "Translate", "tags": ["german"]}]}"#;
        assert!(["tr-1", "translate", "German"].iter().all(|skill| names(card, skill)));
        assert!(!names(card, "a") && !names(b"not JSON", "a") && !names(br#"{"skills": 7}"#, "a"));
    }
}
