//! SIGNATURES: proofs of the records and profiles in a packet.
//!
//! They stand apart from the records, so that members without key pairs read the records as ever and pass them over.

use super::Writer;
use super::codec::NoSpace;

/// A signature, and the public key that it belongs to (Ed25519).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Signature {
    /// The public key.
    pub by: [u8; 32],
    /// The signature.
    pub bytes: [u8; 64],
}

/// Signatures of one record: by its subject, by the member that says that the subject is down or gone, and by the key pair
/// that admits the subject.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Signatures {
    /// The subject's own.
    pub subject: Option<Signature>,
    /// The other member's.
    pub verdict: Option<Signature>,
    /// The subject's pass, see [`KeyPair::admit`](crate::KeyPair::admit).
    pub pass: Option<Signature>,
}

/// Length of a signature with its key.
const LEN: usize = 96;
/// Added to the number of signatures if a certificate follows them.
const PASS: u8 = 4;

impl Signatures {
    /// Takes the signatures of the next record from the end of a section's body. Without a section there are none.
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
    /// Adds the signatures of the record or profile that was just written. The first ones stand last in the section, so
    /// that they can wait behind the packet until its length is known.
    pub fn sign(&mut self, signatures: &Signatures) -> Result<(), NoSpace> {
        let Signatures { subject, verdict, pass } = signatures;
        let count = [subject, verdict].into_iter().flatten().count() as u8;
        self.put_behind(&[if pass.is_some() { count + PASS } else { count }])?;
        for signature in [subject, verdict, pass].into_iter().flatten() {
            self.put_behind(&signature.bytes)?;
            self.put_behind(&signature.by)?;
        }
        Ok(())
    }
}

impl<'a> super::Packet<'a> {
    /// The body of the section SIGNATURES, or nothing.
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
    fn each_record_gets_its_own_signatures_back() {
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
