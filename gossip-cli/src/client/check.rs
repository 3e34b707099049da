//! Command `config check`: validates a configuration file, and shows what it would change.

use std::path::PathBuf;

use gossip_api::current::GetConfig;
use serde_json::{Value, json};

use super::http::Client;
use super::reply::text;
use crate::config::{self, Change, File};
use crate::exit::{Code, Failure};
use crate::{agent, output, socket};

/// Validates the file, and compares it with the agent at `socket`, or with the defaults if no agent runs.
pub(crate) async fn check(file: PathBuf, socket: Option<PathBuf>, json: bool) -> Result<(), Failure> {
    let mut wanted = config::load(&file)?;
    let socket = socket::find(socket)?;
    let running = match Client::new(socket.clone()).call(&GetConfig).await {
        Ok(answer) => Some(answer.typed),
        Err(failure) if failure.code == Code::NoAgent => None,
        Err(failure) => return Err(failure),
    };
    let fixed = running.as_ref().map_or(&[][..], |running| &running.command_line);
    // If the agent was started with `--http-allow-remote`, the option applies to the new file, too.
    wanted.agent.http_allow_remote |= fixed.iter().any(|key| key == "agent.http_allow_remote");
    agent::check_file(&wanted).map_err(|failure| failure.prefixed(&format!("{}: ", file.display())))?;
    let base = match &running {
        Some(answer) => answer.config.clone(),
        None => to_json(&File::default())?,
    };

    let is_fixed = |key| fixed.iter().any(|other| other == key);
    for (key, reason) in agent::obstacles(&wanted, is_fixed("agent.join")) {
        if !is_fixed(key) {
            output::warn(&format!("{}: {key}: {reason}", file.display()));
        }
    }

    let changes = config::changes(&base, &to_json(&wanted)?);
    let applies = |change: &Change| match &running {
        None => Applies::Start,
        Some(_) if fixed.contains(&change.key) => Applies::Never,
        Some(_) if change.is_reloadable() => Applies::Reload,
        Some(_) => Applies::Restart,
    };
    let agent = running.is_some().then(|| socket.display().to_string());
    if json {
        let rows: Vec<Value> = changes
            .iter()
            .map(|change| json!({ "key": change.key, "from": change.from, "to": change.to, "applies": applies(change).word() }))
            .collect();
        return output::json(&json!({ "valid": true, "agent": agent, "changes": rows }));
    }
    let against = match agent {
        Some(socket) => format!("the agent at {socket}"),
        None => "the defaults".to_string(),
    };
    output::line(&format!(
        "{} is valid; compared with {against}, it changes {} fields",
        file.display(),
        changes.len()
    ))?;
    if changes.is_empty() {
        return Ok(());
    }
    let row = |change: &Change| {
        vec![change.key.clone(), shown(&change.from), shown(&change.to), applies(change).sentence().to_string()]
    };
    output::table(&["FIELD", "NOW", "FILE", "TAKES EFFECT"], &[], &changes.iter().map(row).collect::<Vec<_>>())
}

/// Time at which a change takes effect.
#[derive(Clone, Copy)]
enum Applies {
    Reload,
    Restart,
    Never,
    Start,
}

impl Applies {
    const fn word(self) -> &'static str {
        match self {
            Self::Reload => "reload",
            Self::Restart => "restart",
            Self::Never => "never",
            Self::Start => "start",
        }
    }

    const fn sentence(self) -> &'static str {
        match self {
            Self::Reload => "on SIGHUP",
            Self::Restart => "needs a restart",
            Self::Never => "never: overridden on the command line",
            Self::Start => "when an agent starts",
        }
    }
}

fn to_json(file: &File) -> Result<Value, Failure> {
    serde_json::to_value(file).map_err(|error| Failure::failed(format!("cannot write JSON: {error}")))
}

fn shown(value: &Value) -> String {
    if value.is_null() { "-".to_string() } else { text(value) }
}
