//! Fuzz targets for a small cluster of real nodes. An input drives the application's calls and the network's faults.
//!
//! If all members are honest, the [`oracle`] checks the guarantees. Otherwise an insider also tampers with the packets
//! that the nodes send. A forged packet rarely has the tokens, hashes and sequence numbers that a handler expects. A
//! real packet with one change has all the others, so it reaches the handlers in every state that the nodes reach by
//! themselves.

mod admission;
mod attacks;
mod calls;
mod endings;
mod faults;
mod keys;
mod member;
mod messages;
mod namesake;
mod network;
mod oracle;
mod packet;
mod payload;
mod recovery;
mod replay;
mod restarts;
mod security;
mod setup;
mod soak;
mod store;
mod stories;
mod trace;
mod views;

use std::collections::BTreeSet;

use self::network::Cluster;
use self::security::Security;
use self::setup::{Adversary, Setup, Target};
pub use self::stories::{mutate_cluster, mutate_soak};
use self::trace::trace;
use crate::input::Input;
use crate::steps;

/// Maximum number of steps of an input.
const MAX_STEPS: usize = 64;

/// The tags of the sections that members have accepted from other members, with the full trust of the dispatch table.
#[derive(Debug, Default)]
pub struct Reached {
    /// Sections that a node has sent.
    pub genuine: BTreeSet<u8>,
    /// Sections that the input has forged or changed.
    pub forged: BTreeSet<u8>,
}

const UNSIGNED: [Security; 4] = [Security::None, Security::None, Security::None, Security::Keyring];
const SIGNED: [Security; 4] = [Security::Access, Security::KeyPairs, Security::Access, Security::AccessAndKeyPairs];

/// Runs honest members that use plaintext or a shared keyring, on a network that drops, delays and replays packets.
///
/// # Panics
/// If a node panics, holds more memory than its contents justify, keeps a deadline in the past, or breaks a guarantee.
pub fn cluster(bytes: &[u8]) {
    run(bytes, &Target { securities: &UNSIGNED, adversaries: &[Adversary::Network], soaks: 0 });
}

/// Runs the same members with an insider who changes and forges packets.
///
/// # Panics
/// If a node panics, holds more memory than its contents justify, or keeps a deadline in the past.
pub fn forged(bytes: &[u8]) -> Reached {
    run(bytes, &Target { securities: &UNSIGNED, adversaries: &[Adversary::Insider], soaks: 0 })
}

/// Runs members that use an admin's invites, key pairs, or both, as [`cluster`] or [`forged`] does.
///
/// # Panics
/// See those targets.
pub fn secure(bytes: &[u8]) {
    let adversaries = &[Adversary::Insider, Adversary::Network, Adversary::Network, Adversary::Network];
    run(bytes, &Target { securities: &SIGNED, adversaries, soaks: 0 });
}

/// Like [`forged`] with any kind of security, but can repeat steps thousands of times to find leaks. This is slow.
///
/// # Panics
/// See [`forged`].
pub fn soak(bytes: &[u8]) {
    let securities = [UNSIGNED, SIGNED];
    run(bytes, &Target { securities: securities.as_flattened(), adversaries: &[Adversary::Insider], soaks: 2 });
}

fn run(bytes: &[u8], target: &Target<'_>) -> Reached {
    let steps: Vec<&[u8]> = steps::split(bytes).take(MAX_STEPS).collect();
    let mut cluster = Cluster::new(Setup::choose(target, &mut Input::new(steps[0])));
    let mut rest = &steps[1..];
    while let [step, later @ ..] = rest
        && cluster.has_fuel()
    {
        let mut input = Input::new(step);
        rest = match Step::choose(&mut input) {
            Step::Soak if cluster.soaks_left > 0 => cluster.soak(&mut input, later),
            step => {
                cluster.step(step, &mut input);
                later
            }
        };
        cluster.check();
    }
    cluster.finish()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Wait,
    Publish,
    ManageMessages,
    Write,
    Report,
    SendDirect,
    Command,
    Inspect,
    Restart,
    Fault,
    Tamper,
    Resend,
    Forge,
    ChangeSecurity,
    Soak,
    Jump,
    Replay,
}

impl Step {
    /// The meaning of a step's first byte. The corpora rely on the order, so a new step replaces a repeated one.
    const ALL: [Self; 24] = {
        use Step::*;
        [
            Wait,
            Publish,
            ManageMessages,
            Write,
            Report,
            SendDirect,
            Command,
            Inspect,
            Restart,
            Fault,
            Tamper,
            Resend,
            Forge,
            ChangeSecurity,
            Soak,
            Jump,
            Wait,
            Wait,
            Publish,
            Write,
            Fault,
            Tamper,
            Resend,
            Forge,
        ]
    };

    fn choose(input: &mut Input<'_>) -> Self {
        Self::ALL[input.below(Self::ALL.len())]
    }

    /// Replaces the steps that only an insider can take.
    fn without_insider(self) -> Self {
        match self {
            Self::Forge => Self::Write,
            Self::Resend => Self::Replay,
            Self::ChangeSecurity => Self::Report,
            Self::Soak => Self::Restart,
            step => step,
        }
    }

    fn is_call(self) -> bool {
        use Step::*;
        matches!(self, Publish | ManageMessages | Write | Report | SendDirect | Command)
    }
}

impl Cluster {
    fn step(&mut self, step: Step, input: &mut Input<'_>) {
        let at = input.below(self.members.len());
        let step = if self.is_honest() { step.without_insider() } else { step };
        trace!(self.now, "{step:?} at m{at}: {:?}", input.rest());
        if self.is_honest() && step.is_call() && self.members[at].is_paused {
            return;
        }
        match step {
            Step::Wait => return self.wait(input),
            Step::Publish => self.publish(at, input),
            Step::ManageMessages => self.manage_messages(at, input),
            Step::Write => self.write(at, input),
            Step::Report => self.report(at, input),
            Step::SendDirect => self.send_direct(at, input),
            Step::Command => self.command(at, input),
            Step::Inspect => self.inspect(at),
            Step::Restart => self.restart(at, input),
            Step::Fault => self.fault(at, input),
            Step::Tamper => self.add_rule(input),
            Step::Resend => self.resend(input),
            Step::Forge => self.forge(at, input),
            Step::ChangeSecurity => self.change_security(at, input),
            Step::Jump => self.jump(input),
            Step::Replay => self.replay(input),
            // Soaks do not nest.
            Step::Soak => (),
        }
        self.settle(at);
    }
}
