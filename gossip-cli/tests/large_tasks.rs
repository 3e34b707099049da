//! Large inputs and results, and results in parts.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::mpsc;

use gossip_conformance::machine::{Need, lacks};

use crate::support::{Agent, Site, gossip_with_input};

fn input(number: usize, len: usize) -> Vec<u8> {
    let mut block = vec![0; 100_003];
    fastrand::Rng::with_seed(number as u64).fill(&mut block);
    block.repeat(len.div_ceil(block.len()))[..len].to_vec()
}

#[test]
fn large_data_comes_back_from_another_member_and_after_a_restart() {
    let site = Site::new();
    let start = || site.start("a", &["--data-dir", &site.arg("data")]);
    let (a, input) = (start(), input(1, 1_200_000));
    let id = a.run_with_input(&["submit", "--can", "echo"], &input).ok().stdout;
    a.kill();
    let a = start();
    let b = site.start("b", &["--join", a.addr()]);
    let _worker = b.stream(&["work", "--can", "echo", "--", "cat"]);
    assert!(a.run(&["task", "result", id.trim(), "--wait"]).ok().bytes == input);
    assert!(b.run(&["task", "result", id.trim()]).ok().bytes == input);
}

#[test]
fn parts_are_printed_as_they_come_and_only_once() {
    let site = Site::new();
    let a = site.start("a", &[]);
    let b = site.start("b", &["--join", a.addr()]);
    // The first try fails once the gate is there. The second one begins with the input.
    let script = r#"if [ $GOSSIP_TRY = 1 ]; then echo one; until [ -e "$0" ]; do sleep 0.05; done; rm "$0"; exit 1; fi
        echo "$(cat)"; echo two"#;
    let _worker = b.stream(&["work", "--can", "chat", "--stream", "--", "sh", "-c", script, &site.arg("gate")]);
    for (start, code) in [("one", 0), ("other", 1)] {
        let output = a.stream_of_text(&["submit", "--can", "chat", "--text", start, "--wait"]);
        assert_eq!(output.next_line(), "one");
        site.file("gate", "");
        if code == 0 {
            assert_eq!(output.next_line(), "two");
        }
        assert_eq!(output.ended(), code);
    }
}

#[test]
#[ignore = "long: moves 1 GB through the cluster"]
fn a_hundred_large_tasks_outlast_a_killed_agent_within_the_limit_of_memory() {
    if lacks(Need::Proc) {
        return;
    }
    let (count, len) = (crate::support::number("GOSSIP_LARGE_TASKS", 100) as usize, 5_000_000);
    let peak = |agent: &Agent| -> usize {
        let status = std::fs::read_to_string(format!("/proc/{}/status", agent.pid().as_raw_nonzero())).unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
        line.trim_end_matches("kB").trim().parse::<usize>().unwrap() << 10
    };
    let site = Site::new();
    site.file("gossip.toml", "preset = \"lan\"\n");
    let start = |name: &str, more: &[&str]| {
        site.start(name, &[&["--data-dir", &site.arg(&format!("{name}.data"))], more].concat())
    };
    let a = start("a", &[]);
    let [b, c, d] = ["b", "c", "d"].map(|name| start(name, &["--join", a.addr()]));
    a.wait_for_alive(&["a", "b", "c", "d"]);
    let _workers =
        [&b, &c, &d].map(|agent| agent.stream(&["work", "--can", "swap", "--slots", "2", "--", "tr", "ab", "ba"]));
    let next = AtomicUsize::new(0);
    let socket = site.arg("a.sock");
    let submit = |done_tx: mpsc::Sender<()>| {
        while let Some(number) = Some(next.fetch_add(1, Relaxed)).filter(|number| *number < count) {
            let mut bytes = input(number, len);
            let ended = gossip_with_input(&["--socket", &socket, "submit", "--can", "swap", "--wait"], &bytes);
            done_tx.send(()).unwrap();
            bytes.iter_mut().filter(|byte| matches!(byte, b'a' | b'b')).for_each(|byte| *byte ^= b'a' ^ b'b');
            assert!(ended.code == 0 && ended.bytes == bytes, "task {number}: {}", ended.stderr);
        }
    };
    let (done_tx, done_rx) = mpsc::channel();
    let mut peaks = Vec::new();
    std::thread::scope(|scope| {
        // More submitters than tasks fit into the memory.
        for done_tx in std::iter::repeat_n(done_tx, 12) {
            scope.spawn(move || submit(done_tx));
        }
        assert_eq!(done_rx.iter().take(count / 3).count(), count / 3, "all submitters have failed");
        peaks.push(peak(&d));
        d.kill();
    });
    peaks.extend([&a, &b, &c].map(peak));
    println!("peak memory of d, a, b and c in MiB: {:?}", peaks.iter().map(|peak| peak >> 20).collect::<Vec<_>>());
    assert!(peaks.iter().all(|peak| *peak <= 256 << 20));
    assert_eq!(a.info()["tasks"]["done"], count);
}
