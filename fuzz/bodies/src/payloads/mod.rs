//! Fuzz target for large broadcasts and values, which are transferred in parts. One of the three members is Byzantine.

mod checks;
mod lies;
mod member;

use std::sync::LazyLock;
use std::time::Duration;

use gossip_core::broadcast::{Class, MessageId, SendOptions, Survey};
use gossip_core::internal::BroadcastsMutExt as _;
use gossip_core::internal::unread::Arrears;
use gossip_core::kv::Scope;
use gossip_core::{Identity, Instant};

use self::lies::PART_LEN;
use self::member::Member;
use crate::input::{Input, Noise};
use crate::network::{DELAY, Network};

const LIAR: usize = 2;
const STEPS: usize = 32;
/// Memory of a member for payloads. It is low, so that inputs reach it.
const BULK_BYTES: usize = 400_000;
/// Lengths of payloads: around a datagram, around a frame, and around that memory.
const LENGTHS: [usize; 8] = [10, 1100, 1300, 5000, 20_000, 66_000, 150_000, BULK_BYTES + 1];
/// The topics. A member that subscribes leaves out the last one.
const TOPICS: [&[u8]; 2] = [b"a", b"b"];
/// The key of the store, and the key by which messages replace each other.
const KEY: &[u8] = b"k";

/// The source of payloads. Each starts at another offset, so a part that is misplaced or from another payload shows.
static NOISE: LazyLock<Vec<u8>> = LazyLock::new(|| Noise::new(2).bytes(2 * BULK_BYTES));

/// A message that a member has accepted for publishing.
#[derive(Clone)]
struct Sent {
    from: usize,
    id: MessageId,
    at: Instant,
    class: Class,
    topic: &'static [u8],
    payload: &'static [u8],
    mode: Mode,
    is_cancelled: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Plain,
    Expires(Duration),
    Keyed,
    /// Follows the sender's earlier ordered messages, and this message of any member.
    Ordered(Option<MessageId>),
}

struct Run {
    network: Network<Member>,
    sent: Vec<Sent>,
    /// The values that were written to the key, each with its writer.
    values: Vec<(Identity, &'static [u8])>,
    has_lied: bool,
}

/// Takes the input as large payloads, disturbances, and sections about those payloads that no honest member sends.
///
/// # Panics
/// If a member panics or exceeds its memory. If it delivers a message twice, changed, out of order or after it was
/// withdrawn. If a message or a value does not arrive, unless the loss is permitted.
pub fn payloads(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let without_streams = input.byte();
    let members = (0..=LIAR).map(|at| Member::new(at, without_streams >> (2 * at) & 3 != 3));
    let network = Network::new(members.collect());
    let mut run = Run { network, sent: Vec::new(), values: Vec::new(), has_lied: false };
    run.network.run(DELAY * 300);

    let mut ends_idle = false;
    for _ in 0..STEPS {
        if input.is_empty() {
            break;
        }
        match input.below(8) {
            0 | 1 => run.send(&mut input),
            2 if input.escape() => run.hold_back(&mut input),
            2 => run.call(&mut input),
            4 if input.escape() => ends_idle = true,
            3..5 => run.network.disturb(&mut input),
            _ => run.lie(&mut input),
        }
        run.network.run(DELAY);
        run.check_events();
    }

    run.recover();
    if ends_idle {
        run.check_release();
    }
}

impl Run {
    fn payload(&self, len: usize) -> &'static [u8] {
        &NOISE[self.sent.len() + self.values.len()..][..len]
    }

    fn send(&mut self, input: &mut Input<'_>) {
        let from = input.below(LIAR + 1);
        let len = if input.escape() { self.boundary_len(input) } else { LENGTHS[input.below(LENGTHS.len())] };
        let class = Class::ALL[input.below(Class::ALL.len())];
        let mode = match input.below(8) {
            0 => Mode::Expires(DELAY * u32::from(input.byte())),
            1 => Mode::Keyed,
            2 if input.escape() => Mode::Ordered(self.network.hosts[from].delivered.last().copied()),
            2 => Mode::Ordered(None),
            _ => Mode::Plain,
        };
        let topic = TOPICS[input.below(TOPICS.len())];
        self.publish(from, class, mode, topic, len);
    }

    /// Returns a length next to the limit of a datagram, to a multiple of a part, or to the longest payload.
    fn boundary_len(&self, input: &mut Input<'_>) -> usize {
        let limit = match input.byte() {
            0..32 => self.network.hosts[0].node.broadcasts().one_piece() - TOPICS[0].len(),
            32..48 => BULK_BYTES / 2,
            parts => *PART_LEN * (usize::from(parts) % 80 + 1),
        };
        limit - 1 + input.below(3)
    }

    fn publish(&mut self, from: usize, class: Class, mode: Mode, topic: &'static [u8], len: usize) {
        let options = SendOptions::new().class(class);
        let options = match &mode {
            Mode::Plain => options,
            Mode::Expires(after) => options.expires(*after),
            Mode::Keyed => options.key(KEY),
            Mode::Ordered(None) => options.ordered(),
            Mode::Ordered(after) => options.after(after.as_slice()),
        };

        let at = self.network.now;
        let payload = self.payload(len);
        if let Ok(id) = self.network.hosts[from].node.broadcasts_mut(at).send_with(options, topic, payload) {
            self.sent.push(Sent { from, id, at, class, topic, payload, mode, is_cancelled: false });
        }
    }

    fn call(&mut self, input: &mut Input<'_>) {
        let now = self.network.now;
        let place = input.place(self.sent.len());
        let at = place.map_or(0, |place| self.sent[place].from);
        let member = &mut self.network.hosts[at];
        match (input.below(6), place.map(|place| &mut self.sent[place])) {
            (0, Some(sent)) => sent.is_cancelled |= member.node.broadcasts_mut(now).cancel(sent.id).is_ok(),
            (1, Some(sent)) => _ = member.node.broadcasts_mut(now).survey(sent.id, Survey::default()),
            (2, _) => {
                member.node.broadcasts_mut(now).subscribe(TOPICS[0]).expect("the topic is valid");
                member.filters_since.get_or_insert(now);
                member.has_filtered = true;
            }
            (3, _) => {
                member.node.broadcasts_mut(now).subscribe_all();
                member.filters_since = None;
            }
            (4, _) => member.node.handle_no_stream(now, &(input.below(LIAR + 1) as u64)),
            _ => self.write(at, LENGTHS[input.below(LENGTHS.len())]),
        }
    }

    fn write(&mut self, at: usize, len: usize) {
        let value = self.payload(len);
        let node = &mut self.network.hosts[at].node;
        if node.kv_mut(self.network.now).set(Scope::Shared, KEY, value).is_ok() {
            self.values.push((node.identity(), value));
        }
    }

    /// Lets a receiver join again without the earlier payloads, fetch them after all, or report a slow reader.
    fn hold_back(&mut self, input: &mut Input<'_>) {
        let now = self.network.now;
        let member = &mut self.network.hosts[1];
        match input.below(3) {
            0 => member.restart(now),
            1 => {
                let mut broadcasts = member.node.broadcasts_mut(now);
                assert!(
                    broadcasts.skipped_payloads().all(|id| !member.delivered.contains(&id)),
                    "a delivered payload counts as skipped"
                );
                broadcasts.fetch_skipped_payloads();
            }
            _ => {
                let mut arrears = Arrears::default();
                arrears.unread = input.u32() as usize;
                arrears.dropped = input.byte().into();
                member.node.broadcasts_mut(now).handle_arrears(arrears);
            }
        }
    }
}

impl Sent {
    fn origin(&self) -> Identity {
        Identity::new(self.id.origin, self.id.generation)
    }
}
