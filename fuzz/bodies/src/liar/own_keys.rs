//! Writes of the honest members to their own namespaces, and the liar's forgeries of such writes.

use gossip_core::Identity;
use gossip_core::internal::wire::kv::{Entry, State};

use super::cluster::{Cluster, HONEST, LIAR, LIE, SIGNATURE_LEN};
use super::lies::true_envelope;
use crate::input::Input;
use crate::sections::Model;

pub(super) fn step(cluster: &mut Cluster, input: &mut Input<'_>) {
    let at = input.below(HONEST);
    if input.flag() { forge(cluster, at, input) } else { cluster.write_own_key(at, input.name()) }
}

/// Sends a real write in which the key, the version, the value or the signature may be changed.
fn forge(cluster: &mut Cluster, to: usize, input: &mut Input<'_>) {
    let Some(real) = input.pick(&cluster.written) else { return };
    let key = if input.flag() { input.name() } else { real.key.clone() };
    let owner = if input.below(4) == 3 { cluster.identity(input.below(HONEST)).id } else { real.version.node };
    let writer = Identity::new(owner, real.version.life.wrapping_add(input.number()));
    let counter = real.version.counter.saturating_add(input.number());
    let signature = &real.signed[real.signed.len() - SIGNATURE_LEN..];
    let value = match input.below(4) {
        0 => LIE.to_vec(),
        1 => [LIE, signature].concat(),
        2 => [LIE, &signature[input.below(SIGNATURE_LEN)..]].concat(),
        _ => real.signed.clone(),
    };

    let state = State::Value { stamp: input.number(), value: &value };
    let entries = vec![Entry { writer, counter, own: true, expires: None, key: &key, state }];
    let model = match input.below(3) {
        0 => Model::Entries(entries),
        1 => Model::States { wants_answer: false, entries },
        _ => Model::Delta { more: false, writer, after: counter - 1, through: counter, entries },
    };
    let packet = true_envelope(cluster, to).seal(|w| _ = model.write(w));
    cluster.forge(LIAR, to, packet);
}
