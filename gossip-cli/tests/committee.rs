//! Locks, leaders, votes and keys that a committee of agents decides about.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use crate::sized;
use crate::support::{Agent, PATIENCE, Site, gossip, number, poll_until, until, with_growing_timeout};
use rustix::process::Signal;
use serde_json::{Value, json};

/// Starts an agent that keeps its data, so that it can go on after its end.
fn start(site: &Site, name: &str, contact: Option<&Agent>) -> Agent {
    let data = site.arg(&format!("{name}.data"));
    let mut args = vec!["--data-dir", &data];
    args.extend(contact.iter().flat_map(|contact| ["--join", contact.addr()]));
    site.start(name, &args)
}

/// Starts agents that form one cluster, and makes them the committee.
fn committee(site: &Site, names: &[&str]) -> Vec<Agent> {
    let mut agents: Vec<Agent> = Vec::new();
    for name in names {
        let agent = start(site, name, agents.first());
        agents.push(agent);
    }
    agents[0].wait_for_alive(names);
    agents[0].run(&[&["committee"], names].concat()).ok();
    agents
}

#[test]
fn a_lock_has_one_holder_and_gives_its_command_a_rising_token() {
    let site = Site::new();
    let agents = committee(&site, &["a", "b", "c"]);
    let shown = agents[1].ask(&["committee"]);
    assert_eq!((&shown["mode"], shown["members"].as_array().unwrap().len()), (&json!("normal"), 3));
    let print = ["lock", "l", "--", "sh", "-c", "echo $GOSSIP_LOCK_TOKEN"];
    let tokens: Vec<u64> = agents.iter().map(|agent| agent.run(&print).ok().stdout.trim().parse().unwrap()).collect();
    assert!(tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
    assert_eq!(agents[0].run(&["lock", "l", "--", "sh", "-c", "exit 42"]).code, 42);
    agents[0]
        .poll("the end of the last claim", |agent| (agent.ask(&["locks"]) == json!({ "locks": [] })).then_some(()));
    let held = agents[0].stream(&["lock", "l", "--", "sh", "-c", "echo '{}'; exec sleep 600"]);
    held.next("the lock", |_| true);
    let waiter = with_growing_timeout(250, |timeout| {
        let ended = agents[1].run(&["lock", "l", "--timeout", timeout, "--", "true"]);
        if ended.code == 4 { Err(ended) } else { Ok(ended) }
    });
    waiter.refused(6, &["a", "gossip locks"]);
}

#[test]
fn the_same_founding_at_all_agents_gives_one_committee() {
    let site = Site::new();
    let a = start(&site, "a", None);
    let [b, c] = ["b", "c"].map(|name| start(&site, name, Some(&a)));
    let agents = [a, b, c];
    agents.iter().for_each(|agent| agent.wait_for_alive(&["a", "b", "c"]));
    let codes = std::thread::scope(|scope| {
        let found = |agent: &Agent| {
            agent.run(&["committee", "a", "b", "c"]).ok();
            agent.run(&["set", "--agreed", "k", "v", "--if-absent"]).code
        };
        agents.each_ref().map(|agent| scope.spawn(move || found(agent))).map(|thread| thread.join().unwrap())
    });
    assert_eq!(codes.iter().sum::<i32>(), 2 * 7, "one write wins: {codes:?}");
}

#[test]
fn two_committees_halt_until_the_advice_of_status_is_followed() {
    let site = Site::new();
    let agents = ["a", "b"].map(|name| committee(&site, &[name]).remove(0));
    let [a, b] = &agents;
    a.run(&["set", "--agreed", "config", "kept"]).ok();
    a.ask(&["join", b.addr()]);
    for agent in &agents {
        let status = agent.poll("the halt", |agent| Some(agent.run(&["status"])).filter(|it| it.code == 1));
        assert!(status.stdout.contains("gossip snapshot restore --force FILE"), "{}", status.stdout);
        for command in [&["lock", "l", "--", "true"][..], &["set", "--agreed", "config", "new"]] {
            agent.run(command).refused(1, &["second committee", "gossip status"]);
        }
        let shown = agent.run(&["committee"]);
        assert_eq!(shown.code, 4);
        assert!(shown.stderr.contains("is halted") && !shown.stderr.contains("may still fail"), "{}", shown.stderr);
    }

    let snapshot = site.arg("kept.snapshot");
    a.run(&["snapshot", "save", &snapshot]).ok();
    a.run(&["snapshot", "restore", "--force", &snapshot]).ok();
    for agent in &agents {
        agent.run(&["lock", "l", "--", "true"]).ok();
        assert_eq!(agent.ask(&["get", "--agreed", "config"])["value"], "kept");
        assert_eq!(agent.ask(&["committee"])["halted"], false);
    }
}

#[test]
fn one_member_leads_and_every_agent_hears_of_a_change() {
    let site = Site::new();
    let agents = committee(&site, &["a", "b", "c"]);
    let events = agents[2].stream(&["events", "--only", "leader"]);
    events.next("the start", |event| event["event"] == "start");
    let leads = |name: Value| events.next("another leader", |event| event["leader"] == name)["token"].as_u64();
    let first = agents[0].stream(&["elect", "primary"]);
    let token = leads("a".into());
    let second = agents[1].stream(&["elect", "primary"]);
    second.next("the leader", |line| line["lock"]["holder"] == "a");
    drop(first);
    let next = leads("b".into());
    assert!(next > token && token.is_some(), "{token:?} {next:?}");
    second.next("its turn", |line| line["event"] == "granted" && line["token"].as_u64() == next);
    drop(second);
    assert_eq!(leads(Value::Null), None);
}

#[test]
fn agreed_keys_are_consistent_and_support_compare_and_swap() {
    let site = Site::new();
    let agents = committee(&site, &["a", "b", "c"]);
    let version = |agent: &Agent, args: &[&str]| {
        let args = [&["set", "--agreed", "k"], args].concat();
        agent.run(&args).ok().stdout.trim().to_string()
    };
    let first = version(&agents[0], &["1", "--if-absent"]);
    // The others see it at once, without waiting.
    for agent in &agents {
        assert_eq!(agent.run(&["get", "--agreed", "k"]).ok().stdout, "1\n");
    }
    agents[1].run(&["set", "--agreed", "k", "2", "--if-absent"]).refused(7, &[&first, "nothing was written"]);
    // One of many writers that saw the same version succeeds.
    let swap = ["set", "--agreed", "k", "2", "--if-version", &first];
    let codes: Vec<i32> = std::thread::scope(|scope| {
        let writers = agents.iter().chain(&agents).map(|agent| scope.spawn(move || agent.run(&swap).code));
        writers.collect::<Vec<_>>().into_iter().map(|writer| writer.join().unwrap()).collect()
    });
    assert_eq!((codes.iter().filter(|code| **code == 0).count(), codes.iter().sum()), (1, 5 * 7), "{codes:?}");
    let entry = agents[2].ask(&["get", "--agreed", "k"]);
    assert_eq!(
        (&entry["value"], agents[2].ask(&["list", "--agreed", "k"])),
        (&json!("2"), json!({ "entries": [entry] }))
    );
    agents[2].run(&["get", "--agreed", "--local", "k"]).ok();
    agents[0].run(&["get", "k"]).refused(1, &["no key"]);
    agents[0].run(&["delete", "--agreed", "k"]).ok();
    agents[1].run(&["get", "--agreed", "k"]).refused(1, &["no agreed key"]);
    agents[1].run(&["set", "--agreed", "k", "v", "--if-version", "x"]).refused(2, &["`x`", "whole number"]);
}

#[test]
fn without_a_majority_the_committee_is_read_only_and_says_so() {
    let site = Site::with_failure_detection();
    let mut agents = committee(&site, &["a", "b", "c"]);
    agents[0].run(&["set", "--agreed", "k", "before"]).ok();
    let events = agents[0].stream(&["events", "--only", "mode"]);
    events.next("the start", |event| event["event"] == "start");
    agents.drain(1..).for_each(Agent::kill);
    let a = &agents[0];
    events.next("the loss of the majority", |event| event["mode"] == "read-only");
    assert_eq!(a.run(&["committee"]).code, 4);
    assert!(a.run(&["status"]).stdout.contains("the committee cannot decide"));
    for refused in [&["set", "--agreed", "k", "after"][..], &["get", "--agreed", "k"], &["vote", "1", "yes"]] {
        a.run(&[refused, &["--timeout", "200ms"]].concat()).refused(4, &["majority"]);
    }
    assert_eq!(a.run(&["get", "--agreed", "--local", "k"]).ok().stdout, "before\n");
    a.run(&["set", "k", "v"]).ok();
    let others = ["b", "c"].map(|name| start(&site, name, Some(a)));
    events.next("the majority", |event| event["mode"] == "normal");
    // The write was never answered, so a read at another member may be decided before it.
    others[0]
        .poll("the write that waited", |b| (b.run(&["get", "--agreed", "k"]).ok().stdout == "after\n").then_some(()));
}

#[test]
fn lists_say_when_no_majority_has_confirmed_them() {
    let site = Site::with_failure_detection();
    let mut agents = committee(&site, &["a", "b"]);
    agents[0].poll("a confirmed list", |a| a.try_get("/v1/committee/locks"));
    agents.remove(1).kill();
    for list in [&["locks"][..], &["decisions"], &["list", "--agreed"]] {
        agents[0].run(list).refused(9, &["no majority", "--local"]);
        assert_eq!(agents[0].ask(&[list, &["--local"]].concat())["stale"], true);
    }
}

#[test]
fn a_committee_grows_to_its_size_with_members_of_a_tag() {
    let site = Site::new();
    let a = site.start("a", &["--tag", "role=db"]);
    let join = |name: &str, tag: &str| site.start(name, &["--tag", tag, "--join", a.addr()]);
    let _others = [join("b", "role=db"), join("web", "role=web")];
    a.wait_for_alive(&["a", "b", "web"]);
    let seats = |shown: Value| {
        let members = shown["members"].as_array().unwrap().iter().filter(|member| member["seat"] == true);
        members.map(|member| member["name"].as_str().unwrap().to_owned()).collect::<std::collections::BTreeSet<_>>()
    };
    assert_eq!(seats(a.ask(&["committee", "--size", "3", "--tag", "role=db"])), ["a", "b"].map(String::from).into());
    let _new = join("c", "role=db");
    a.poll("its growth", |a| (seats(a.ask(&["committee"])) == ["a", "b", "c"].map(String::from).into()).then_some(()));
}

#[test]
fn members_that_may_lie_sign_what_they_say() {
    let site = Site::with_failure_detection();
    let ring = site.arg("ring");
    gossip(&["keygen", &ring]).ok();
    let mut agents: Vec<Agent> = Vec::new();
    for name in ["a", "b", "c", "d"] {
        let identity = site.arg(&format!("{name}.id"));
        gossip(&["keygen", "--identity", &identity]).ok();
        let mut args = vec!["--keyring", &ring, "--identity", &identity];
        args.extend(agents.first().iter().flat_map(|first| ["--join", first.addr()]));
        let agent = site.start(name, &args);
        agents.push(agent);
    }
    agents[0].wait_for_alive(&["a", "b", "c", "d"]);
    let shown = agents[0].ask(&["committee", "--byzantine", "a", "b", "c", "d"]);
    assert_eq!((&shown["byzantine"], &shown["liars"]), (&json!(true), &json!([])));
    agents[1].run(&["set", "--agreed", "k", "v"]).ok();
    // One of four may fail in any way.
    agents.remove(3).kill();
    assert_eq!(agents[2].run(&["get", "--agreed", "k"]).ok().stdout, "v\n");
    agents[1].run(&["lock", "l", "--", "true"]).ok();
    let plain = site.start("plain", &[]);
    plain.run(&["committee", "--byzantine", "plain"]).refused(1, &["key pair", "--identity"]);
}

/// Ends the clients also when the test fails.
struct Ends<'a>(&'a AtomicBool);

impl Drop for Ends<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

/// Clients append to files under locks, while agents are killed, or stand still for longer than a lease lasts.
/// `COMMITTEE_CLIENTS=100 COMMITTEE_SECONDS=60` runs the long form.
#[test]
fn locks_protect_files_while_agents_fail() {
    const LOCKS: usize = 5;
    // Every third round pauses an agent, and the others kill one. Even the shortest run includes both faults.
    const FIRST_PAUSE: usize = 2;
    const WRITE: &str =
        "echo \"$GOSSIP_LOCK_TOKEN begin\" >> \"$0\"; sleep 0.02; echo \"$GOSSIP_LOCK_TOKEN end\" >> \"$0\"";
    let clients = number("COMMITTEE_CLIENTS", sized(3, 10)) as usize;
    let seconds = number("COMMITTEE_SECONDS", sized(0, 1));
    let names = &["a", "b", "c", "d", "e"][..clients.clamp(3, 5)];
    let site = Site::with_failure_detection();
    let mut agents = committee(&site, names);
    let files: Vec<String> = (0..LOCKS).map(|lock| site.file(&format!("lock{lock}"), "")).collect();
    let calm = AtomicBool::new(false);
    let (done, turns) = mpsc::channel();
    let turn = |client: usize| {
        let socket = site.arg(&format!("{}.sock", names[client % names.len()]));
        let file = &files[client / 5 % LOCKS];
        let lock = ["lock", file, "--timeout", "60s", "--", "sh", "-c", WRITE, file];
        let ended = gossip(&[&["--socket", &socket], &lock[..]].concat());
        if ended.code == 0 {
            done.send(()).expect("the test still runs");
        }
        ended
    };
    std::thread::scope(|scope| {
        let ends = Ends(&calm);
        for client in 0..clients {
            let (calm, turn) = (&calm, &turn);
            scope.spawn(move || {
                while !calm.load(Relaxed) {
                    // Back off while the client's agent is down.
                    _ = poll_until(|| (turn(client).code == 0 || calm.load(Relaxed)).then_some(()).ok_or(()));
                }
                let ended = turn(client);
                assert_eq!(ended.code, 0, "client {client} is forgotten: {}", ended.stderr);
            });
        }
        let mut count = 0;
        let mut progress = || {
            turns.try_iter().for_each(|()| count += 1);
            (0..5).for_each(|_| turns.recv_timeout(PATIENCE).expect("more turns"));
        };
        let end = Instant::now() + Duration::from_secs(seconds);
        let mut rounds = 0;
        loop {
            rounds += 1;
            let failing = random(names.len());
            let contact = (failing + 1) % names.len();
            progress();
            if rounds % 3 == FIRST_PAUSE {
                agents[failing].signal(Signal::STOP);
                agents[contact].poll("its failure", |agent| (agent.status_of(names[failing])? == "down").then_some(()));
                progress();
                agents[failing].signal(Signal::CONT);
            } else {
                let killed = agents.remove(failing);
                killed.kill();
                let contact = if contact > failing { contact - 1 } else { contact };
                let again = start(&site, names[failing], Some(&agents[contact]));
                agents.insert(failing, again);
            }
            if rounds >= FIRST_PAUSE && Instant::now() >= end {
                break;
            }
        }
        drop(ends);
        println!("more than {count} turns of {clients} clients, {rounds} failures");
    });
    for file in files {
        let text = std::fs::read_to_string(&file).unwrap();
        let tokens: Vec<u64> = text.lines().map(|line| line.split(' ').next().unwrap().parse().unwrap()).collect();
        assert!(tokens.is_sorted(), "the writes of two holders are mixed: {text}");
        let begun = text.lines().filter(|line| line.ends_with("begin")).collect::<std::collections::BTreeSet<_>>();
        assert_eq!(
            begun.len(),
            text.lines().filter(|line| line.ends_with("begin")).count(),
            "two had one token: {text}"
        );
    }
}

fn random(below: usize) -> usize {
    use std::hash::{BuildHasher as _, RandomState};
    RandomState::new().hash_one(0) as usize % below
}

#[test]
fn members_vote_about_a_proposal() {
    let site = Site::new();
    let agents = committee(&site, &["a", "b", "c"]);
    let events = agents[1].stream(&["events", "--only", "decision"]);
    events.next("the start", |event| event["event"] == "start");
    let proposed =
        agents[0].run_with_input(&["--json", "propose", "-", "--threshold", "0.67"], "move the rack").ok().json();
    let id = proposed["id"].to_string();
    events.next("the proposal", |event| event["outcome"] == "open");
    for agent in &agents[..2] {
        agent.run(&["vote", &id, "yes", "--reason", "it is time"]).ok();
    }
    let decision = agents[2].poll("both votes", |agent| {
        let decision = agent.ask(&["decisions"])["decisions"][0].clone();
        (decision["votes"].as_array()?.iter().filter(|vote| vote["vote"] == "yes").count() == 2).then_some(decision)
    });
    assert_eq!((&decision["outcome"], &decision["needed"]), (&json!("open"), &json!(3)), "0.67 of three are three");
    agents[2].run(&["vote", &id, "no", "--reason", "not in winter"]).ok();
    events.next("the outcome", |event| event["outcome"] == "rejected");
    agents[2].run(&["vote", &id, "yes"]).refused(1, &["is decided"]);
    assert_eq!(agents[2].ask(&["decisions"])["decisions"][0]["outcome"], "rejected");
}

#[test]
fn a_threshold_is_two_thirds_or_any_fraction() {
    let site = Site::new();
    let agents = committee(&site, &["a", "b", "c"]);
    let needed = |more: &[&str]| {
        agents[0].run_with_input(&[&["propose", "-"], more].concat(), "paint").ok();
        agents[0].ask(&["decisions"])["decisions"].as_array().unwrap().last().unwrap()["needed"].as_u64().unwrap()
    };
    assert_eq!(needed(&[]), 2);
    assert_eq!(["1/3", "1/2", "2/3", "67/100", "3/3"].map(|share| needed(&["--threshold", share])), [1, 2, 2, 3, 3]);
    for share in ["0/3", "4/3", "1/0", "2/", "1.5"] {
        agents[0].run(&["propose", "-", "--threshold", share]).refused(2, &["2/3"]);
    }
}

#[test]
fn a_lock_can_be_tried_once_and_shows_no_arguments() {
    let site = Site::new();
    let agent = &committee(&site, &["a"])[0];
    for zero in ["0", "0s"] {
        assert_eq!(agent.run(&["lock", "l", "--timeout", zero, "--", "echo", "ran"]).ok().stdout, "ran\n");
    }
    let hold = ["--", "/bin/sh", "-c", "echo '{}'; exec sleep 600", "password"];
    let held =
        [&["lock", "l"][..], &["elect", "r\\s", "--note", "x\\y"]].map(|how| agent.stream(&[how, &hold].concat()));
    held.iter().for_each(|held| drop(held.next("the lock", |_| true)));
    agent.run(&["lock", "l", "--timeout", "0", "--", "echo", "ran"]).refused(6, &["held by a"]);
    let locks = agent.ask(&["locks"]);
    assert_eq!((&locks["locks"][0]["note"], &locks["locks"][1]["note"]), (&json!("sh"), &json!("x\\y")));
    // Tables write a backslash as two, not as four.
    agent.run_with_input(&["propose", "-"], "x\\y").ok();
    agent.run(&["vote", "1", "yes", "--reason", "r\\s"]).ok();
    for table in ["locks", "decisions"].map(|command| agent.run(&[command]).ok().stdout) {
        assert!(table.contains("x\\\\y") && table.contains("r\\\\s"), "{table}");
    }
}

/// Holds a lock at an agent while `fault` happens, and returns the holder's error.
fn loss(site: &Site, name: &str, fault: impl FnOnce()) -> String {
    let (socket, begun) = (site.arg(&format!("{name}.sock")), site.path(&format!("{name}.begun")));
    let script = format!("touch '{}'; exec sleep 600", begun.display());
    std::thread::scope(|scope| {
        let holder = scope.spawn(|| gossip(&["--socket", &socket, "lock", name, "--", "sh", "-c", &script]));
        until("the start of the holder", || begun.exists() || holder.is_finished());
        fault();
        let ended = holder.join().unwrap();
        ended.refused(1, &["was lost"]);
        ended.stderr
    })
}

#[test]
fn a_lost_lock_names_the_agent_that_has_stopped() {
    for signal in [Signal::TERM, Signal::KILL] {
        let site = Site::new();
        let agent = &committee(&site, &["a"])[0];
        let error = loss(&site, "a", || agent.signal(signal));
        assert!(error.contains("the local agent has stopped") && !error.contains("majority"), "{error}");
    }
}

#[test]
#[ignore = "long: waits for leases to end"]
fn a_lost_lock_names_the_majority_or_the_silent_agent_and_waiters_go_on() {
    let site = Site::with_failure_detection();
    let agents = committee(&site, &["a", "b"]);
    let mut waiters = Vec::new();
    let wait = || agents[0].stream(&["lock", "a", "--", "echo", "{}"]);
    let silent = loss(&site, "b", || {
        let majority = loss(&site, "a", || {
            waiters.push(wait());
            agents[0].poll("a waiter", |a| a.ask(&["locks"])["locks"][0]["waiting"].get(0).cloned());
            agents[1].signal(Signal::STOP);
            waiters.push(wait());
        });
        assert!(majority.contains("did not reach a majority"), "{majority}");
    });
    assert!(silent.contains("the local agent does not answer"), "{silent}");
    assert_eq!(waiters[1].next_before(Instant::now() + Duration::from_secs(8)), None);
    agents[1].signal(Signal::CONT);
    waiters.iter().for_each(|waiter| drop(waiter.next("its turn", |_| true)));
}

#[test]
#[ignore = "long: waits for a lease to end"]
fn a_holder_that_was_stopped_keeps_its_lock_unless_the_renewals_are_old() {
    let sites = [Site::new(), Site::new()];
    let agents = sites.each_ref().map(|site| committee(site, &["a"]).remove(0));
    let script = "trap 'echo 1; exit' TERM; echo 0; sleep 600 & wait";
    let hold = |agent: &Agent, name: &str| {
        let holder = agent.stream(&["lock", name, "--", "sh", "-c", script]);
        holder.next("the lock", |_| true);
        holder.signal(Signal::STOP);
        holder
    };
    let kept = ["k", "l", "m", "n", "o", "p"].map(|name| hold(&agents[0], name));
    let lost = hold(&agents[1], "l");
    assert_eq!(lost.next_before(Instant::now() + Duration::from_secs(4)), None);
    agents[1].signal(Signal::STOP);
    assert_eq!(lost.next_before(Instant::now() + Duration::from_secs(8)), None);
    kept.iter().chain([&lost]).for_each(|holder| holder.signal(Signal::CONT));
    let soon = Instant::now() + Duration::from_secs(4);
    assert_eq!(lost.next_before(soon), Some(json!(1)));
    kept.iter().for_each(|holder| assert_eq!(holder.next_before(soon), None));
}

#[test]
fn a_member_is_chosen_by_its_tag_zone_and_by_its_configured_zone() {
    for tag in ["zone=eu", "zone=eu-1a"] {
        let site = Site::new();
        site.file("gossip.toml", "preset = \"local\"\n[membership]\nzone = \"eu-1a\"\n");
        let agent = site.start("a", &["--tag", "zone=eu"]);
        agent.run(&["committee", "--tag", tag]).ok();
        let _worker = agent.stream_of_text(&["work", "--can", "echo", "--", "cat"]);
        agent.run(&["submit", "--can", "echo", "--tag", tag, "--text", "x", "--wait"]).ok();
    }
}

#[test]
fn a_committee_is_written_as_in_the_declaration() {
    let site = Site::new();
    let agents = committee(&site, &["a", "b", "1"]);
    assert!(agents[0].run(&["committee", "a,b"]).ok().stderr.contains("a committee of 2"));
    assert_eq!(agents[0].ask(&["committee", "3"])["members"].as_array().unwrap().len(), 3);
    assert_eq!(agents[0].ask(&["committee", "1"])["members"][0]["name"], "1");
}
