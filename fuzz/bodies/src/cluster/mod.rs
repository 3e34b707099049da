//! Fuzz targets for a small cluster of real nodes. An input drives the application's calls and the network's faults,
//! and tampers with the packets that the nodes send.
//!
//! A forged packet rarely has the tokens, hashes and sequence numbers that a handler expects. A real packet with one
//! change has all the others, so it reaches the handlers in every state that the nodes reach by themselves.

mod attacks;
mod calls;
mod faults;
mod keys;
mod member;
mod messages;
mod network;
mod packet;
mod recovery;
mod security;
mod setup;
mod soak;
mod store;

use std::collections::BTreeSet;

use self::network::Cluster;
use self::security::Security;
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

/// Runs a cluster that uses plaintext or a shared keyring.
///
/// # Panics
/// If a node panics, holds more memory than its contents justify, or keeps a deadline in the past. Also if the cluster
/// does not recover from faults other than forged packets.
pub fn cluster(bytes: &[u8]) -> Reached {
    run(bytes, &[Security::None, Security::None, Security::None, Security::Keyring])
}

/// Runs a cluster that uses an admin's invites, key pairs, or both. Signatures make it slower than [`cluster`].
///
/// # Panics
/// See [`cluster`].
pub fn secure(bytes: &[u8]) -> Reached {
    run(bytes, &[Security::Access, Security::KeyPairs, Security::Access, Security::AccessAndKeyPairs])
}

fn run(bytes: &[u8], choices: &[Security]) -> Reached {
    let steps: Vec<&[u8]> = steps::split(bytes).take(MAX_STEPS).collect();
    let mut cluster = Cluster::new(choices, &mut Input::new(steps[0]));
    let mut rest = &steps[1..];
    while let [step, later @ ..] = rest
        && cluster.has_fuel()
    {
        let mut input = Input::new(step);
        rest = match Step::choose(&mut input) {
            Step::Soak => cluster.soak(&mut input, later),
            step => {
                cluster.step(step, &mut input);
                later
            }
        };
        cluster.check();
    }
    cluster.finish()
}

#[derive(Clone, Copy, Debug)]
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
}

impl Cluster {
    fn step(&mut self, step: Step, input: &mut Input<'_>) {
        let at = input.below(self.members.len());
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
            // Soaks do not nest.
            Step::Soak => (),
        }
        self.settle(at);
    }
}
