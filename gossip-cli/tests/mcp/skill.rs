//! The commands of `SKILL.md` work as they are printed.

use std::fs::File;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Stdio};

use gossip_conformance::child::child_command;
use rustix::process::{Pid, Signal, kill_process_group};

use super::own_member::inviting;
use crate::support::{self, Site, with_growing_timeout};

/// A shell, whose jobs are killed when this is dropped.
struct Shell(Child);

impl Drop for Shell {
    fn drop(&mut self) {
        _ = kill_process_group(Pid::from_child(&self.0), Signal::KILL);
        _ = self.0.wait();
    }
}

#[test]
fn the_commands_of_the_skill_work_one_after_the_other() {
    let page =
        std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../skills/gossip/SKILL.md")).unwrap();
    assert!(page.starts_with("---\nname: gossip\ndescription: "), "a skill has the name of its folder");
    let blocks = page.split("```").skip(1).step_by(2);
    let script: String = blocks.map(|block| block.strip_prefix("sh\n").expect("each block is run")).collect();

    with_growing_timeout(1000, |timeout| run_script(&script.replace("--timeout 1s", &format!("--timeout {timeout}"))));
}

/// Runs the commands of the skill. Returns their log as an error if a timeout expired before the agent could respond.
fn run_script(script: &str) -> Result<(), String> {
    let site = Site::new();
    // The default preset, like the script's agent. With `local`, each stall of 0.8 s would postpone its tasks.
    site.file("gossip.toml", "membership.suspicion.patience = '60s'\ndirect.timeout = '30s'");
    let (reviewer, _) = inviting(&site, "reviewer");
    let _worker = reviewer.stream(&["work", "--can", "review", "--", "echo", "looks good"]);
    let binaries = Path::new(env!("CARGO_BIN_EXE_gossip")).parent().unwrap();
    let log = File::create(site.path("shell.log")).unwrap();
    let mut command = child_command("sh");
    command.args(["-eux", "-c", script]).current_dir(site.folder.path()).process_group(0);
    command.env("PATH", format!("{}:{}", binaries.display(), std::env::var("PATH").unwrap()));
    // The shell must not become the member that is there already.
    command.env("GOSSIP_SOCKET", site.path("reviewer.sock")).env("XDG_RUNTIME_DIR", site.folder.path());
    let mut shell = Shell(command.stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap());

    reviewer.wait_for_alive(&["coder"]);
    reviewer.run_with_input(&["send", "coder"], "go ahead").ok();
    let task = reviewer.run(&["submit", "--can", "code", "--text", "fix the lexer"]).ok().stdout;
    let status = reviewer.poll("the end of the script", |_| shell.0.try_wait().unwrap());
    let log = std::fs::read_to_string(site.path("shell.log")).unwrap();
    if log.contains("the agent has not answered in time") {
        return Err(log);
    }
    assert!(status.success(), "{log}");
    assert_eq!(reviewer.run(&["task", "result", task.trim(), "--wait"]).ok().stdout, "The lexer is fixed.");
    for output in
        ["fix the lexer", "reviewer: go ahead", "looks good", "coder: yes, the tests pass", "left the cluster"]
    {
        assert!(log.contains(output), "{output:?} is not in {log}");
    }
    Ok(())
}

#[test]
fn a_taken_task_is_held_until_it_is_finished_or_cancelled() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    let task = |args: &[&str], code: i32| {
        let mut command = support::command(&["--socket", &site.arg("a.sock"), "task"]);
        let output = command.args(args).env("XDG_RUNTIME_DIR", site.folder.path()).output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    };
    agent.run(&["submit", "--can", "review", "--text", "the diff"]).ok();
    task(&["take", "--can", "review", "--timeout", "100ms"], 4);

    let id = task(&["take", "--can", "review", "--own"], 0);
    assert!(task(&["held"], 0).ends_with("1  the diff"));
    task(&["result", &id, "--wait", "--timeout", "10ms"], 4);
    task(&["finish", &id, "--error", "no time"], 0);
    assert!(!task(&["held"], 0).contains(&id));

    assert_eq!(task(&["take", "--can", "review", "--own"], 0), id);
    task(&["cancel", &id], 0);
    agent.poll("the end of the holder", |_| (!task(&["held"], 0).contains(&id)).then_some(()));
    task(&["finish", &id, "--text", "late"], 1);
    assert_eq!(task(&["input", &id], 0), "the diff");
}

#[test]
fn a_reader_with_a_time_limit_takes_only_the_messages_that_it_prints() {
    let site = Site::new();
    let agent = site.start("a", &["--http", "127.0.0.1:0"]);
    for number in 0..102 {
        let message = serde_json::json!({ "to": "a", "data": number.to_string() });
        assert_eq!(agent.http_json("POST", "/v1/send", &message).status, 200);
    }
    assert_eq!(agent.run(&["inbox", "--count", "101", "--timeout", "1m"]).ok().stdout.lines().count(), 101);
    assert_eq!(agent.run(&["inbox", "--count", "1", "--timeout", "1m"]).ok().stdout, "a: 101\n");
    for command in ["inbox", "subscribe"] {
        agent.run(&[command, "--count", "1", "--timeout", "50ms"]).refused(4, &["in time"]);
    }
}
