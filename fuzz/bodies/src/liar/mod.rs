//! Fuzz target for signed membership records: a cluster with a keyring, key pairs and one Byzantine member (the
//! *liar*).

mod cluster;
pub(crate) mod forge;
mod lies;
mod own_keys;

use std::time::Duration;

use self::cluster::{Cluster, HONEST};
use crate::input::Input;

/// Maximum number of steps of an input.
const STEPS: usize = 48;

/// Takes the input as a list of lies, and of events in the lives of four honest members. The liar has the keyring, its
/// own key pair, and all statements that the others have made. It sends from any address, and reads only its own.
/// One link may be cut, so that members relay for each other. The liar also sends its lies through honest relays, and
/// claims to relay packets that it has made itself.
///
/// # Panics
/// If an honest member stops, considers a running member down, accepts a forged record about one or a forged
/// value in its namespace, or forwards an invalid signature.
/// Also if two honest members cannot reach each other after the last lie.
pub fn liar(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let mut cluster = Cluster::new();
    for _ in 0..STEPS {
        if input.is_empty() {
            break;
        }
        if input.escape() {
            own_keys::step(&mut cluster, &mut input);
            continue;
        }
        let at = input.below(HONEST);
        match input.below(16) {
            0 => cluster.run(Duration::from_millis(40) * input.byte().into()),
            1 => cluster.run(Duration::from_millis(2) * input.byte().into()),
            2 => cluster.deliver(input.below(16)),
            3 => cluster.crash(at),
            4 => cluster.restart(at),
            5 => cluster.change_profile(at),
            6 => cluster.reload_roster(at),
            7 => cluster.start_impostor(lies::life(&cluster, &mut input)),
            8 => cluster.cut(at, input.below(HONEST)),
            9 | 10 => lies::relay(&mut cluster, at, &mut input),
            _ => lies::tell(&mut cluster, at, &mut input),
        }
    }
    cluster.finish();
}
