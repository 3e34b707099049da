//! Messages, keys, tasks and a join all make progress while they compete for a low `max_bytes_per_second`.

use std::time::Duration;

use gossip_core::Event;
use gossip_core::kv::Scope;
use gossip_member::Output;
use gossip_sim::internal::world::{Application, World};
use gossip_tasks::{News, Task};

const SECOND: Duration = Duration::from_secs(1);
const RATE: u64 = 50_000;
const FOUNDERS: usize = 3;
const WORKER: usize = 1;
const JOINER: usize = FOUNDERS;
const OLD_KEYS: usize = 200;

struct Cluster {
    world: World,
    new_keys: usize,
    tasks_run: usize,
}

impl Application for Cluster {
    fn world(&mut self) -> &mut World {
        &mut self.world
    }

    fn handle_news(&mut self, member: usize) {
        while let Some(output) = self.world.poll(member) {
            if let Output::Task(News::Run { id, .. }) = output {
                self.tasks_run += 1;
                self.world.with_member(member, |services, node, now| services.tasks().end(node, now, id, Ok(b"ok")));
            }
        }
    }
}

impl Cluster {
    fn start(&mut self, member: usize) {
        let mut settings = self.world.settings(member);
        settings.config.max_bytes_per_second = RATE;
        settings.config.transport.stream = Some(64 << 10);
        self.world.start(member, settings, (member > 0).then_some(0));
    }

    fn set_key(&mut self, key: &str) {
        let written =
            self.world.with_member(0, |_, node, now| node.kv_mut(now).set(Scope::Shared, key.as_bytes(), &[7; 100]));
        written.unwrap();
    }

    /// Every founder publishes as much as it may. The first one also writes keys, and submits more tasks than fit its
    /// limit.
    fn overload(&mut self, seconds: u64) {
        for _ in 0..5 * seconds {
            for member in 0..FOUNDERS {
                self.world.with_member(
                    member,
                    |_, node, now| {
                        while node.broadcasts_mut(now).send(b"t", &[7; 1000]).is_ok() {}
                    },
                );
            }
            self.new_keys += 1;
            self.set_key(&format!("new/{}", self.new_keys));
            let task = Task::new("job".parse().unwrap(), &[7; 4000]);
            self.world.with_member(0, |services, node, now| services.tasks().submit(node, now, task)).unwrap();
            self.run(SECOND / 5);
        }
    }

    fn count_keys(&mut self, member: usize, prefix: &[u8]) -> usize {
        self.world.with_member(member, |_, node, _| node.kv().keys(Some(Scope::Shared), prefix).count())
    }

    /// Returns how many messages, keys and tasks of the first founder have reached the worker.
    fn progress(&mut self) -> [usize; 3] {
        let sender = self.world.id(0);
        let is_counted = |event: &Event<u64>| matches!(event, Event::Broadcast(message) if message.id.origin == sender);
        let messages = self
            .world
            .with(WORKER, |member, _, _| member.events().iter().filter(|(_, event)| is_counted(event)).count());
        [messages.unwrap(), self.count_keys(WORKER, b"new/"), self.tasks_run]
    }
}

#[test]
fn messages_keys_tasks_and_a_join_all_make_progress() {
    for seed in 1..=crate::sized(1, 5) {
        let mut cluster = Cluster { world: World::new(seed), new_keys: 0, tasks_run: 0 };
        cluster.world.record_events(|event| matches!(event, Event::Broadcast(_)));
        (0..FOUNDERS).for_each(|member| cluster.start(member));
        (0..OLD_KEYS).for_each(|number| cluster.set_key(&format!("old/{number}")));
        let skills = ["job".parse().unwrap()];
        cluster.world.with_member(WORKER, |services, node, now| services.tasks().work(node, now, &skills, 16)).unwrap();
        cluster.run(20 * SECOND);
        cluster.overload(5);

        cluster.start(JOINER);
        for period in 0..3 {
            let before = cluster.progress();
            cluster.overload(15);
            let after = cluster.progress();
            let advances = before.iter().zip(after).all(|(before, after)| after >= before + 5);
            assert!(
                advances,
                "seed {seed}, period {period}: messages, keys and tasks went from {before:?} to {after:?}"
            );
        }
        assert_eq!(cluster.count_keys(JOINER, b"old/"), OLD_KEYS, "seed {seed}");
        for member in 0..=JOINER {
            assert_eq!(cluster.world.with_member(member, |_, node, _| node.stats().verdicts), 0, "seed {seed}");
        }
    }
}
