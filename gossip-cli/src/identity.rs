//! The files with an agent's key pair, and with the members that it accepts.

use std::path::Path;

use gossip_core::{KeyPair, NodeId, Roster};
use gossip_mesh::secrets::read_key_pair;
use serde_json::json;

use crate::args::AgentArgs;
use crate::exit::Failure;
use crate::mesh_error::failure;
use crate::secret::{self, Kind};
use crate::{output, textfile};

/// Maximum length of a members file in bytes: room for a million members.
const MAX_MEMBERS_FILE: u64 = 64 << 20;

/// Reads the key pair and the members file that the command line names.
pub(crate) fn read(args: &AgentArgs) -> Result<Option<(KeyPair, Roster)>, Failure> {
    let Some(path) = &args.identity else {
        return match &args.members {
            Some(_) => Err(Failure::input("--members requires --identity FILE").hint(
                "members without a key pair cannot be told apart; create one with `gossip keygen --identity FILE`",
            )),
            None => Ok(None),
        };
    };
    let key = read_key_pair(path).map_err(failure)?;
    let roster = args.members.as_deref().map(read_roster).transpose()?.unwrap_or_default();
    if roster.takes_unsigned() {
        tracing::warn!("the members file contains the line `unsigned`, so members without a key pair are trusted");
    }
    Ok(Some((key, roster)))
}

/// Prints the pass of a new member, signed by the key pair in a file.
pub(crate) fn admit(path: &Path, cluster: &str, id: NodeId, json: bool) -> Result<(), Failure> {
    let pass = read_key_pair(path).map_err(failure)?.admit(cluster, id);
    if json { output::json(&json!({ "id": id.to_string(), "line": pass })) } else { output::line(&pass) }
}

fn read_roster(path: &Path) -> Result<Roster, Failure> {
    let shown = path.display();
    let text = textfile::read(path, MAX_MEMBERS_FILE, "a members file")?;
    Roster::parse(&text).map_err(|error| Failure::input(format!("the members file {shown} is invalid: {error}")))
}

/// Creates a file with the key pair of a new member.
pub(crate) fn generate(path: &Path, json: bool) -> Result<(), Failure> {
    let line = secret::create(path, Kind::Identity, KeyPair::line)?;
    let id = line.split(' ').nth(1).unwrap_or_default();
    let shown = path.display().to_string();
    if json {
        return output::json(&json!({ "file": shown, "id": id }));
    }
    output::line(&format!("{shown} has the key pair of the new member {id}"))
}
