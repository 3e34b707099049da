//! Process supervision: command termination, signals, running as PID 1, and logging.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, PipeReader, PipeWriter, Write as _};
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::process::Stdio;
use std::time::{Duration, Instant};

use gossip_conformance::child::child_command;
use gossip_conformance::machine::skip;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::trial::{ALL, GOSSIP, Trial, User, WRAPPERS, children, for_each, state, until, working_in};
use crate::support::with_growing_timeout;

/// A job that waits for a child which only SIGKILL ends.
const STUBBORN: &str =
    "sh -c 'trap \"echo TERM >> got\" TERM; trap \"\" HUP; echo $$ > child; while :; do sleep 600 & wait; done' & wait";

#[test]
fn a_command_has_ended_when_its_own_process_has() {
    for_each(ALL, |user| {
        let mut trial = Trial::new(user, "timeout 1h sleep 600 & echo $! > child");
        trial.start("exec sh run");
        let child = trial.pid("child");
        trial.wait_for_end("succeeded");
        assert!(state(child).is_some(), "background processes go on");
    });
}

#[test]
fn a_group_is_stopped_by_sigterm_and_then_sigkill_before_anything_is_given_up() {
    let attempt = |user, has_terminal: bool, timeout: &str| {
        // Only the first run of the worker is stubborn. The second one notes whether the first is still there.
        let second = "if [ -e child ]; then grep -sh '^State:.[^ZX]' /proc/$(cat child)/status > both; exit 1; fi";
        let mut trial = Trial::with_handler_timeout(user, &format!("{second}\n{STUBBORN}"), timeout);
        let began = Instant::now();
        let _terminal = has_terminal.then(|| trial.start_at_terminal("sh run"));
        if !has_terminal {
            trial.start("exec sh run");
        }
        if !WRAPPERS.contains(&user) {
            trial.wait_for_end("timed_out");
            if !trial.site.path("child").exists() {
                return Err("the handler timed out before it had started its child");
            }
        }
        let child = trial.pid("child");
        match user {
            User::Lock | User::Elect => trial.signal(Signal::SIGTERM),
            User::Work => {
                let tasks = trial.get("/v1/tasks");
                trial.ask(&["task", "cancel", tasks["tasks"][0]["task"].as_str().unwrap()]).ok();
                trial.trigger();
            }
            User::Handler | User::Query => {}
        }
        trial.wait_for_end("timed_out");
        assert_eq!((state(child), trial.read("got").as_str()), (None, "TERM"));
        assert_eq!(fs::read_to_string(trial.site.path("both")).unwrap_or_default(), "");
        assert!(began.elapsed() >= Duration::from_secs(1), "the grace time was cut short");
        Ok(())
    };
    let test = |user, has_terminal| with_growing_timeout(2000, |timeout| attempt(user, has_terminal, timeout));
    std::thread::scope(|scope| {
        scope.spawn(|| for_each(ALL, |user| test(user, true)));
        for_each(ALL, |user| test(user, false));
    });
}

#[test]
fn the_loss_of_the_agent_stops_the_whole_group() {
    for_each(ALL, |user| {
        let mut trial = Trial::new(user, STUBBORN);
        // An agent that leaves gives handlers of events five seconds first.
        if user == User::Handler && std::env::var_os("GOSSIP_LONG").is_none() {
            return;
        }
        trial.start("exec sh run");
        let child = trial.pid("child");
        match trial.agent.take() {
            Some(agent) => agent.kill(),
            None => trial.signal(Signal::SIGTERM),
        }
        until("the child's end", || state(child).is_none());
        assert_eq!(trial.read("got"), "TERM");
    });
}

/// A job with children in other groups. Only the one that writes `daemon` has opted out of supervision.
const SCATTERED: &str = r#"note='trap "" TERM; echo $$ > $0; exec sleep 600'
    timeout 1h sh -c "$note" group &
    setsid -f sh -c "$note" session
    env -i PATH="$PATH" timeout 1h sh -c "$note" unmarked &
    env -i PATH="$PATH" setsid sh -c "$note" child &
    env -u GOSSIP_RUN setsid -f sh -c "$note" daemon
    wait"#;

#[test]
fn a_forced_stop_ends_every_group_before_the_lock_or_task_is_released() {
    for signal in [Signal::SIGHUP, Signal::SIGKILL] {
        for_each(WRAPPERS, |user| {
            let mut trial = Trial::new(user, SCATTERED);
            trial.start("exec sh run");
            let children = ["group", "session", "unmarked", "child", "daemon"].map(|file| trial.pid(file));
            trial.signal(signal);
            match user {
                User::Work => until("the end", || trial.get("/v1/tasks")["tasks"][0]["state"] != "running"),
                _ => trial.wait_for_end("failed"),
            }
            assert_eq!(children.map(|child| state(child).is_some()), [false, false, false, false, true], "{signal}");
        });
    }
}

#[test]
fn a_killed_nested_supervisor_leaves_no_command_behind() {
    let inner = "sh -c 'trap \"\" TERM; echo $$ > child; exec sleep 600'";
    let mut trial = Trial::new(User::Lock, &format!("'{GOSSIP}' --socket a.sock lock inner -- {inner}"));
    trial.start("exec sh run");
    let child = trial.pid("child");
    trial.signal(Signal::SIGTERM);
    trial.exit_code();
    assert_eq!(state(child), None);
}

#[test]
fn no_signal_ends_the_supervisor_and_leaves_the_command() {
    for_each(ALL, |user| {
        for signal in [Signal::SIGKILL, Signal::SIGQUIT, Signal::SIGVTALRM] {
            let mut trial = Trial::new(user, "sleep 600 & echo $! > child; wait");
            trial.start("exec sh run");
            trial.pid("child");
            trial.signal(signal);
            until("the end of all processes", || working_in(&trial.site).is_empty());
        }
    });
}

#[test]
fn a_killed_supervisor_gives_up_nothing_before_its_guard_has_ended_the_command() {
    for_each(WRAPPERS, |user| {
        let mut trial = Trial::new(user, STUBBORN);
        trial.start("exec sh run");
        let child = trial.pid("child");
        let is_guard = |pid: &Pid| fs::read(format!("/proc/{pid}/cmdline")).unwrap().starts_with(b"gossip-guard");
        let find_guard = || children(trial.pid("supervisor")).into_iter().find(is_guard);
        // A program's arguments appear in `/proc` a moment after its start. The command can overtake the guard.
        until("the guard's start", || find_guard().is_some());
        let guard = find_guard().unwrap();
        // The guard acts when its pipe has no writer left.
        let delay = File::options().write(true).open(format!("/proc/{guard}/fd/0")).unwrap();
        trial.signal(Signal::SIGKILL);
        trial.exit_code();
        let held = || match user {
            User::Work => trial.ask(&["tasks"]).json()["tasks"][0]["state"] == "running",
            _ => trial.ask(&["locks"]).json()["locks"][0]["holder"] == "a",
        };
        assert!(held() && held() && held(), "it was given up while the guard still waited");
        drop(delay);
        until("the release", || !held());
        assert_eq!(state(child), None, "the command outlived the release");
    });
}

#[test]
fn the_guard_finds_a_command_whose_supervisor_died_while_starting_it() {
    let run = format!("test-{}", std::process::id());
    let sleep = |run: &str| child_command("sleep").arg("60").env("GOSSIP_RUN", run).process_group(0).spawn().unwrap();
    let (mut command, mut other) = (sleep(&run), sleep(&format!("{run}0")));
    let mut guard = child_command(GOSSIP).arg0("gossip-guard").arg("0").stdin(Stdio::piped()).spawn().unwrap();
    writeln!(guard.stdin.take().unwrap(), "{run} 0").unwrap();
    guard.wait().unwrap();
    assert_eq!((command.wait().unwrap().signal(), other.try_wait().unwrap()), (Some(9), None));
    other.kill().and_then(|()| other.wait()).unwrap();
}

#[test]
fn signals_are_passed_on_once_and_ignored_ones_stay_ignored() {
    let job = "for s in HUP USR1 USR2; do trap \"echo $s >> got\" $s; done; trap 'echo > last' ALRM
        grep SigIgn /proc/$$/status > ignored; while :; do sleep 600 & wait; done";
    for_each(WRAPPERS, |user| {
        let mut trial = Trial::new(user, job);
        trial.start("exec nohup sh run");
        let ignored = u64::from_str_radix(trial.read("ignored").trim_start_matches("SigIgn:\t"), 16).unwrap();
        assert_eq!(ignored & 0x7fff_ffff, 1, "the command ignores SIGHUP, and nothing else");
        trial.signal(Signal::SIGHUP);
        trial.signal(Signal::SIGUSR1);
        trial.read("got");
        trial.signal(Signal::SIGUSR2);
        until("SIGUSR2", || trial.read("got").contains("USR2"));
        trial.signal(Signal::SIGALRM);
        trial.read("last");
        assert_eq!(trial.read("got"), "USR1\nUSR2");
    });
}

#[test]
fn process_1_reaps_orphans_and_ends_on_sigterm() {
    const UNSHARE: &str = "unshare --user --map-root-user --pid --fork --mount-proc";
    if !child_command("sh").args(["-c", &format!("{UNSHARE} true")]).status().unwrap().success() {
        return skip("a PID namespace");
    }
    let job = "(true & echo $! > orphan); while [ -e /proc/$(cat orphan) ]; do sleep 0.02; done; echo > reaped";
    let end = |trial: &mut Trial| {
        kill(children(trial.pid("outer"))[0], Signal::SIGTERM).unwrap();
        trial.exit_code()
    };
    for_each(ALL, |user| {
        let is_holder = matches!(user, User::Lock | User::Elect);
        let mut trial = Trial::new(user, &format!("{job}; {}", if is_holder { "sleep 600" } else { "" }));
        trial.start(&format!("echo $$ > outer; exec {UNSHARE} sh run"));
        trial.read("reaped");
        assert_eq!((trial.read("supervisor").as_str(), end(&mut trial)), ("1", Some(if is_holder { 143 } else { 0 })));
    });
    // A command without children has no handler for SIGTERM, so as process 1 it would not get it.
    let mut trial = Trial::new(User::Work, "");
    trial.start(&format!("echo $$ > outer; exec {UNSHARE} '{GOSSIP}' --socket a.sock --json events > events"));
    trial.read("events");
    assert_eq!(end(&mut trial), Some(143));
}

#[test]
fn the_loss_of_the_logs_reader_ends_nothing() {
    for_each(ALL, |user| {
        let is_holder = matches!(user, User::Lock | User::Elect);
        // A holder's command has the streams themselves. The others fail, so that the supervisor has something to log.
        let job = if is_holder { "echo ran >> runs" } else { "echo text >&2; echo ran >> runs; exit 1" };
        let mut trial = Trial::new(user, job);
        let ahead = is_holder.then(|| {
            let hold = [if user == User::Lock { "lock" } else { "elect" }, "l", "--", "sh", "-c", "echo 1; sleep 600"];
            let holder = trial.agent.as_ref().unwrap().stream(&hold);
            holder.next("the lock", |_| true);
            holder
        });
        let (mut command, (_, log)) = (trial.shell("exec sh run"), std::io::pipe().unwrap());
        command.stdout(log.try_clone().unwrap()).stderr(log);
        trial.spawn(command);
        if is_holder {
            until("a waiter", || !trial.get("/v1/committee/locks")["locks"][0]["waiting"][0].is_null());
            drop(ahead);
            return assert_eq!((trial.exit_code(), trial.read("runs").as_str()), (Some(0), "ran"));
        }
        trial.trigger();
        trial.wait_for_end("failed");
        trial.trigger();
        until("the second run", || trial.read("runs") == "ran\nran");
        trial.signal(Signal::SIGTERM);
        assert_eq!(trial.exit_code(), Some(0));
    });
}

/// A pipe that takes no further byte.
fn full_pipe() -> (PipeReader, PipeWriter) {
    let (reader, mut writer) = std::io::pipe().unwrap();
    rustix::io::ioctl_fionbio(&writer, true).unwrap();
    while writer.write(&[b'\n'; 4096]).is_ok() {}
    rustix::io::ioctl_fionbio(&writer, false).unwrap();
    (reader, writer)
}

#[test]
fn a_stalled_reader_of_the_log_blocks_neither_work_nor_signals() {
    for_each(&[User::Work, User::Handler], |user| {
        let noise = if user == User::Work { "head -c 300000 /dev/zero >&2" } else { "" };
        let mut trial = Trial::new(user, &format!("{noise}\nexit 1"));
        let (mut command, (_reader, log)) = (trial.shell("exec sh run"), full_pipe());
        if user == User::Work {
            command.stdout(log.try_clone().unwrap());
        }
        command.stderr(log);
        trial.spawn(command);
        trial.trigger();
        trial.wait_for_end("failed");
        trial.signal(Signal::SIGTERM);
        assert_eq!(trial.exit_code(), Some(0));
    });
}

#[test]
fn a_reader_that_returns_learns_how_much_of_the_log_was_dropped() {
    let mut trial = Trial::new(User::Work, "head -c 5000000 /dev/zero >&2");
    let (mut command, (reader, log)) = (trial.shell("exec sh run"), full_pipe());
    command.stderr(log);
    trial.spawn(command);
    trial.trigger();
    trial.wait_for_end("succeeded");
    let line = BufReader::new(reader).lines().map(Result::unwrap).find(|line| !line.is_empty()).unwrap();
    let warning = line.trim_start_matches('\0');
    let dropped: usize = warning.split(' ').find_map(|word| word.parse().ok()).unwrap();
    assert_eq!(line.len() - warning.len() + dropped, 5_000_000, "{warning}");
}
