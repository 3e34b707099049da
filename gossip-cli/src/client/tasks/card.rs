//! Command `card`.

use serde_json::{Value, json};

use crate::args::CardCommand;
use crate::client::http::{Client, Query};
use crate::client::input::{Kind, file_or_stdin};
use crate::client::show::text;
use crate::exit::Failure;
use crate::output::{self, printable_json};
use crate::textfile;

pub(in crate::client) async fn card(client: &Client, command: CardCommand, json: bool) -> Result<(), Failure> {
    match command {
        CardCommand::Set { file } => {
            let invalid = |why: String| Failure::input(format!("{}: {why}", file.display()));
            let content =
                textfile::decode(file_or_stdin(client, &file, Kind::Card).await?, &file.display().to_string())?;
            let card: Value = serde_json::from_str(&content).map_err(|error| invalid(error.to_string()))?;
            if !card["name"].is_string() || !card["skills"].is_array() {
                return Err(invalid("a card is a JSON object with a `name` and a list of `skills`".into()));
            }
            let body = json!({ "key": "card", "value": card.to_string(), "own": true });
            let answer = client.put("/v1/key", &body).await?;
            let missing = missing_fields(&card).join(", ");
            if !missing.is_empty() {
                output::warn(&format!("A2A clients may refuse this card, since it lacks {missing}"));
            }
            if json { output::json(&answer) } else { output::line("the card is set") }
        }
        CardCommand::Show { member } => {
            let query = match member {
                Some(member) => Query::new().add("key", &format!("@{member}/card")),
                None => Query::new().add("key", "card").flag("own", true),
            };
            let answer = client.get("/v1/key", query).await?;
            output::line(&printable_json(&text(&answer["value"])))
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
