//! Admission certificates (*passes*). A signing key pair certifies members, so that the members file does not have to
//! list each of them.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::key_pair::{KeyPair, id_of, is_signed};
use super::keyring::{read_secret, write_secret};
use crate::identity::NodeId;
use crate::wire::{ClusterKey, Signature};

/// The first word of a certificate line.
pub(super) const WORD: &str = "pass";

impl KeyPair {
    /// Issues a certificate that admits a member to the cluster with this label. Append the returned line to the
    /// member's key pair file. A node accepts the certificate if its members file has an `admit` line with the id of
    /// this key pair.
    pub fn admit(&self, cluster: &str, member: NodeId) -> String {
        let Signature { by, bytes } = self.sign(&message(&ClusterKey::new(cluster), member));
        let parts = [bytes.first_chunk(), bytes.last_chunk(), Some(&by)];
        parts.into_iter().flatten().fold(format!("{WORD} "), write_secret)
    }

    /// Returns the id of the issuer that this member's certificate names, without verifying the certificate. Use
    /// [`Self::is_admitted`] to verify it.
    pub fn admitted_by(&self) -> Option<NodeId> {
        self.pass.map(|pass| id_of(&pass.by))
    }

    /// Returns whether this key pair's certificate is valid for this member and the cluster with this label, or `None`
    /// if its file had no certificate.
    pub fn is_admitted(&self, cluster: &str) -> Option<bool> {
        self.pass.map(|pass| is_pass(&ClusterKey::new(cluster), self.id(), &pass))
    }
}

/// Whether the signature is a valid certificate for this member and cluster, regardless of its issuer.
pub(crate) fn is_pass(cluster: &ClusterKey, member: NodeId, pass: &Signature) -> bool {
    is_signed(&message(cluster, member), pass)
}

fn message(cluster: &ClusterKey, member: NodeId) -> Vec<u8> {
    [b"gossip/1 pass", &cluster.body(b"sealed").to_be_bytes()[..], member.as_bytes()].concat()
}

/// Parses the hexadecimal digits of a certificate.
pub(super) fn read(digits: &str) -> Option<Signature> {
    let (first, rest) = digits.split_at_checked(64)?;
    let (second, by) = rest.split_at_checked(64)?;
    let [first, second, by] = [first, second, by].map(read_secret);
    let mut bytes = [0; 64];
    bytes[..32].copy_from_slice(&*first?);
    bytes[32..].copy_from_slice(&*second?);
    Some(Signature { by: *by?, bytes })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pass_is_for_one_member_and_one_cluster() {
        let [admits, member, other] = [1, 2, 3].map(|secret| KeyPair::new(&[secret; 32]));
        let file = |pass: &str| KeyPair::parse(&format!("{}\n{pass}", KeyPair::line(&[2; 32])));
        let pass = admits.admit("demo", member.id());
        let admitted = file(&pass).unwrap();
        assert_eq!((admitted.is_admitted("demo"), admitted.is_admitted("test")), (Some(true), Some(false)));
        assert_eq!(file(&admits.admit("demo", other.id())).unwrap().is_admitted("demo"), Some(false));
        assert_eq!(file("").unwrap().is_admitted("demo"), None);
        for wrong in [&pass[..100], "pass", "pass x", &format!("{pass} more")] {
            assert!(file(wrong).is_err(), "{wrong}");
        }
    }
}
