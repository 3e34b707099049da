//! Command `card`.

use gossip_api::current::{GetKey, SetKey};
use serde_json::Value;

use crate::args::CardCommand;
use crate::client::http::Client;
use crate::client::input::{Kind, file_or_stdin};
use crate::exit::Failure;
use crate::output::{self, printable_json};
use crate::textfile;

pub(in crate::client) async fn card(client: &Client, command: CardCommand, json: bool) -> Result<(), Failure> {
    match command {
        CardCommand::Set { file } => {
            let invalid = |why: String| Failure::input(format!("{}: {why}", file.display()));
            let content =
                textfile::decode(&file_or_stdin(client, &file, Kind::Card).await?, &file.display().to_string())?;
            let card: Value = serde_json::from_str(&content).map_err(|error| invalid(error.to_string()))?;
            if !card["name"].is_string() || !card["skills"].is_array() {
                return Err(invalid("a card must be a JSON object with a `name` and a list of `skills`".into()));
            }
            let write = SetKey { key: "card".into(), value: Some(card.to_string()), own: true, ..SetKey::default() };
            let answer = client.call(&write).await?;
            let missing = missing_fields(&card).join(", ");
            if !missing.is_empty() {
                output::warn(&format!("A2A clients may reject this card because it is missing {missing}"));
            }
            answer.show(json, |_| output::line("the card has been set"))
        }
        CardCommand::Show { member } => {
            let (own, key) = (member.is_none(), member.map_or("card".into(), |member| format!("@{member}/card")));
            let card = client.call(&GetKey { key, own, local: false }).await?.content.bytes();
            output::line(&printable_json(&String::from_utf8_lossy(&card)))
        }
    }
}

/// The fields that A2A requires and the card lacks. `gossip members --skill` needs none of them.
fn missing_fields(card: &Value) -> Vec<String> {
    let required = ["description", "version", "capabilities", "defaultInputModes", "defaultOutputModes"];
    // Before version 1.0 of A2A, `url` named the interface.
    let required = required.into_iter().chain(card["url"].is_null().then_some("supportedInterfaces"));
    let mut missing: Vec<String> = required.filter(|field| card[field].is_null()).map(String::from).collect();
    for field in ["id", "name", "description", "tags"] {
        let lacking = card["skills"].as_array().into_iter().flatten().position(|skill| skill[field].is_null());
        missing.extend(lacking.map(|at| format!("skills[{at}].{field}")));
    }
    missing
}
