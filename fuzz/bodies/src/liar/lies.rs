//! Generates the Byzantine member's packets from the fuzzer's input.

use gossip_core::internal::wire::direct::Message;
use gossip_core::internal::wire::membership::{Claim, Notice, Profile, Record, Suspicion};
use gossip_core::internal::wire::relay::{Carried, Path, Piece};
use gossip_core::internal::wire::{ClusterKey, Item as _, NoSpace, Signature, Signatures, Writer, tag};
use gossip_core::{Identity, Lane};

use super::cluster::{ADDRESSES, Cluster, HONEST, LIAR, LIE};
use super::forge::{self, ADMITS, Envelope, id};
use crate::input::Input;
use crate::sections::Model;

/// Sends one lie to an honest member, or to all.
pub(super) fn tell(cluster: &mut Cluster, first: usize, input: &mut Input<'_>) {
    let (receivers, choices) = (if input.flag() { first..first + 1 } else { 0..HONEST }, input.rest());
    for to in receivers {
        *input = Input::new(choices);
        let (from, envelope) = envelope(cluster, to, input);
        let packet = envelope.seal(|w| _ = section(cluster, to, input, w));
        let before = cluster.content(to);
        cluster.forge(from, to, packet);
        let is_own = envelope.sender.id == id(LIAR);
        assert!(is_own || cluster.content(to) == before, "{to} took content in the name of another member");
    }
}

/// Sends a lie inside a true packet of the liar: for an honest relay, or as if the liar relayed it.
pub(super) fn relay(cluster: &mut Cluster, hop: usize, input: &mut Input<'_>) {
    let short = |member| ClusterKey::new("").short(member);
    let to = if input.flag() { hop } else { input.below(HONEST) };
    let (_, inner) = envelope(cluster, to, input);
    let bytes = inner.seal(|w| w.with_share(900, |w| _ = section(cluster, to, input, w)));
    let (tag, other) = if to == hop { (tag::RELAYED, inner.sender) } else { (tag::RELAY, cluster.identity(to)) };
    let other = short(if input.below(8) == 7 { life(cluster, input) } else { other });
    let (total, before) = (bytes.len(), cluster.content(to));
    let step = if input.flag() { 256 + input.below(256) } else { total };
    cluster.carries_lies[hop] |= to != hop;
    for (at, bytes) in bytes.chunks(step).enumerate() {
        let offset = near((at * step) as u64, input) as usize;
        let piece = (step < total).then(|| Piece { number: 1, total: near(total as u64, input) as usize, offset });
        let (carried, outer) =
            (Carried { other, lane: Lane::Datagram, avoids_streams: false, piece, bytes }, true_envelope(cluster, hop));
        cluster.forge(LIAR, hop, outer.seal(|w| _ = w.section(tag, |w| carried.write(w))));
    }
    let is_own = inner.sender.id == id(LIAR);
    assert!(is_own || cluster.content(to) == before, "{to} took relayed content in the name of another member");
}

pub(super) fn true_envelope(cluster: &mut Cluster, to: usize) -> Envelope {
    let (number, pair, to) = (cluster.next_number(to), Some((LIAR, to)), Some(cluster.identity(to)));
    Envelope { sender: cluster.identity(LIAR), full: false, to, number, pair }
}

/// Chooses a real or an invented identity of a member.
pub(super) fn life(cluster: &Cluster, input: &mut Input<'_>) -> Identity {
    let real = cluster.identity(input.below(LIAR + 1));
    Identity::new(real.id, near(real.generation, input))
}

/// Returns the true number, the next one, or any.
fn near(truth: u64, input: &mut Input<'_>) -> u64 {
    match input.below(6) {
        0..4 => truth,
        4 => truth.wrapping_add(1),
        _ => input.number(),
    }
}

/// Chooses the address that a packet seems to come from, and how it is sealed.
fn envelope(cluster: &mut Cluster, to: usize, input: &mut Input<'_>) -> (usize, Envelope) {
    let envelope = true_envelope(cluster, to);
    let Envelope { number, pair, to, .. } = envelope;
    if !input.flag() {
        return (LIAR, envelope);
    }
    let (sender, number) = (life(cluster, input), near(number, input));
    let (to, pair) = (to.filter(|_| input.below(4) < 3), pair.filter(|_| input.below(4) == 3));
    (input.below(ADDRESSES), Envelope { sender, full: input.flag(), to, number, pair })
}

fn section(cluster: &Cluster, to: usize, input: &mut Input<'_>, w: &mut Writer<'_>) -> Result<(), NoSpace> {
    let (member, short) = (life(cluster, input), |member| ClusterKey::new("").short(member));
    let model = match input.below(15) {
        0..5 => {
            let (record, signatures) = record(cluster, input);
            return w.section(tag::UPDATES, |w| record.write(w).and_then(|()| w.sign(&signatures)));
        }
        5 => {
            let profile = Profile { member, version: input.number(), metadata: LIE, hints: &[], zone: &[] };
            let (_, signatures) = record(cluster, input);
            return w.section(tag::PROFILE, |w| profile.write(w).and_then(|()| w.sign(&signatures)));
        }
        6 => return w.section([tag::KEY, tag::SEEN, tag::PAIR][input.below(3)], |w| w.bytes(input.bytes(8))),
        7 => Model::Suspicion(Suspicion { suspect: member, age: input.byte(), patience: input.byte() }),
        8 => Model::Notices(vec![Notice { name: short(member), incarnation: input.number() }]),
        9 => {
            Model::Direct(Message { to: short(cluster.identity(to)), port: 0, sequence: input.counter(), payload: LIE })
        }
        12 | 13 => {
            let (flags, token, echo) = (input.byte(), input.number() as u32, input.number() as u32);
            let path = Path { flags, token, echo, addr: input.below(ADDRESSES) as u64 };
            return w.section(tag::PATH, |w| path.write(w));
        }
        14 => {
            w.section(tag::VIA, |w| w.u32(short(member)))?;
            Model::choose(input)
        }
        _ => Model::choose(input),
    };
    model.write(w)
}

/// Changes one of the statements that a member has made. Each signature is the real one, the liar's, wrong or missing.
fn record(cluster: &Cluster, input: &mut Input<'_>) -> (Record<u64>, Signatures) {
    let subject = input.below(LIAR + 1);
    let real = cluster.statement(subject, input.below(4).saturating_sub(1));
    let claims = [Claim::Alive, Claim::Left, Claim::Down { by: id(LIAR) }, Claim::Down { by: id(0) }];
    let record = Record {
        claim: claims[input.below(claims.len())],
        member: Identity::new(real.member.id, near(real.member.generation, input)),
        incarnation: near(real.incarnation, input),
        addr: near(real.addr, input) % ADDRESSES as u64,
        profile: near(real.profile, input),
    };
    let mut choose = |real: &dyn Fn() -> Option<Signature>, own: &dyn Fn() -> Signature| match input.below(6) {
        0 | 1 => real(),
        2 | 3 => Some(own()),
        4 => Some(Signature { bytes: [9; 64], ..real().unwrap_or_else(own) }),
        _ => None,
    };
    let signatures = Signatures {
        subject: choose(&|| Some(forge::statement(subject, real)), &|| forge::statement(LIAR, &record)),
        verdict: choose(&|| None, &|| forge::verdict(LIAR, &record)),
        pass: choose(&|| Some(forge::pass(ADMITS, id(subject))), &|| forge::pass(LIAR, id(subject))),
    };
    (record, signatures)
}
