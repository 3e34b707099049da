//! The members file, an access control list of the key pairs that may join the cluster.

use alloc::collections::BTreeSet;
use core::fmt;

use crate::identity::NodeId;

/// Defines which members a node with a key pair accepts. The default accepts all members that have a key pair, and no
/// others.
///
/// ```text
/// allow 5f0c…      accepts the member with this id
/// admit 2b7e…      accepts members that have a certificate from this key pair (see KeyPair::admit)
/// deny 91ab…       rejects this member, and the certificates that it has issued
/// unsigned         also accepts members without a key pair, while migrating a running cluster
/// ```
///
/// If the file has any `allow` or `admit` lines, a member with a key pair must match one of them.
///
/// Extra whitespace, empty lines and text after `#` are ignored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Roster {
    allowed: BTreeSet<NodeId>,
    admitting: BTreeSet<NodeId>,
    denied: BTreeSet<NodeId>,
    unsigned: bool,
}

impl Roster {
    /// Parses a members file. An empty file yields the default.
    ///
    /// # Errors
    /// Returns an error with the number of the invalid line.
    pub fn parse(text: &str) -> Result<Self, RosterError> {
        let mut roster = Self::default();
        // A lone CR ends a line too. Otherwise a leading comment would hide all rules, and admit everyone.
        let lines = text.lines().flat_map(|line| line.split('\r'));
        for (number, line) in (1..).zip(lines) {
            let mut words = line.split('#').next().unwrap_or_default().split_whitespace();
            let Some(first) = words.next() else { continue };
            let id = words.next().map(str::parse);
            match (first, id, words.next()) {
                ("allow", Some(Ok(id)), None) => _ = roster.allowed.insert(id),
                ("admit", Some(Ok(id)), None) => _ = roster.admitting.insert(id),
                ("deny", Some(Ok(id)), None) => _ = roster.denied.insert(id),
                ("unsigned", None, None) => roster.unsigned = true,
                _ => return Err(RosterError { line: number }),
            }
        }
        Ok(roster)
    }

    /// Returns whether members without a key pair are also accepted.
    pub fn takes_unsigned(&self) -> bool {
        self.unsigned
    }

    /// Returns whether there is an `allow`, `admit` or `deny` line. Without one, every key pair is accepted.
    pub fn has_rules(&self) -> bool {
        !(self.allowed.is_empty() && self.admitting.is_empty() && self.denied.is_empty())
    }

    /// Returns whether a member with a key pair is accepted without a certificate.
    pub fn admits(&self, id: NodeId) -> bool {
        let open = self.allowed.is_empty() && self.admitting.is_empty();
        (open || self.allowed.contains(&id)) && !self.denied.contains(&id)
    }

    /// Whether a certificate could admit this member: the file has an `admit` line and does not deny the member.
    pub(crate) fn takes_passes(&self, id: NodeId) -> bool {
        !self.admitting.is_empty() && !self.denied.contains(&id)
    }

    /// Returns whether the member `id` is accepted with a certificate issued by the key pair `by`.
    pub fn takes_pass(&self, id: NodeId, by: NodeId) -> bool {
        self.admitting.contains(&by) && !self.denied.contains(&by) && !self.denied.contains(&id)
    }
}

/// An invalid line in a members file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RosterError {
    /// The line number, starting at 1.
    pub line: usize,
}

impl fmt::Display for RosterError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "line {}: expected `allow ID`, `admit ID`, `deny ID` or `unsigned`, where ID is 32 hexadecimal digits",
            self.line
        )
    }
}

impl core::error::Error for RosterError {}

#[cfg(test)]
mod tests {
    use alloc::format;

    use super::*;

    #[test]
    fn a_member_is_admitted_by_its_line_or_if_nobody_has_one() {
        let [a, b, c] = ["a", "b", "c"].map(NodeId::from_name);
        let admits = |text: &str| [a, b, c].map(|id| Roster::parse(text).unwrap().admits(id));
        assert_eq!(admits(""), [true; 3]);
        assert_eq!(admits(&format!("# gone\ndeny {a}")), [false, true, true]);
        assert_eq!(admits(&format!("allow {a} # web-1\nallow {b}\n\ndeny {b}")), [true, false, false]);
        assert_eq!(admits(&format!("# web\rallow {a}\r\nallow {b}\r")), [true, true, false]);
        assert_eq!(admits(&format!("admit {a}")), [false; 3]);
        let roster = Roster::parse(&format!("admit {a}\ndeny {b}")).unwrap();
        assert_eq!([(c, a), (c, b), (b, a)].map(|(id, by)| roster.takes_pass(id, by)), [true, false, false]);
        assert_eq!([a, b, c].map(|id| roster.takes_passes(id)), [true, false, true]);
        assert!(!Roster::parse(&format!("allow {a}")).unwrap().takes_passes(a));
        assert!(Roster::parse("unsigned").unwrap().takes_unsigned() && !Roster::default().takes_unsigned());
    }

    #[test]
    fn a_denied_key_pair_admits_nobody() {
        let [old, new, member] = ["old", "new", "member"].map(NodeId::from_name);
        let roster = Roster::parse(&format!("admit {old}\nadmit {new}\ndeny {old}")).unwrap();
        assert_eq!([old, new].map(|by| roster.takes_pass(member, by)), [false, true]);
        assert!(!Roster::parse(&format!("admit {old}\ndeny {old}")).unwrap().admits(member));
    }

    #[test]
    fn an_error_names_the_line() {
        for text in ["\nallow", "\nallow 12", "\nunsigned 1", "\nadmin", "\ndeny 00000000000000000000000000000000 x"] {
            assert_eq!(Roster::parse(text), Err(RosterError { line: 2 }), "{text}");
        }
    }
}
