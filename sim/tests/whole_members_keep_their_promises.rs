//! Random runs of full members violate no guarantee, and each can be replayed from a scenario file.

use std::ops::RangeInclusive;

use gossip_sim::weather::{Conditions, draw_lasting_members, draw_members, examine};
use gossip_sim::{Scenario, run};

/// Returns `small` by default, or six seeds at the full size. `GOSSIP_SEEDS` overrides both.
fn seeds(small: RangeInclusive<u64>) -> RangeInclusive<u64> {
    crate::seeds::seeds(crate::sized(small, 1..=6))
}

#[test]
fn random_runs_break_no_promise() {
    let outcomes = seeds(4..=6).map(|seed| examine(draw_members(seed), &mut |_| ()).outcome);
    let broken = outcomes.filter_map(Result::err).map(|error| error.to_string()).collect::<Vec<_>>();
    assert!(broken.is_empty(), "{}", broken.join("\n"));
}

#[test]
fn tasks_keep_their_promises_under_faults_that_stay() {
    // In the further seeds, a member lags, or meets its cluster one member at a time.
    let outcomes =
        seeds(1..=1).chain([72, 155, 414, 1640]).map(|seed| examine(draw_lasting_members(seed), &mut |_| ()).outcome);
    let broken = outcomes.filter_map(Result::err).map(|error| error.to_string()).collect::<Vec<_>>();
    assert!(broken.is_empty(), "{}", broken.join("\n"));
}

/// Runs a drawn scenario, which has to keep all promises.
#[track_caller]
fn assert_keeps_promises(drawn: Conditions) {
    if let Err(error) = examine(drawn, &mut |_| ()).outcome {
        panic!("{error}");
    }
}

#[test]
fn a_former_replica_that_was_away_gets_the_result_that_all_others_keep() {
    for seed in crate::sized(vec![202_461], vec![200_961, 202_461]) {
        assert_keeps_promises(draw_members(seed));
    }
}

#[test]
fn a_former_replica_that_took_a_task_for_lost_gets_its_later_result() {
    assert_keeps_promises(draw_lasting_members(201_839));
}

#[test]
fn a_draining_replica_gets_the_result_for_its_disk() {
    assert_keeps_promises(draw_lasting_members(204_737));
}

#[test]
fn a_worker_declines_a_task_that_it_knows_as_cancelled() {
    assert_keeps_promises(draw_lasting_members(201_440));
}

#[test]
fn a_returning_member_drops_a_deleted_value_before_it_is_ready_although_a_packet_is_lost() {
    assert_keeps_promises(draw_members(200_367));
}

#[test]
fn a_value_may_return_if_the_write_that_replaced_it_was_lost_with_a_disk() {
    assert_keeps_promises(draw_members(927));
}

#[test]
fn a_run_may_end_in_the_middle_of_a_key_rotation() {
    assert_keeps_promises(draw_members(5006));
}

#[test]
fn a_stand_in_without_a_majority_may_hold_a_task_from_its_disk() {
    assert_keeps_promises(draw_members(5280));
}

#[test]
fn a_snapshot_that_a_full_disk_refuses_after_a_start_is_repeated() {
    assert_keeps_promises(draw_members(301_391));
}

#[test]
fn a_holder_keeps_its_lock_while_it_writes_more_than_a_lossy_link_carries() {
    assert_keeps_promises(draw_members(201_609));
}

#[test]
fn every_seed_draws_a_lasting_scenario_and_each_kind_of_task_is_drawn() {
    let all = (0..200).map(draw_lasting_members).inspect(|drawn| _ = drawn.scenario().unwrap());
    let text = all.map(|drawn| drawn.to_string()).collect::<String>();
    for key in "crash partition link lag pause up clock rollout stop delay retries cancels once horizons".split(' ') {
        assert!(text.contains(&format!("{key} = ")), "{key}");
    }
}

#[test]
fn every_seed_draws_a_scenario_and_each_event_is_drawn() {
    let all = (0..500).map(draw_members).inspect(|drawn| _ = drawn.scenario().unwrap());
    let text = all.map(|drawn| drawn.to_string()).collect::<String>();
    let words = "committee lock agreed proposal task write message restart partition pause link full clock lines once";
    for word in words.split(' ').map(|key| format!("{key} = ")) {
        assert!(text.contains(&word), "{word}");
    }
    assert!(["\"damaged\"", "\"lost\"", "byzantine = true"].iter().all(|word| text.contains(word)));
}

#[test]
fn a_printed_scenario_replays_its_run() {
    let seed = crate::sized(3, 2);
    let drawn = draw_members(seed);
    let replay = || run(&Scenario::parse(&drawn.to_string(), "t").unwrap(), seed, &mut |_| ()).unwrap();
    let report = replay();
    assert!(report.metrics["member.probe_s"].is_some(), "{report:?}");
    assert_eq!(report, replay());
}

const THREE: &str = r#"
    name = "t"
    nodes = 3
    duration = "300s"
    network = { latency = { fixed = "5ms" } }
"#;

#[test]
fn a_cluster_that_stays_split_breaks_a_promise() {
    let text = format!("{THREE}member = {{}}\nevent = [{{ at = \"5s\", loss = 1.0 }}]");
    let error = run(&Scenario::parse(&text, "t").unwrap(), 1, &mut |_| ()).unwrap_err();
    assert!(error.what.starts_with("member.cluster_s: n0 holds n1 for"), "{error}");
}

#[test]
fn events_need_their_kind_of_nodes() {
    for (member, event, hint) in [
        ("", "lock = {}", "add the section [member]"),
        ("", "restart = { count = 1, down = \"1s\", state = \"damaged\" }", "add the section [member]"),
        ("member = {}", "broadcast = {}", "`message`"),
        ("member = {}", "lock = { once = true }", "unknown key"),
        ("member = {}", "committee = { seats = [\"n0\"], byzantine = true }", "key_pairs"),
    ] {
        let error =
            Scenario::parse(&format!("{THREE}{member}\nevent = [{{ at = \"1s\", {event} }}]"), "t").unwrap_err();
        assert!(error.to_string().contains(hint), "{error}");
    }
}

#[test]
fn restored_tasks_get_their_copies_although_a_question_overtakes_them() {
    let text = r#"
        name = "t"
        nodes = 4
        duration = "200s"
        network = { latency = { uniform = ["170us", "1357us"] } }
        member = { disk = "23233us", drift = 0.009 }
        event = [
            { at = "3s", restart = { count = 3, down = "19490742us", spread = "1248131us", state = "kept" } },
            { at = "4s", task = { times = 13, every = "1445441us", once = true } },
            { at = "15s", restart = { count = 1, down = "212548us", spread = "1870414us", state = "kept" } },
        ]
    "#;
    let report = run(&Scenario::parse(text, "t").unwrap(), 161, &mut |_| ()).unwrap();
    assert!(report.metrics["member.health_s"].unwrap().as_f64() < 5.0, "{report:?}");
}

#[test]
fn an_old_copy_does_not_make_an_owner_wait_for_its_own_ended_run() {
    let text = r#"
        name = "t"
        nodes = 3
        duration = "200s"
        network = { latency = { uniform = ["4469us", "35756us"] } }
        member = { disk = "833us", drift = 0.009 }
        event = [
            { at = "3s", committee = { seats = ["n1", "n2", "n0"] } },
            { at = "4s", agreed = { times = 10, every = "586241us", bytes = 3000 } },
            { at = "4s", proposal = { times = 2, every = "4372941us", lasts = "15s" } },
            { at = "4s", task = { times = 30, every = "281064us", bytes = 3000, lasts = "4s" } },
            { at = "4s", message = { times = 14, every = "392715us", bytes = 200 } },
            { at = "8s", restart = { count = 2, down = "51360us", spread = "161373us", state = "kept" } },
        ]
    "#;
    let report = run(&Scenario::parse(text, "t").unwrap(), 73, &mut |_| ()).unwrap();
    assert!(report.metrics["member.probe_s"].is_some(), "{report:?}");
}

#[test]
fn members_with_a_keyring_and_key_pairs_are_one_cluster_again_after_a_split() {
    for (nodes, seed) in [(2, 1), (3, 2)] {
        let text = format!(
            r#"
            name = "t"
            nodes = {nodes}
            duration = "284s"
            keyring = [1]
            network = {{ latency = {{ uniform = ["863us", "6903us"] }} }}
            member = {{ key_pairs = true }}
            event = [{{ at = "8s", partition = {{ groups = [["n0"]], lasts = "11s" }} }}]
            "#
        );
        let report = run(&Scenario::parse(&text, "t").unwrap(), seed, &mut |_| ()).unwrap();
        assert!(report.metrics["member.cluster_s"].unwrap().as_f64() < 30.0, "{report:?}");
    }
}

#[test]
fn a_member_that_followed_the_committee_once_takes_a_seat_later() {
    let text = r#"
        name = "t"
        nodes = 6
        duration = "281s"
        network = { latency = { per_pair = ["2204us", "17635us"] } }
        member = { disk = "4329us", drift = 0.009 }
        event = [
            { at = "3s", committee = { on = "all", seats = ["n1"] } },
            { at = "4s", task = { times = 17, every = "964953us", bytes = 3000, lasts = "4s" } },
            { at = "4s", write = { times = 25, every = "675191us", on = "random", names = 1, bytes = 32 } },
            { at = "8s", partition = { groups = [["n3", "n5", "n1"]], lasts = "8s" } },
            { at = "11s", committee = { seats = ["n4", "n2"] } },
        ]
    "#;
    let report = run(&Scenario::parse(text, "t").unwrap(), 1334, &mut |_| ()).unwrap();
    assert!(report.metrics["member.committee_s"].unwrap().as_f64() < 30.0, "{report:?}");
}

#[test]
fn two_members_with_key_pairs_that_have_declared_each_other_down_meet_again() {
    let text = r#"
        name = "t"
        nodes = 5
        duration = "282s"
        keyring = [1]
        network = { latency = { per_pair = ["111us", "886us"] }, loss = 0.030 }
        join = { via = ["n2"] }
        member = { key_pairs = true }
        event = [
            { at = "6s", partition = { groups = [["n0"]], lasts = "4s" } },
            { at = "8s", partition = { groups = [["n0", "n1"]], lasts = "9s" } },
        ]
    "#;
    for seed in seeds(1..=6) {
        let report = run(&Scenario::parse(text, "t").unwrap(), seed, &mut |_| ()).unwrap();
        assert!(report.metrics["member.cluster_s"].unwrap().as_f64() < 30.0, "{report:?}");
    }
}

#[test]
fn former_keepers_learn_how_their_tasks_have_ended() {
    let text = r#"
        name = "t"
        nodes = 5
        duration = "295s"
        network = { latency = { uniform = ["3878us", "31022us"] } }
        member = { disk = "2593us", drift = 0.0001 }
        event = [
            { at = "4s", task = { times = 56, every = "548570us", once = true } },
            { at = "6s", committee = { seats = ["n4", "n3", "n0"] } },
            { at = "10s", partition = { groups = [["n0", "n2"]], lasts = "20s" } },
        ]
    "#;
    let report = run(&Scenario::parse(text, "t").unwrap(), 10, &mut |_| ()).unwrap();
    assert!(report.metrics["member.tasks_s"].unwrap().as_f64() < 30.0, "{report:?}");
}

/// Each seed is the first one that reaches its situation.
#[test]
fn the_rare_situations_of_a_long_service_break_no_promise() {
    for (seed, situation) in [
        (3, "snapshot_restored"),
        (9, "result_pushed_out"),
        (13, "old_copy_of_disk"),
        (14, "hung_disk"),
        (18, "copy_of_forgotten_task"),
        (29, "state_in_many_pieces"),
        (34, "slow_sync"),
        (43, "key_expired_in_absence"),
        (49, "history_reported"),
        (64, "date_wrong_by_days"),
        (69, "permit_deleted"),
        (78, "snapshot_restored_without_majority"),
        (99, "sleep"),
    ] {
        let report = run(&draw_members(seed).scenario().unwrap(), seed, &mut |_| ()).unwrap();
        let count = report.metrics[format!("reached.{situation}").as_str()].unwrap();
        assert!(count.as_f64() > 0.0, "seed {seed} does not reach {situation}");
    }
}

#[test]
fn locks_are_kept_while_all_members_fill_narrow_links_with_writes() {
    let text = r#"
        name = "t"
        nodes = 5
        duration = "425s"
        network = { latency = { per_pair = ["3ms", "22ms"] }, rate = "3Mbit/s" }
        member = { key_pairs = true, disk = "47ms" }
        event = [
            { at = "3s", committee = { on = "n0", seats = ["n0", "n1", "n2"] } },
            { at = "5s", lock = { times = 10, every = "1900ms", on = "all", names = 6, lasts = "40s" } },
            { at = "10s", agreed = { times = 250, every = "3ms", names = 20, bytes = 8000 } },
        ]
    "#;
    for seed in seeds(1..=1) {
        run(&Scenario::parse(text, "t").unwrap(), seed, &mut |_| ()).unwrap();
    }
}

#[test]
fn locks_are_kept_while_some_or_all_seats_of_a_busy_committee_sync_slowly() {
    for slow_disks in [3, 4, 6] {
        let text = format!(
            r#"
            name = "t"
            nodes = 6
            duration = "60s"
            network = {{ latency = {{ uniform = ["64us", "516us"] }}, loss = 0.003 }}
            member = {{ disk = "20ms" }}
            event = [
                {{ at = "3s", committee = {{ on = "n0", seats = ["n0", "n1", "n2", "n3", "n4"] }} }},
                {{ at = "5s", agreed = {{ times = 100, every = "420ms", names = 2 }} }},
                {{ at = "5s", lock = {{ times = 40, every = "1034ms", names = 4, lasts = "20s" }} }},
                {{ at = "9s", slow_disk = {{ count = {slow_disks}, takes = "500ms", lasts = "45s" }} }},
            ]
            "#
        );
        for seed in seeds(1..=1).take(crate::size(2, usize::MAX)) {
            run(&Scenario::parse(&text, "t").unwrap(), seed, &mut |_| ()).unwrap();
        }
    }
}

#[test]
fn a_committee_does_not_wait_for_its_only_disk_when_most_other_seats_stop() {
    assert_keeps_promises(draw_members(841_122));
}

#[test]
fn the_tasks_of_a_cluster_of_one_may_vanish_with_its_disk() {
    assert_keeps_promises(draw_members(850_930));
}

#[test]
fn members_that_restart_together_behind_a_partition_may_be_ready_without_the_keys() {
    assert_keeps_promises(draw_members(831_126));
}

#[test]
fn a_goodbye_just_before_a_partition_may_leave_an_even_split() {
    assert_keeps_promises(draw_members(861_602));
}

#[test]
fn contacts_that_crash_together_without_disks_may_be_ready_without_the_keys() {
    assert_keeps_promises(draw_members(871_566));
}

#[test]
fn a_member_that_starts_after_a_goodbye_may_hold_its_sender_down() {
    assert_keeps_promises(draw_members(871_436));
}

#[test]
fn locks_are_kept_while_all_members_write_more_than_a_narrow_link_carries() {
    let text = r#"
        name = "t"
        nodes = 5
        duration = "425s"
        network = { latency = { per_pair = ["365us", "2921us"] }, rate = "3Mbit/s" }
        member = { key_pairs = false, disk = "507us", drift = 0.009, contacts = "service" }
        event = [
            { at = "3s", committee = { on = "n0", seats = ["n0", "n1", "n2"] } },
            { at = "5s", lock = { times = 23, every = "1759011us", on = "all", names = 6, lasts = "40s" } },
            { at = "10s", agreed = { on = "random", times = 250, every = "3ms", names = 20, bytes = 8000 } },
        ]
    "#;
    for seed in crate::sized(vec![873_598], vec![81, 109, 197, 873_598]) {
        run(&Scenario::parse(text, "t").unwrap(), seed, &mut |_| ()).unwrap();
    }
}
