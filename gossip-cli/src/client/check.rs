//! Command `config check`: validates a configuration file, and shows what it would change.

use std::path::PathBuf;

use gossip_api::current::{GetConfig, GetInfo, GetKeyring};
use serde_json::{Value, json};

use super::http::Client;
use super::reply::text;
use crate::args::is_enabled;
use crate::config::{self, Change, File};
use crate::exit::{Code, Failure};
use crate::mesh_error::parse_address;
use crate::{agent, output, socket};

/// Validates the file, and compares it with the agent at `socket`, or with the defaults if no agent runs.
pub(crate) async fn check(file: PathBuf, socket: Option<PathBuf>, json: bool) -> Result<(), Failure> {
    let mut wanted = config::load(&file)?;
    let socket = socket::find(socket)?;
    // The file is typically checked before the agent is restarted for an upgrade.
    let client = Client::new(socket.clone()).for_upgrade();
    let running = match client.call(&GetConfig).await {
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
    for refusal in refusals(&wanted, running.is_some().then_some(&client)).await? {
        output::warn(&format!("{}: {refusal}", file.display()));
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

/// Returns the choices that an agent on a network may lack at its next start. They are not part of the file, so they are
/// inferred from the running agent and from this command's environment.
async fn refusals(file: &File, running: Option<&Client>) -> Result<Vec<&'static str>, Failure> {
    const KEY: &str = "an agent on a network does not start without an invite, a keyring or GOSSIP_INSECURE=1";
    const STORAGE: &str = "an agent on a network does not start without --data-dir or GOSSIP_IN_MEMORY=1";

    let is_set = |variable| std::env::var_os(variable).is_some_and(|value| !value.is_empty());
    let mut is_exposed = is_network(&file.agent.bind) || is_network(&file.agent.advertise);
    let mut has_key = is_enabled("GOSSIP_INSECURE") || is_set("GOSSIP_INVITE") || is_set("GOSSIP_KEYRING");
    let mut has_storage = is_enabled("GOSSIP_IN_MEMORY");

    if let Some(client) = running {
        let info = client.call(&GetInfo).await?;
        // The key and directory of a loopback agent may be its defaults, which do not apply on a network.
        if is_network(&info.bind) || info.addr.as_deref().is_some_and(is_network) {
            // An agent of this version has already passed these checks.
            is_exposed = info.version != env!("CARGO_PKG_VERSION");
            has_key |= client.call(&GetKeyring).await.is_ok();
            has_storage |= info.data_dir.is_some();
        }
    }
    let missing = [(has_key, KEY), (has_storage, STORAGE)].into_iter().filter(|(has, _)| is_exposed && !has);
    Ok(missing.map(|(_, refusal)| refusal).collect())
}

/// Whether other machines can reach an address. Names are not resolved, because the file may be for another machine.
fn is_network(address: &str) -> bool {
    match parse_address(address, "", 0) {
        Ok(address) => !address.ip().to_canonical().is_loopback(),
        Err(_) => !matches!(address.split(':').next(), Some("" | "localhost" | "lo" | "lo0")),
    }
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
