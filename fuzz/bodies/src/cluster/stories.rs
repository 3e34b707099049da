//! Generates short inputs in which related calls surround one fault.
//!
//! Most wrong results need a few particular steps on the same key, topic or member, and reach no new code, so coverage
//! does not lead a fuzzer towards them. Short inputs also run several times faster than those of the corpus, and are
//! exempt from fewer rules. Each story uses only some kinds of calls (Groce et al., "Swarm Testing", 2012).

use super::Step;
use super::faults::{DELAY_PACKETS, HEAL, ISOLATE, PAUSE, STOP_READING};
use crate::input::{ESCAPE, Noise};
use crate::steps::{SEPARATOR, mutate_steps};

/// Number of bytes after a step's kind and member. Most steps read fewer.
const ARGUMENTS: usize = 10;
const MAX_PLOTS: usize = 3;
/// Nearly all tags of sections are below this, and most of their numbers are within this many bytes of their start.
const MAX_TAG: usize = 80;
const MAX_FIELD_OFFSET: usize = 12;

/// The fuzzer's own mutator, which takes a buffer, a length and a maximum length.
type Mutator = fn(&mut [u8], usize, usize) -> usize;

#[derive(Clone, Copy)]
enum Beat {
    /// A call at the first member of the story, and one at any member.
    Call,
    AnyCall,
    /// A fault of this kind at the first member, and one at the second.
    Fault(u8),
    OtherFault(u8),
    AnyFault,
    Wait,
    LongWait,
    Save,
    /// A step with any arguments.
    Any(Step),
}

const PLOTS: [&[Beat]; 14] = {
    use Beat::*;
    [
        &[Call, AnyCall, Wait],
        &[AnyCall, Wait, AnyCall, Wait],
        // The second call overtakes the first.
        &[Fault(DELAY_PACKETS), Call, Fault(HEAL), Call, Wait],
        // Concurrent calls.
        &[Fault(ISOLATE), Call, AnyCall, Wait, AnyCall, Fault(HEAL)],
        &[Call, Wait, Fault(ISOLATE), Call, AnyCall, LongWait, Fault(HEAL)],
        // A member misses calls, or their events.
        &[Call, Wait, OtherFault(PAUSE), Call, Call, LongWait, Fault(HEAL)],
        &[Call, Wait, OtherFault(STOP_READING), Call, Call, Call, Wait, Fault(HEAL)],
        &[AnyFault, Call, AnyCall, Wait, Fault(HEAL)],
        &[AnyFault, AnyCall, Wait, AnyFault, AnyCall, Wait],
        &[Any(Step::Tamper), Call, AnyCall, Wait],
        // State that must survive a restart or an idle period.
        &[Call, Wait, Save, AnyCall, Wait, Any(Step::Restart), Wait, Call],
        &[Call, Any(Step::Restart), Call, Wait],
        &[Call, LongWait, Call, Wait],
        &[AnyCall, Wait, Any(Step::Resend), Any(Step::Jump), AnyCall, Any(Step::Resend)],
    ]
};

const THEMES: [&[Step]; 10] = {
    use Step::*;
    [
        &[Write],
        &[Write],
        &[Write, Write, Write, Report, Inspect],
        &[Publish],
        &[Publish, ManageMessages],
        &[SendDirect],
        &[Command],
        &[Write, Publish, SendDirect, Command],
        &[Write, Publish, Forge, Resend],
        &[Forge, ChangeSecurity, Command],
    ]
};

/// Mutates an input of `cluster`, `forged` or `secure`, and returns its new length.
pub fn mutate_cluster(buffer: &mut [u8], len: usize, seed: u32, mutate_bytes: Mutator) -> usize {
    let mut story = Story::new(seed);
    match story.noise.below(8) {
        0..5 => {
            story.add_setup(8);
            (0..=story.noise.below(MAX_PLOTS)).for_each(|_| story.add_plot());
        }
        5 => {
            story.bytes.extend(&buffer[..len]);
            story.add_plot();
        }
        _ => return mutate_steps(buffer, len, seed, mutate_bytes),
    }
    story.write_to(buffer)
}

/// Mutates an input of `soak`, and returns its new length.
pub fn mutate_soak(buffer: &mut [u8], len: usize, seed: u32, mutate_bytes: Mutator) -> usize {
    let mut story = Story::new(seed);
    if story.noise.below(4) == 0 {
        return mutate_steps(buffer, len, seed, mutate_bytes);
    }
    // A budget makes the tables that have a limit stop growing early.
    story.add_setup(2);
    match story.noise.below(6) {
        0 => story.add(Beat::OtherFault(STOP_READING)),
        1..3 => story.add(Beat::AnyFault),
        _ => (),
    }
    if matches!(story.theme[0], Step::Write | Step::Publish) {
        // These calls begin with the size of a burst, and the soak repeats them anyway.
        story.arguments[0] = 0;
    }
    if story.is_one_in(2) {
        story.add_soak();
    } else {
        story.add_forged_soak();
    }
    story.write_to(buffer)
}

struct Story {
    noise: Noise,
    bytes: Vec<u8>,
    theme: &'static [Step],
    member: u8,
    /// The arguments that most calls share.
    arguments: [u8; ARGUMENTS],
}

impl Story {
    fn new(seed: u32) -> Self {
        let mut noise = Noise::new(seed);
        let theme = THEMES[noise.below(THEMES.len())];
        let member = noise.below(4) as u8;
        let mut story = Self { noise, bytes: Vec::new(), theme, member, arguments: [0; ARGUMENTS] };
        story.arguments = std::array::from_fn(|_| story.argument());
        story
    }

    fn is_one_in(&mut self, count: usize) -> bool {
        self.noise.below(count) == 0
    }

    fn byte(&mut self) -> u8 {
        self.noise.below(SEPARATOR.into()) as u8
    }

    /// Zero is the plainest choice of each kind.
    fn argument(&mut self) -> u8 {
        match self.noise.below(12) {
            0..4 => 0,
            4 => ESCAPE,
            _ => self.byte(),
        }
    }

    /// Returns flags, of which bit `n` is set in one of `rarities[n]` cases.
    fn flags(&mut self, rarities: [usize; 8]) -> u8 {
        let flags = rarities.into_iter().rfold(0, |flags, rarity| flags << 1 | u8::from(self.is_one_in(rarity)));
        flags.min(SEPARATOR - 1)
    }

    /// Chooses a small cluster with few restrictions. See `Setup::choose` for the meaning of the bytes.
    fn add_setup(&mut self, budget_rarity: usize) {
        let (size_choice, size) = [(0, 3), (0, 3), (1, 2), (1, 2), (2, 4)][self.noise.below(5)];
        let head =
            [self.byte(), size_choice, self.flags([3, 3, 2, 2, 2, 2, 2, 2]), self.flags([4, 2, 2, 6, 8, 2, 2, 2])];
        self.bytes.extend(head);
        for _ in 0..size {
            let options = [self.flags([budget_rarity, 4, 2, 4, 2, 2, 2, 2]), self.flags([4; 8])];
            self.bytes.extend(options);
        }
        let tuning = [ESCAPE, self.flags([2, 6, 6, 4, 6, 4, 2, 2]), self.byte()];
        self.bytes.extend(tuning);
    }

    fn add_plot(&mut self) {
        PLOTS[self.noise.below(PLOTS.len())].iter().for_each(|beat| self.add(*beat));
    }

    /// Repeats a few calls, each followed by a short wait, or the start of a plot.
    fn add_soak(&mut self) {
        let calls = [Beat::Call, Beat::Wait, Beat::AnyCall, Beat::Wait, Beat::AnyCall, Beat::Wait];
        let beats = if self.is_one_in(3) { PLOTS[self.noise.below(PLOTS.len())] } else { &calls };
        let count = (2 + 2 * self.noise.below(3)).min(beats.len());
        let variation = [self.byte(), self.argument()];
        self.add_step(Step::Soak, count as u8 - 1, &variation);
        for beat in &beats[..count] {
            match beat {
                Beat::Wait => self.add_wait(1, 16),
                _ => self.add(*beat),
            }
        }
    }

    /// Repeats a section of the packets that a plot has caused, with another number in one field or another sender each
    /// time. See `Cluster::resend` and `Edit::choose` for the meaning of the bytes.
    fn add_forged_soak(&mut self) {
        const ALONE: u8 = 3;
        const IMPERSONATE: u8 = 7;
        const ADD_TO_VARINT: u8 = 4;

        self.add_plot();
        let count = 1 + self.noise.below(2) as u8;
        let variation = [self.byte() | 1, 1];
        self.add_step(Step::Soak, count - 1, &variation);

        let mut arguments = vec![self.noise.below(MAX_TAG) as u8];
        arguments.extend(if self.is_one_in(4) { &[IMPERSONATE, 9, 0][..] } else { &[ALONE] });
        arguments.extend([0, ADD_TO_VARINT, self.noise.below(MAX_FIELD_OFFSET) as u8, 1]);
        self.add_step(Step::Resend, 0, &arguments);
        self.add_wait(2, 8);
    }

    fn add(&mut self, beat: Beat) {
        let any_member = self.byte();
        let any_arguments: [u8; ARGUMENTS] = std::array::from_fn(|_| self.byte());
        match beat {
            Beat::Call => self.add_call(self.member),
            Beat::AnyCall => self.add_call(any_member),
            Beat::Fault(kind) => self.add_step(Step::Fault, self.member, &[kind, any_arguments[0]]),
            Beat::OtherFault(kind) => self.add_step(Step::Fault, self.member + 1, &[kind]),
            Beat::AnyFault => self.add_step(Step::Fault, any_member, &any_arguments[..2]),
            Beat::Wait => self.add_wait(3, 128),
            Beat::LongWait => self.add_step(Step::Wait, 0, &[3, any_arguments[0]]),
            Beat::Save => self.add_step(Step::Restart, any_member, &[0]),
            Beat::Any(step) => {
                let arguments: [u8; ARGUMENTS] =
                    std::array::from_fn(|at| [any_arguments[at], self.argument()][at.min(1)]);
                self.add_step(step, any_member, &arguments);
            }
        }
    }

    /// Waits for fewer than `max_count` times one of the first `units` units.
    fn add_wait(&mut self, units: usize, max_count: usize) {
        let arguments = [self.noise.below(units) as u8, self.noise.below(max_count) as u8];
        self.add_step(Step::Wait, 0, &arguments);
    }

    fn add_call(&mut self, member: u8) {
        let step = self.theme[self.noise.below(self.theme.len())];
        let arguments = self.arguments.map(|shared| if self.is_one_in(3) { self.argument() } else { shared });
        self.add_step(step, member, &arguments);
    }

    fn add_step(&mut self, step: Step, member: u8, arguments: &[u8]) {
        let kind = Step::ALL.iter().position(|it| *it == step).expect("a step that an input can choose");
        self.bytes.extend([SEPARATOR, kind as u8, member]);
        self.bytes.extend(arguments);
    }

    fn write_to(self, buffer: &mut [u8]) -> usize {
        let len = self.bytes.len().min(buffer.len());
        buffer[..len].copy_from_slice(&self.bytes[..len]);
        len
    }
}
