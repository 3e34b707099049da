//! The SIGNATURES section, which authenticates the member records and profiles in a packet.
//!
//! Signatures are stored separately from the records, so that members without key pairs can decode the records and skip
//! the signatures.

use super::Writer;
use super::codec::NoSpace;

/// An Ed25519 signature and the public key that verifies it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Signature {
    /// The public key.
    pub by: [u8; 32],
    /// The signature.
    pub bytes: [u8; 64],
}

/// The signatures of one record. Its *subject* is the member that it describes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Signatures {
    /// The subject's own signature.
    pub subject: Option<Signature>,
    /// The signature of the member that declared that the subject is down or has left.
    pub verdict: Option<Signature>,
    /// The certificate that admits the subject to the cluster; see [`KeyPair::admit`](crate::KeyPair::admit).
    pub pass: Option<Signature>,
}

/// The encoded length of a signature and its public key.
const LEN: usize = 96;
/// Flag in the signature count: a certificate is also present.
const PASS: u8 = 4;

impl Signatures {
    /// Removes the next record's signatures from the end of `body` and returns them. An empty body yields no
    /// signatures.
    pub fn take(body: &mut &[u8]) -> Self {
        let mut signatures = Self::default();
        if let Some((count, rest)) = body.split_last() {
            *body = rest;
            for to in [&mut signatures.subject, &mut signatures.verdict].into_iter().take((*count % PASS).into()) {
                *to = take_one(body);
            }
            signatures.pass = if *count & PASS > 0 { take_one(body) } else { None };
        }
        signatures
    }
}

fn take_one(body: &mut &[u8]) -> Option<Signature> {
    let (rest, signature) = body.split_last_chunk::<LEN>()?;
    *body = rest;
    let (by, bytes) = signature.split_first_chunk::<32>()?;
    Some(Signature { by: *by, bytes: bytes.try_into().ok()? })
}

impl Writer<'_> {
    /// Adds the signatures of the record or profile that was just written. The section is in reverse order, so that it
    /// can grow downwards from the end of the buffer until the packet's length is known.
    pub fn sign(&mut self, signatures: &Signatures) -> Result<(), NoSpace> {
        let Signatures { subject, verdict, pass } = signatures;
        let count = [subject, verdict].into_iter().flatten().count() as u8;
        self.stage_signature_bytes(&[if pass.is_some() { count + PASS } else { count }])?;
        for signature in [subject, verdict, pass].into_iter().flatten() {
            self.stage_signature_bytes(&signature.bytes)?;
            self.stage_signature_bytes(&signature.by)?;
        }
        Ok(())
    }
}

impl<'a> super::Packet<'a> {
    /// Returns the body of the SIGNATURES section, or an empty slice if there is none.
    pub fn signatures(&self) -> &'a [u8] {
        self.find(super::tag::SIGNATURES).unwrap_or_default()
    }
}

#[cfg(all(test, feature = "identities"))]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::identity::{Identity, NodeId};
    use crate::wire::{ClusterKey, Packet};

    #[test]
    fn signatures_round_trip_in_record_order() {
        let signature = |by| Some(Signature { by: [by; 32], bytes: [by; 64] });
        let records = [
            Signatures { subject: signature(1), verdict: None, pass: None },
            Signatures { subject: signature(2), verdict: signature(3), pass: signature(4) },
            Signatures::default(),
            Signatures { subject: signature(5), verdict: None, pass: signature(6) },
        ];
        let (key, mut ids, mut buf) = (ClusterKey::new(""), Vec::new(), [0; 1200]);
        let sender = Identity::new(NodeId::from_name("a"), 1);
        let mut writer = Writer::new(&mut buf, &mut ids, &key, sender, true).unwrap();
        records.iter().for_each(|signatures| writer.sign(signatures).unwrap());
        let len = writer.finish(&key);
        let packet = Packet::decode::<u64>(&key, &buf[..len]).unwrap();
        let mut body = packet.signatures();
        assert_eq!(records.map(|_| Signatures::take(&mut body)), records);
        assert!(body.is_empty());
    }
}
