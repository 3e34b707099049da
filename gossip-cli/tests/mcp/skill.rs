//! The commands of `SKILL.md` work as they are printed.

use std::fs::File;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process_group};

use super::own_member::inviting;
use crate::support::Site;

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
    let page = std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../SKILL.md")).unwrap();
    let blocks = page.split("```").skip(1).step_by(2);
    let script: String = blocks.map(|block| block.strip_prefix("sh\n").expect("each block is run")).collect();

    let site = Site::new();
    let (reviewer, _) = inviting(&site, "reviewer");
    let _worker = reviewer.stream(&["work", "--can", "review", "--", "echo", "looks good"]);
    let binaries = Path::new(env!("CARGO_BIN_EXE_gossip")).parent().unwrap();
    let log = File::create(site.path("shell.log")).unwrap();
    let mut command = Command::new("sh");
    command.args(["-eux", "-c", &script]).current_dir(site.folder.path()).process_group(0);
    command.env("PATH", format!("{}:{}", binaries.display(), std::env::var("PATH").unwrap()));
    command.env("GOSSIP_SOCKET", site.path("coder.sock"));
    let mut shell = Shell(command.stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap());

    reviewer.wait_for_alive(&["coder"]);
    reviewer.run_with_input(&["send", "coder"], "go ahead").ok();
    let status = reviewer.poll("the end of the script", |_| shell.0.try_wait().unwrap());
    let log = std::fs::read_to_string(site.path("shell.log")).unwrap();
    assert!(status.success(), "{log}");
    for output in ["reviewer: go ahead", "looks good", "coder: yes, the tests pass", "left the cluster"] {
        assert!(log.contains(output), "{output:?} is not in {log}");
    }
}
