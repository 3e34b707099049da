//! Reports which members use each key of the keyring, and exports the keyring as an invite.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use gossip_api::current::{Invite, Keyring, KeyringLine as Line};
use gossip_core::internal::NodeExt as _;
use gossip_core::{Members, NodeId};

use crate::agent::api::error::ApiError;
use crate::agent::api::names::{name_of, names_of};
use crate::agent::api::state::State;
use crate::exit::Failure;

pub(crate) fn show(state: &State) -> Result<Keyring, ApiError> {
    let lines = state.handle.inspect(|node, _| {
        let members = node.members();
        let line = |key| {
            let users = node.keys_in_use().filter(|(id, used)| *used == key && !node.has_dropped_key_of(*id));
            let mut members: Vec<String> = users.map(|(id, _)| name_of(&members, id)).collect();
            members.sort_unstable();
            Line { key: key.map_or_else(|| "unsealed".into(), |key| key.to_string()), members }
        };
        node.keyring().map(|keyring| keyring.ids().map(line).collect::<Vec<_>>())
    });
    let lines = lines.ok_or_else(|| {
        Failure::failed("this agent has no keyring, so its packets are not sealed")
            .hint("`gossip keygen FILE` creates a keyring, and `gossip agent --keyring FILE` uses it")
    })?;
    let next = state.handle.inspect(|node, _| {
        let members = node.members();
        let outdated: Vec<NodeId> =
            node.keys_in_use().map(|(id, _)| id).filter(|id| node.has_dropped_key_of(*id)).collect();
        if outdated.is_empty() {
            return next_step(&lines, &absent_names(&members));
        }
        format!(
            "these members last used a key that is not in this keyring: {}; if they stay alive, another member may \
             still accept that key: run `gossip keyring` on each member",
            names_of(&members, &outdated).join(", ")
        )
    });
    Ok(Keyring { next, lines })
}

/// The sorted names of members that are down or have left, and have not returned under another id.
fn absent_names(members: &Members<'_, SocketAddr>) -> Vec<String> {
    let names = |is_live: bool| -> BTreeSet<String> {
        members.iter().filter(|it| it.status.is_live() == is_live).map(|it| name_of(members, it.id)).collect()
    };
    names(false).difference(&names(true)).cloned().collect()
}

pub(crate) fn invite(state: &State, contacts: Vec<String>) -> Result<Invite, ApiError> {
    if let Some(contact) = contacts.iter().find(|contact| state.uses_local_key && !crate::invite::is_loopback(contact))
    {
        let message = format!(
            "cannot invite others to {contact}: this agent's key is shared by all of its user's loopback agents"
        );
        return Err(ApiError::input(message)
            .hint(format!("create a cluster with its own key: `gossip invite --new {contact}`")));
    }
    let mut invite = state.mesh.invite().map_err(crate::mesh_error::failure)?;
    if !contacts.is_empty() {
        invite.contacts = contacts;
    }
    let needs_key_pair = state.handle.inspect(|node, _| node.takes_unsigned() == Some(false));
    Ok(Invite { needs_key_pair, ..crate::invite::exposed(invite)? })
}

/// The next step towards a keyring with one key, which all members hold.
fn next_step(lines: &[Line], absent: &[String]) -> String {
    let Some((top, lower)) = lines.split_first() else { return String::new() };
    let behind: Vec<&str> = lower.iter().flat_map(|line| &line.members).map(String::as_str).collect();
    let step = match (top.key.as_str(), lower) {
        ("unsealed", []) => "add a key above the line `unsealed` in the keyring of every member".into(),
        (key, []) => format!("nothing to do: all packets are sealed with the key {key}"),
        (key, _) if behind.is_empty() => {
            format!("all live members use `{key}`: remove the lines below it from the keyring of every member")
        }
        (key, _) => format!(
            "except on members that you are removing, put `{key}` first in the keyring of {}",
            behind.join(", ")
        ),
    };
    if absent.is_empty() || lower.is_empty() {
        return step;
    }
    format!("{step}; members that are down or have left need `{}` before they return: {}", top.key, absent.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_state_has_a_next_step() {
        let next = |lines: &[(&str, &[&str])]| {
            let line = |(key, members): &(&str, &[&str])| Line {
                key: (*key).into(),
                members: members.iter().map(ToString::to_string).collect(),
            };
            next_step(&lines.iter().map(line).collect::<Vec<_>>(), &[])
        };
        assert!(next(&[("unsealed", &["b"])]).contains("add a key above"));
        assert!(next(&[("9c4e", &["b"]), ("unsealed", &["c", "d"])]).ends_with("the keyring of c, d"));
        assert!(next(&[("9c4e", &["b"]), ("1234", &[])]).contains("remove the lines below"));
        assert!(next(&[("9c4e", &["b"])]).starts_with("nothing to do"));
    }
}
