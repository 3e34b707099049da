//! The active key pair and members file (the allowlist). Only the members file can change without a restart.

use gossip_core::{KeyPair, Roster};
use gossip_mesh::Mesh;

use crate::config::Change;
use crate::exit::Failure;

pub(super) struct Signing {
    pub(super) key: KeyPair,
    pub(super) roster: Roster,
}

impl Signing {
    /// Rejects a members file that has lost all its rules, which is how a failed deployment leaves it.
    pub(super) fn check_replacement(&self, roster: &Roster) -> Result<(), Failure> {
        if self.roster.has_rules() && !roster.has_rules() {
            let message = "the members file has lost all `allow`, `admit` and `deny` lines, so it would admit everyone";
            return Err(Failure::input(message).hint("restore the file, or restart the agent if this is intended"));
        }
        Ok(())
    }

    /// Takes the files of a reload. Adds to the changes that took effect, and to those that are `left` for a restart.
    pub(super) fn reload(&mut self, new: Self, mesh: &Mesh, changed: &mut Vec<Change>, left: &mut Vec<Change>) {
        let from = describe(&self.key);
        let to = describe(&new.key);
        if from != to {
            left.push(Change { key: "identity".into(), from: from.into(), to: to.into() });
        }
        if new.roster == self.roster {
            return;
        }

        if !accepts(&new.roster, &self.key) {
            if accepts(&new.roster, &new.key) {
                // The others have not presented their new certificates either, so all members would reject each other.
                left.push(Change::of_file("members"));
                return;
            }
            tracing::warn!(
                "the members file does not allow this member, so members that use the same file will expel it"
            );
        }
        mesh.set_roster(new.roster.clone());
        self.roster = new.roster;
        changed.push(Change::of_file("members"));
    }
}

fn accepts(roster: &Roster, key: &KeyPair) -> bool {
    roster.admits(key.id()) || key.admitted_by().is_some_and(|signer| roster.takes_pass(key.id(), signer))
}

fn describe(key: &KeyPair) -> String {
    match key.admitted_by() {
        Some(signer) => format!("{} with a certificate signed by {signer}", key.id()),
        None => key.id().to_string(),
    }
}
