//! The event loop of a simulated `World`, and the callbacks that a test implements.

use std::time::Duration;

use gossip_core::{Instant, Layer};

use super::{MEMBER_ALARM, WholeMember, World};
use crate::lab::Step;

/// The part of a test that acts as the program on each member. It owns a [`World`], and gets the methods that run it.
pub trait Application<A = (), L: Layer<u64> = WholeMember> {
    /// Time between two checks of the condition in [`Self::wait`].
    const WAIT_STEP: Duration = Duration::from_millis(10);

    /// The world of the test.
    fn world(&mut self) -> &mut World<A, L>;

    /// Takes all news of a member. For a whole member, call [`World::poll`] until `None`, or [`World::record_outputs`].
    fn handle_news(&mut self, member: usize);

    /// Handles an alarm of [`World::set_alarm`].
    fn handle_alarm(&mut self, _member: usize, _alarm: A) {}

    /// Describes the cluster, for the message of a wait that has failed.
    fn describe(&mut self) -> String {
        format!("running: {:?}", self.world().running())
    }

    /// Runs for some time. An alarm of [`Lab::after`](crate::lab::Lab::after) ends the run early, and is returned.
    fn run(&mut self, time: Duration) -> Option<u64> {
        let end = self.world().now() + time;
        self.run_until(end)
    }

    /// Like [`Self::run`], up to a moment.
    fn run_until(&mut self, end: Instant) -> Option<u64> {
        while let Some(step) = self.world().lab.run_until(end) {
            match step {
                Step::News(member) => self.handle_news(member),
                Step::Alarm(number) if number & MEMBER_ALARM == 0 => return Some(number),
                Step::Alarm(number) => {
                    if let Some((member, alarm)) = self.world().alarms.remove(&number) {
                        self.handle_alarm(member, alarm);
                    }
                }
            }
        }
        None
    }

    /// Runs until a condition holds. Returns the time that this took, or `None` once the limit is reached.
    fn try_wait(&mut self, limit: Duration, mut holds: impl FnMut(&mut Self) -> bool) -> Option<Duration> {
        let start = self.world().now();
        while !holds(self) {
            if self.world().now().since(start) >= limit {
                return None;
            }
            self.run(Self::WAIT_STEP);
        }
        Some(self.world().now().since(start))
    }

    /// Like [`Self::try_wait`], but panics at the limit.
    #[track_caller]
    fn wait(&mut self, limit: Duration, holds: impl FnMut(&mut Self) -> bool) -> Duration {
        match self.try_wait(limit, holds) {
            Some(took) => took,
            None => panic!("still not so after {limit:?}: {}", self.describe()),
        }
    }
}

/// A world by itself runs members without a program, and records their outputs.
impl Application for World {
    fn world(&mut self) -> &mut World {
        self
    }

    fn handle_news(&mut self, member: usize) {
        self.record_outputs(member);
    }
}
