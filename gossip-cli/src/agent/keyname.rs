//! Parses and formats key names: `key` is a shared key, and `@name/key` is an *own key*, which only `name` can write.

use std::collections::HashMap;

use gossip_core::kv::Scope;
use gossip_core::{Members, NodeId, Peer};

use crate::exit::Failure;
use crate::profile::Profile;

/// Splits a key that a user wrote into its scope and the bare key. `own` makes it an own key of `me`.
pub(super) fn parse(text: &str, own: bool, me: NodeId) -> Result<(Scope, &str), Failure> {
    if own {
        return Ok((Scope::Own(me), text));
    }
    let Some(rest) = text.strip_prefix('@') else { return Ok((Scope::Shared, text)) };
    match rest.split_once('/') {
        Some((owner, key)) if !owner.is_empty() => Ok((Scope::Own(owner_named(owner)), key)),
        _ => {
            Err(Failure::input(format!("the key {text:?} begins with @, but does not specify both a member and a key"))
                .hint("use the form @NAME/KEY; for your own keys, use --own KEY"))
        }
    }
}

/// The id of a key's owner. An agent's id is the hash of its name. Other members are named by their ids.
pub(super) fn owner_named(owner: &str) -> NodeId {
    owner.parse().unwrap_or_else(|_| NodeId::from_name(owner))
}

/// Rewrites `@NAME/…` with the id of each member of that name, unless the name itself names an owner. It does not for a
/// member with a key pair, because any member can claim a name.
pub(super) fn forms_by_id<P: Peer>(text: &str, members: &Members<'_, P>) -> Vec<String> {
    let parts = text.strip_prefix('@').and_then(|rest| rest.split_once('/'));
    let Some((name, key)) = parts.filter(|(name, _)| members.get(owner_named(name)).is_none()) else {
        return Vec::new();
    };
    let namesakes = members.iter().filter(|member| Profile::decode(member.id, member.metadata).name == name);
    namesakes.map(|member| format!("@{}/{key}", member.id)).collect()
}

/// Shows keys in the form that [`parse`] reads. An owner keeps its form, so that a reader sees one name for each key.
#[derive(Default)]
pub(super) struct Shown {
    owners: HashMap<NodeId, String>,
}

impl Shown {
    /// Shows an owner as the user wrote it.
    pub(super) fn with_owner(owner: Option<&str>) -> Self {
        Self { owners: owner.map(|owner| (owner_named(owner), owner.into())).into_iter().collect() }
    }

    /// Begins with the names of all members. The node lacks the name of one that has just restarted, or is forgotten.
    pub(super) fn with_members<P: Peer>(members: &Members<'_, P>) -> Self {
        let names = members.iter().filter_map(|member| Some((member.id, proven_name(member.id, members)?)));
        Self { owners: names.collect() }
    }

    /// Takes an owner's name if the node has it now. Drops forgotten members once they outnumber the known ones.
    pub(super) fn refresh<P: Peer>(&mut self, owner: NodeId, members: &Members<'_, P>) {
        if self.owners.len() > 2 * members.len() {
            self.owners.retain(|id, _| *id == owner || members.get(*id).is_some());
        }
        if let Some(name) = proven_name(owner, members) {
            self.owners.insert(owner, name);
        }
    }

    /// The key with its owner. Bytes that are not UTF-8 become U+FFFD.
    pub(super) fn key<P: Peer>(&mut self, scope: Scope, key: &[u8], members: &Members<'_, P>) -> String {
        let key = String::from_utf8_lossy(key);
        match scope {
            Scope::Shared => key.into_owned(),
            Scope::Own(owner) => {
                let name_or_id = || proven_name(owner, members).unwrap_or_else(|| owner.to_string());
                let owner = self.owners.entry(owner).or_insert_with(name_or_id);
                format!("@{owner}/{key}")
            }
        }
    }
}

/// A member can claim any name, so the name counts only if it gives the member's id.
fn proven_name<P: Peer>(id: NodeId, members: &Members<'_, P>) -> Option<String> {
    let name = Profile::decode(id, members.get(id)?.metadata).name;
    (owner_named(&name) == id && !name.contains('/')).then_some(name)
}

/// Number of keys without those that lists leave out: the committee's, and the internal own keys of known members.
pub(crate) fn count_shown(node: &gossip_core::Node<std::net::SocketAddr>) -> usize {
    use gossip_core::reserved::key::{ACCESS, COMMITTEE, OPINIONS};
    let count_internal =
        |scope| usize::from(node.kv().key(scope, OPINIONS).is_some()) + node.kv().keys(Some(scope), ACCESS).count();
    let own: usize = node.members().iter().map(|member| count_internal(Scope::Own(member.id))).sum();
    let shared = usize::from(node.kv().key(Scope::Shared, COMMITTEE).is_some());
    node.kv().len().saturating_sub(own + shared)
}

#[cfg(test)]
mod tests {
    use gossip_core::{Config, Identity, Instant, Node};

    use super::*;

    fn node_without_a_profile(id: NodeId) -> Node<u64> {
        Node::new(Identity::new(id, 1), 1, Config::local(), [1; 32], Instant::ZERO).unwrap()
    }

    #[test]
    fn a_late_name_replaces_the_id_and_outlasts_its_profile() {
        let id = NodeId::from_name("web");
        let mut node = node_without_a_profile(id);
        let mut shown = Shown::default();
        assert_eq!(shown.key(Scope::Own(id), b"port", &node.members()), format!("@{id}/port"));

        let profile = Profile { name: "web".into(), tags: [].into() };
        for metadata in [profile.encode(100).unwrap(), Vec::new()] {
            node.set_metadata(Instant::ZERO, &metadata).unwrap();
            shown.refresh(id, &node.members());
            assert_eq!(shown.key(Scope::Own(id), b"port", &node.members()), "@web/port");
        }
    }

    #[test]
    fn forgotten_owners_do_not_pile_up() {
        let node = node_without_a_profile(NodeId::from_name("web"));
        let mut shown = Shown::default();
        for number in 0..100 {
            let owner = NodeId::from_name(&format!("pod-{number}"));
            shown.refresh(owner, &node.members());
            shown.key(Scope::Own(owner), b"port", &node.members());
            assert!(shown.owners.len() <= 3, "{} owners", shown.owners.len());
        }
    }

    #[test]
    fn a_key_is_shared_own_or_another_members() {
        let me = NodeId::from_name("me");
        let other = NodeId::from_name("web-1");
        assert_eq!(parse("k/x", false, me).unwrap(), (Scope::Shared, "k/x"));
        assert_eq!(parse("k", true, me).unwrap(), (Scope::Own(me), "k"));
        assert_eq!(parse("@web-1/a/b", false, me).unwrap(), (Scope::Own(other), "a/b"));
        assert_eq!(parse(&format!("@{other}/a"), false, me).unwrap(), (Scope::Own(other), "a"));
    }

    #[test]
    fn an_own_key_without_a_member_is_refused() {
        for text in ["@", "@name", "@/key"] {
            assert!(parse(text, false, NodeId::from_name("me")).is_err(), "{text}");
        }
    }
}
