//! The rules for terminals, with an interactive shell on a pseudo-terminal.

use nix::sys::signal::Signal;

use super::trial::{ALL, GOSSIP, Trial, User, for_each, state, until};

/// Starts the supervisor alone, in a pipeline, and from a script.
const LINES: [&str; 3] = ["sh run", "true | sh run", "sh -c 'sh run; read last; echo $last > last'"];
const PROMPT: &str = "echo $$ > child; stty -echo < /dev/tty; read word < /dev/tty; echo $word > answer";

#[test]
fn a_prompt_gets_its_answer_and_the_terminal_is_left_as_it_was() {
    for_each(ALL, |user| {
        for line in LINES {
            let mut trial = Trial::new(user, PROMPT);
            let terminal = trial.start_at_terminal(line);
            until("the prompt", || !terminal.echoes());
            terminal.press("secret\n");
            assert_eq!(trial.read("answer"), "secret");
            trial.wait_for_end("succeeded");
            assert!(terminal.echoes() && terminal.foreground() != trial.pid("child"), "{line}");
            if line.contains("last") && matches!(user, User::Lock | User::Elect) {
                terminal.press("more\n");
                assert_eq!(trial.read("last"), "more", "the script has the terminal again");
            }
        }
    });
}

#[test]
fn ctrl_z_stops_supervisor_and_command_and_fg_continues_both() {
    for_each(ALL, |user| {
        for is_prompt in [false, true] {
            let mut trial = Trial::new(user, if is_prompt { PROMPT } else { "echo $$ > child; exec sleep 600" });
            let terminal = trial.start_at_terminal("sh run");
            let both = [trial.pid("child"), trial.pid("supervisor")];
            until("the prompt", || terminal.echoes() != is_prompt);
            terminal.press("\x1a");
            until("the stop", || both.map(state) == [Some('T'); 2] && terminal.shows("Stopped"));
            assert!(terminal.echoes());
            terminal.press("fg\n");
            until("the continuation", || both.map(state) == [Some('S'); 2]);
            if is_prompt {
                terminal.press("secret\n");
                assert_eq!(trial.read("answer"), "secret");
            }
        }
    });
}

#[test]
fn a_holder_in_the_background_is_stopped_at_a_prompt_until_fg() {
    let mut trial = Trial::new(User::Lock, PROMPT);
    let terminal = trial.start_at_terminal("sh run &");
    until("the stop", || state(trial.pid("supervisor")) == Some('T'));
    terminal.press("jobs; fg\n");
    until("the prompt", || !terminal.echoes());
    terminal.press("secret\n");
    assert_eq!(trial.read("answer"), "secret");
}

#[test]
fn ctrl_c_reaches_a_holders_command_once() {
    let job =
        "trap 'echo INT >> got' INT; trap 'echo > last' USR1; echo $$ > child; while :; do sleep 600 & wait; done";
    for_each(&[User::Lock, User::Elect], |user| {
        for line in &LINES[..2] {
            let mut trial = Trial::new(user, job);
            let terminal = trial.start_at_terminal(line);
            trial.pid("child");
            terminal.press("\x03");
            trial.read("got");
            trial.signal(Signal::SIGUSR1);
            trial.read("last");
            assert_eq!(trial.read("got"), "INT", "{line}");
        }
    });
}

#[test]
fn ctrl_c_at_a_prompt_ends_the_command_and_the_supervisor() {
    for_each(ALL, |user| {
        let mut trial = Trial::new(user, PROMPT);
        let terminal = trial.start_at_terminal("sh run");
        until("the prompt", || !terminal.echoes());
        terminal.press("\x03");
        until("the end", || [trial.pid("child"), trial.pid("supervisor")].map(state) == [None; 2]);
        assert!(terminal.echoes());
    });
}

#[test]
fn top_leaves_the_terminal_as_it_was_after_a_signal() {
    for signal in [Signal::SIGTERM, Signal::SIGINT, Signal::SIGHUP, Signal::SIGQUIT] {
        let mut trial = Trial::new(User::Work, "");
        trial.site.file("run", format!("echo $$ > supervisor; exec '{GOSSIP}' --socket a.sock top"));
        let terminal = trial.start_at_terminal("sh run");
        until("the screen", || !terminal.echoes());
        trial.signal(signal);
        until("the end", || state(trial.pid("supervisor")).is_none());
        assert!(terminal.echoes(), "{signal}");
    }
}

#[test]
fn ctrl_c_ends_the_script_around_a_holder() {
    for job in ["echo $$ > child; exec sleep 600", PROMPT] {
        let mut trial = Trial::new(User::Lock, job);
        let terminal = trial.start_at_terminal("bash -c 'sh run; echo > went-on'");
        trial.pid("child");
        until("the prompt", || terminal.echoes() != (job == PROMPT));
        terminal.press("\x03");
        until("the end", || state(trial.pid("supervisor")).is_none());
        terminal.press("echo $? > code\n");
        assert_eq!((trial.read("code").as_str(), trial.site.path("went-on").exists()), ("130", false));
    }
}

#[test]
fn a_prompt_works_with_timeout_inside_or_around_a_holder() {
    for (job, line) in [("exec timeout 100 sh prompt", "true | sh run"), (PROMPT, "timeout --foreground 100 sh run")] {
        let mut trial = Trial::new(User::Lock, job);
        trial.site.file("prompt", PROMPT);
        let terminal = trial.start_at_terminal(line);
        until("the prompt", || !terminal.echoes());
        terminal.press("secret\n");
        assert_eq!(trial.read("answer"), "secret");
    }
}
