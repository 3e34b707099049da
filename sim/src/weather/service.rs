//! Generates the faults that a long-running cluster encounters. Retention periods and limits are scaled down, so that a
//! minute stands for a day.
//!
//! Each run has one theme, because rare code paths require several faults in a specific order.

use super::conditions::Conditions;
use super::draw::{Dice, millis};
use super::members::{FOUNDING, list};
use crate::engine::RECOVERY_TIMEOUT;

/// The second at which workloads begin.
const WORK: u64 = FOUNDING + 2;

impl Dice {
    pub(super) fn service(&mut self, drawn: &mut Conditions, has_key_pairs: bool) {
        drawn.nodes = drawn.nodes.clamp(3, 5);
        drawn.is_sealed = false;
        drawn.member.push(("contacts", "\"service\"".to_owned()));
        let end = match self.below(12) {
            0 | 1 if has_key_pairs => self.replaced_seats(drawn),
            0..=2 => self.absence(drawn),
            3 => self.inheritance(drawn),
            4 => self.wrong_date(drawn),
            5 => self.little_memory(drawn),
            6 => self.interrupted_transfer(drawn),
            7 => self.many_writers(drawn),
            8 => self.slow_disks(drawn),
            9 => self.hung_disk(drawn),
            10 => self.old_copies(drawn),
            11 if self.chance(0.5) => self.restored_snapshot(drawn),
            _ => self.time_off(drawn),
        };
        drawn.events.sort_by_key(|event| event.at);
        drawn.seconds = end + 20 + 3 * RECOVERY_TIMEOUT.as_secs();
    }

    /// Seats the first three members.
    fn three_seats(drawn: &mut Conditions) {
        drawn.add(FOUNDING, format!("committee = {{ on = \"n0\", seats = {} }}", list(&[0, 1, 2])));
    }

    /// Draws calls of a workload from the beginning until the second `end`, about `every` seconds apart.
    fn calls(&mut self, drawn: &mut Conditions, key: &str, every: f64, end: u64, rest: &str) {
        let every = self.scale(every * 700.0, every * 1400.0);
        let times = (((end - WORK) * 1000) as f64 / every).ceil();
        drawn.add(WORK, format!("{key} = {{ times = {times}, every = {}, {rest} }}", millis(every)));
    }

    fn any_member(&mut self, drawn: &Conditions) -> String {
        self.some_nodes(drawn.nodes, 1, 1)
    }

    /// A member is off, asleep or cut off for longer than the others remember its tasks, their permits, or itself.
    fn absence(&mut self, drawn: &mut Conditions) -> u64 {
        Self::three_seats(drawn);
        drawn.member.push(("horizons", self.one_of(&[240, 720, 1440]).to_string()));
        if self.chance(0.3) {
            drawn.config.push(("membership.forget_after", "\"60s\"".to_owned()));
        }
        let who = self.any_member(drawn);
        let at = WORK + 3 + self.below(5);
        let lasts = self.one_of(&[25, 50, 100, 160]);
        let fault = match self.below(4) {
            0 | 1 => format!("partition = {{ groups = [{who}], lasts = \"{lasts}s\" }}"),
            2 => format!("restart = {{ nodes = {who}, down = \"{lasts}s\", state = \"kept\" }}"),
            _ => format!("pause = {{ nodes = {who}, stop = \"{lasts}s\", run = \"1s\", lasts = \"{lasts}s\" }}"),
        };
        drawn.add(at, fault);
        if self.chance(0.4) {
            let at = at + lasts - 1 - self.below(lasts / 2);
            drawn.add(
                at,
                "restart = { fraction = 1.0, down = \"300ms\", spread = \"1s\", state = \"kept\" }".to_owned(),
            );
        }

        let end = at + lasts + 5;
        for options in ["once = true", "varies = true"] {
            drawn.add(WORK, format!("task = {{ times = 8, every = \"300ms\", waits = \"10s\", {options} }}"));
        }
        self.calls(drawn, "task", 5.0, end, "once = true");
        self.calls(drawn, "write", 3.0, end, "names = 2");
        self.calls(drawn, "delete", 4.0, end, "on = \"random\"");
        self.calls(drawn, "send", 1.0, end, "bytes = 500");
        self.calls(drawn, "message", 1.0, end, "ordered = true");
        end
    }

    /// Tasks stay queued for longer than any retention period. Their submitter leaves, and the others restart.
    fn inheritance(&mut self, drawn: &mut Conditions) -> u64 {
        drawn.nodes += 1;
        Self::three_seats(drawn);
        drawn.member.push(("horizons", self.one_of(&[240, 1440]).to_string()));
        let submitter = drawn.nodes - 1;
        let at = self.one_of(&[40, 90]);
        let down = self.one_of(&[1, 5, 60]);
        let end = at + down + 15;
        for once in [true, false] {
            let calls = format!("on = \"n{submitter}\", times = 3, every = \"100ms\"");
            drawn.add(WORK, format!("task = {{ {calls}, waits = \"{end}s\", once = {once} }}"));
        }
        self.calls(drawn, "task", 8.0, end, "once = true");
        drawn.add(WORK + 4, format!("stop = {{ nodes = {} }}", list(&[submitter])));
        let restart = format!("restart = {{ fraction = 1.0, down = \"{down}s\", state = \"kept\" }}");
        let stop = format!("stop = {{ fraction = 1.0, down = \"{down}s\" }}");
        drawn.add(at, if self.chance(0.5) { restart } else { stop });
        WORK + end
    }

    /// One member's date is wrong by days, while two others fail with tasks that must start once.
    fn wrong_date(&mut self, drawn: &mut Conditions) -> u64 {
        Self::three_seats(drawn);
        drawn.nodes = 5;
        let wrong = self.some_nodes(3, 1, 1);
        let failing = list(&[3, 4]);
        let jump = self.one_of(&["+48h", "+48h", "+240h", "-48h"]);
        drawn.add(WORK - 1, format!("clock = {{ nodes = {wrong}, wall = \"{jump}\" }}"));
        let at = WORK + 5 + self.below(6);
        drawn.add(at, format!("restart = {{ nodes = {failing}, down = \"25s\", state = \"kept\" }}"));
        let end = at + 30;
        drawn
            .add(WORK, "task = { on = \"n3\", times = 8, every = \"100ms\", lasts = \"40s\", once = true }".to_owned());
        self.calls(drawn, "task", 0.5, end, &format!("on = {wrong}, lasts = \"200ms\", once = true"));
        end
    }

    /// New results push old ones out, while a member with copies is off.
    fn little_memory(&mut self, drawn: &mut Conditions) -> u64 {
        Self::three_seats(drawn);
        drawn.member.push(("task_memory", self.one_of(&[30_000, 60_000]).to_string()));
        let who = self.any_member(drawn);
        let end = WORK + 40;
        drawn.add(WORK, "task = { times = 4, every = \"200ms\", waits = \"6s\", once = true }".to_owned());
        drawn.add(WORK + 3, format!("restart = {{ nodes = {who}, down = \"30s\", state = \"kept\" }}"));
        self.calls(drawn, "task", 2.0, end, "bytes = 1000, lasts = \"100ms\", fails = 1.0");
        self.calls(drawn, "task", 0.3, end, "lasts = \"100ms\", varies = true");
        end
    }

    /// A seat has missed a large state. Another seat is gone, and the transfer from the third one is interrupted.
    fn interrupted_transfer(&mut self, drawn: &mut Conditions) -> u64 {
        Self::three_seats(drawn);
        drawn.network.push(("rate", format!("\"{}Mbit/s\"", self.one_of(&[1, 2, 4]))));
        let back = WORK + 60;
        drawn.add(WORK, format!("restart = {{ nodes = [\"n2\"], down = \"{}s\", state = \"kept\" }}", back - WORK));
        let (names, bytes) = self.one_of(&[(40, 4000), (100, 8000)]);
        let writes = format!("on = \"n0\", times = 400, every = \"120ms\", names = {names}, bytes = {bytes}");
        drawn.add(WORK + 1, format!("agreed = {{ {writes} }}"));
        drawn.add(back - 5, "crash = { nodes = [\"n0\"] }".to_owned());
        let fault = match self.below(2) {
            0 => "restart = { nodes = [\"n1\"], down = \"1s\", spread = \"800ms\", state = \"kept\" }",
            _ => "partition = { groups = [[\"n2\"]], lasts = \"12s\" }",
        };
        drawn.add(back + self.below(2), fault.to_owned());
        back + 15
    }

    /// Many clients write at once over narrow links, while locks are held.
    fn many_writers(&mut self, drawn: &mut Conditions) -> u64 {
        Self::three_seats(drawn);
        drawn.network.push(("rate", format!("\"{}Mbit/s\"", self.one_of(&[3, 5, 10]))));
        let end = WORK + 40;
        self.calls(drawn, "lock", 2.0, end, "on = \"all\", names = 6, lasts = \"40s\"");
        let on = self.one_of(&["n0", "n1", "random"]);
        let times = self.one_of(&[100, 250]);
        let writes = format!("on = \"{on}\", times = {times}, every = \"3ms\", names = 20, bytes = 8000");
        drawn.add(WORK + 5, format!("agreed = {{ {writes} }}"));
        end
    }

    fn slow_disks(&mut self, drawn: &mut Conditions) -> u64 {
        Self::three_seats(drawn);
        let count = self.one_of(&[1, drawn.nodes - 1, drawn.nodes, drawn.nodes]);
        let takes = self.one_of(&[200, 350, 500, 500, 1500]);
        let end = WORK + 50;
        drawn.add(WORK + 4, format!("slow_disk = {{ count = {count}, takes = \"{takes}ms\", lasts = \"45s\" }}"));
        self.calls(drawn, "agreed", 2.0, end, "names = 2");
        self.calls(drawn, "lock", 4.0, end, "names = 2, lasts = \"20s\"");
        self.calls(drawn, "proposal", 5.0, end, "lasts = \"15s\"");
        self.calls(drawn, "task", 2.0, end, "varies = true");
        end
    }

    fn hung_disk(&mut self, drawn: &mut Conditions) -> u64 {
        Self::three_seats(drawn);
        let lasts = self.one_of(&[15, 40, 70]);
        let end = WORK + lasts + 10;
        drawn.add(WORK + 3, format!("slow_disk = {{ count = {}, lasts = \"{lasts}s\" }}", self.one_of(&[1, 1, 2])));
        if self.chance(0.3) {
            drawn.add(WORK + lasts, "restart = { count = 2, down = \"1s\", state = \"kept\" }".to_owned());
        }
        for (key, rest) in
            [("agreed", "names = 2"), ("task", "varies = true"), ("task", "once = true"), ("write", "names = 2")]
        {
            self.calls(drawn, key, 1.5, end, rest);
        }
        end
    }

    /// Members start from backups of different ages. The newest one comes last.
    fn old_copies(&mut self, drawn: &mut Conditions) -> u64 {
        let at = WORK + 20;
        let end = at + 30;
        let old = |node: usize, age: u64, down: u64| {
            format!("restart = {{ nodes = {}, down = \"{down}s\", state = \"old\", age = \"{age}s\" }}", list(&[node]))
        };
        Self::three_seats(drawn);
        if drawn.nodes > 3 && self.chance(0.4) {
            drawn.member.push(("horizons", "720".to_owned()));
            drawn.add(at, old(3, 15, 2));
            drawn.add(
                WORK,
                "task = { on = \"all\", times = 2, every = \"1s\", waits = \"8s\", once = true }".to_owned(),
            );
        } else {
            for (place, node) in self.0.choose(vec![0, 1, 2], 3).into_iter().enumerate() {
                let down = if place == 2 { 5 + self.below(15) } else { 1 };
                drawn.add(at, old(node, 14 - 4 * place as u64, down));
            }
        }
        self.calls(drawn, "agreed", 0.7, end, "names = 4");
        end
    }

    /// A snapshot replaces a working committee, or one whose majority is off and returns later.
    fn restored_snapshot(&mut self, drawn: &mut Conditions) -> u64 {
        Self::three_seats(drawn);
        drawn.nodes = 5;
        let on = self.one_of(&["n0", "n3"]);
        let lasts = 5 + self.below(15);
        let at = WORK + 8 + lasts;
        drawn.add(WORK + 8, format!("restore = {{ on = \"{on}\", lasts = \"{lasts}s\" }}"));
        let away = self.one_of(&[&[][..], &[1], &[1, 2], &[1, 2]]);
        if !away.is_empty() {
            let down = 6 + self.below(25);
            drawn.add(at - 4, format!("restart = {{ nodes = {}, down = \"{down}s\", state = \"kept\" }}", list(away)));
        }
        let end = at + 35;
        self.calls(drawn, "agreed", 1.0, end, "names = 3");
        self.calls(drawn, "lock", 1.5, end, "names = 2, lasts = \"12s\"");
        self.calls(drawn, "task", 2.0, end, "once = true");
        end
    }

    /// In a Byzantine committee, one seat is offline while all others are replaced.
    fn replaced_seats(&mut self, drawn: &mut Conditions) -> u64 {
        drawn.nodes = 7;
        let seats = |on: usize, seats: &[usize]| {
            format!("committee = {{ on = \"n{on}\", seats = {}, byzantine = true }}", list(seats))
        };
        drawn.add(FOUNDING, seats(0, &[0, 1, 2, 3]));
        drawn.add(WORK + 4, "restart = { nodes = [\"n3\"], down = \"32s\", state = \"kept\" }".to_owned());
        drawn.add(WORK + 6, seats(4, &[3, 4, 5, 6]));
        // These are more decisions than the seats keep.
        drawn.add(WORK + 9, "agreed = { times = 220, every = \"100ms\" }".to_owned());
        let gone = self.one_of(&[1, 3, 3]);
        drawn.add(WORK + 20, format!("crash = {{ nodes = {} }}", list(&[0, 1, 2][..gone])));
        let end = WORK + 45;
        self.calls(drawn, "agreed", 1.5, end, "names = 2");
        end
    }

    /// Keys and tasks expire while members sleep or are off. One of them may return with a wrong date.
    fn time_off(&mut self, drawn: &mut Conditions) -> u64 {
        let at = WORK + 10;
        let lasts = self.one_of(&[10, 30, 60]);
        let count = self.one_of(&[1, drawn.nodes, drawn.nodes]);
        let fault = match self.below(3) {
            0 => format!("pause = {{ count = {count}, stop = \"{lasts}s\", run = \"1s\", lasts = \"{lasts}s\" }}"),
            1 => format!("stop = {{ count = {count}, down = \"{lasts}s\" }}"),
            _ => format!("restart = {{ count = {count}, down = \"{lasts}s\", spread = \"1s\", state = \"kept\" }}"),
        };
        drawn.add(at, fault);
        if self.chance(0.4) {
            let who = self.any_member(drawn);
            drawn.add(WORK + 3, format!("clock = {{ nodes = {who}, wall = \"+48h\" }}"));
            drawn.add(WORK + 3, format!("restart = {{ nodes = {who}, down = \"1s\", state = \"kept\" }}"));
        }
        let end = at + lasts + 10;
        self.calls(drawn, "expiring", 0.5, end, "lasts = \"60s\"");
        drawn.add(WORK + 5, format!("task = {{ times = 10, every = \"300ms\", waits = \"{lasts}s\", varies = true }}"));
        end
    }
}
