//! The recipes in docs/start.md work as they are printed. Scripts stand in for the programs that they call.

use std::fs;

use gossip_conformance::machine::{Need, lacks};

use crate::manual::{Shell, blocks, released_or, root};
use crate::sized;
use crate::support::{Agent, Site};

/// The number of `sh` blocks that the tests of this file run.
const TESTED_BLOCKS: usize = 6;

/// Logs its arguments. It fails for the frame that the file `broken` names.
const BLENDER: &str = r#"
for frame; do :; done
echo "$*" >> rendered
[ ! -e broken ] || [ "$frame" != "$(cat broken)" ]
"#;

/// Logs the URL, which is its last argument, and serves a small site. Like curl, it reads brackets as a range.
const CURL: &str = r#"
for url; do :; done
printf '%s\n' "$url" >> fetched
link() { printf '<a href="%s">more</a>\n' "$@"; }
case $* in *--globoff*) ;; *\[*) exit 3 ;; esac
case ${url#https://docs.example/} in
    '') link "${url}plain" "${url}it's" "${url}gone" https://elsewhere.example/ ;;
    plain) echo 'no link' ;;
    "it's") link https://docs.example/ 'https://docs.example/list[]' 'https://docs.example/$(true)\n' ;;
    'list[]' | '$(true)\n') ;;
    *) echo 'curl: (22) The requested URL returned error: 404' >&2; exit 22 ;;
esac
"#;

fn page() -> &'static str {
    released_or("docs/recipes.md", "docs/start.md")
}

/// Returns the text of the recipes, which are the last section of their page.
fn recipes() -> String {
    let page = fs::read_to_string(root().join(page())).unwrap();
    page.split_once("# Recipes\n").expect("the heading exists").1.into()
}

/// Returns the `sh` blocks under a heading.
fn recipe<const N: usize>(heading: &str) -> [String; N] {
    let recipes = recipes();
    let mut sections = recipes.split("\n##").map(|section| section.trim_start_matches(['#', ' ']));
    let section = sections.find(|section| section.starts_with(heading)).expect("the heading exists");
    let mut found = blocks(page(), "sh");
    found.retain(|block| section.contains(block));
    found.try_into().expect("the test runs each block")
}

/// Starts the reader's agent, which is called `web-1`, and a second one.
fn two_machines(shell: &Shell) -> [Agent; 2] {
    let own = shell.site.start("web-1", &[]);
    std::os::unix::fs::symlink(shell.site.path("web-1.sock"), shell.site.path("default.sock")).unwrap();
    let other = shell.site.start("other", &["--join", own.addr()]);
    own.wait_for_alive(&["other"]);
    [own, other]
}

/// Another process writes the program. A file that this one writes may stay open in a child of another test, and
/// cannot be run meanwhile.
fn stand_in(shell: &Shell, program: &str, script: &str) {
    shell.site.file("script", format!("#!/bin/sh\n{script}"));
    shell.run(&format!("mkdir -p bin && install -m 755 script bin/{program}"), "");
}

/// Fails if the worker is refused, because a submitter would wait for ever.
fn start_worker(shell: &mut Shell, agent: &Agent, command: &str) {
    shell.start(command);
    agent.poll("the worker", |agent| agent.get("/v1/tasks/workers")["workers"].get(0).cloned());
}

fn sorted_lines(site: &Site, file: &str) -> Vec<String> {
    let text = fs::read_to_string(site.path(file)).unwrap();
    let mut lines = Vec::from_iter(text.lines().map(String::from));
    lines.sort();
    lines
}

#[test]
fn every_block_has_a_test() {
    let recipes = recipes();
    assert_eq!(recipes.matches("```sh\n").count(), TESTED_BLOCKS);
    assert_eq!(recipes.matches("```").count(), 2 * TESTED_BLOCKS);
}

#[test]
fn render_farm_recipe_renders_each_frame_once_and_reports_failures() {
    let [worker, submitter] = recipe("A render farm");
    let mut shell = Shell::new(true);
    let [own, _other] = two_machines(&shell);
    stand_in(&shell, "blender", BLENDER);
    start_worker(&mut shell, &own, &worker);

    let frames = sized(20, 250);
    shell.run(&submitter.replace("seq 250", &format!("seq {frames}")), "");
    let call = |frame| format!("-b /srv/film/scene.blend -o /srv/film/frame-#### -f {frame}");
    let mut calls = Vec::from_iter((1..=frames).map(call));
    calls.sort();
    assert_eq!(sorted_lines(&shell.site, "rendered"), calls);

    shell.site.file("broken", "2");
    stand_in(&shell, "seq", "printf '1\\n2\\n3\\n'");
    shell.run(&format!("{submitter}echo $?"), "1");
}

#[test]
fn crawler_recipe_fetches_each_page_once_and_retries_only_failures() {
    let [worker, list] = recipe("A crawler");
    let mut shell = Shell::new(true);
    let [own, _other] = two_machines(&shell);
    stand_in(&shell, "curl", CURL);
    start_worker(&mut shell, &own, &worker);

    shell.run(&list, "");
    let mut urls = ["", r"$(true)\n", "gone", "gone", "gone", "it's", "list[]", "plain"]
        .map(|page| format!("https://docs.example/{page}"))
        .to_vec();
    assert_eq!(sorted_lines(&shell.site, "fetched"), urls);
    urls.dedup();
    assert_eq!(sorted_lines(&shell.site, "seen"), urls);
}

#[test]
fn state_sharing_recipe_works_with_messages_and_keys() {
    if lacks(Need::Proc) || lacks(Need::Program("shuf")) {
        return;
    }
    let [by_messages, by_key] = recipe("Sharing state");
    let shell = Shell::new(true);
    let [_own, other] = two_machines(&shell);
    stand_in(&shell, "uptime", "echo up 3 days");

    shell.run(&by_messages, "");
    assert_eq!(other.stream_of_text(&["inbox", "--count", "1"]).next_line(), "web-1: up 3 days");

    shell.run(&by_key, "");
    let (_, reader) = by_key.trim().split_once("# anywhere: gossip ").unwrap();
    let reader = Vec::from_iter(reader.split(' '));
    let load = other.poll("the key", |agent| Some(agent.run(&reader)).filter(|it| it.code == 0));
    assert!(load.stdout.trim().parse::<f64>().is_ok(), "{load:?}");
}
