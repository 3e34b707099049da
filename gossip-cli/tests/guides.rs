//! Each block of commands in the manual is run by a test, or says why it cannot be. Its links and the tests that it
//! names exist.
//!
//! This file runs the `console` blocks of a page in their order, beside two agents. A comment on the line above a block
//! exempts it: `<!-- not run: REASON -->`, or `<!-- run by: TEST -->` if another test or a script of `.ci` runs it.

use std::collections::HashSet;
use std::fs;
use std::sync::LazyLock;

use gossip_conformance::child::child_command;

use crate::manual::{Shell, manual_pages, root, steps};

/// These pages start their own agents, so `manual.rs` runs their `console` blocks.
const PAGES_WITH_OWN_AGENTS: [&str; 2] = ["README.md", "docs/start.md"];

struct CommandBlock {
    line_number: usize,
    line_above: String,
    is_console: bool,
    text: String,
}

impl CommandBlock {
    /// Returns the text of the comment above the block, if the comment has this label.
    fn comment(&self, label: &str) -> Option<&str> {
        let text = self.line_above.strip_prefix(&format!("<!-- {label}: "))?;
        text.strip_suffix(" -->").filter(|text| !text.is_empty())
    }

    fn is_exempt(&self) -> bool {
        self.comment("not run").is_some() || self.comment("run by").is_some()
    }
}

fn pages() -> Vec<String> {
    let manual = manual_pages().into_iter().map(|page| format!("docs/{page}"));
    std::iter::once("README.md".into()).chain(manual).collect()
}

fn command_blocks(page: &str) -> Vec<CommandBlock> {
    let page = fs::read_to_string(root().join(page)).unwrap();
    let lines: Vec<&str> = page.lines().map(str::trim_start).collect();

    let mut blocks = Vec::new();
    for (index, line) in lines.iter().enumerate() {
        let Some(language @ ("console" | "sh" | "bash" | "shell")) = line.strip_prefix("```") else { continue };
        let body = lines[index + 1..].iter().take_while(|line| **line != "```");
        blocks.push(CommandBlock {
            line_number: index + 1,
            line_above: lines[index - 1].into(),
            is_console: language == "console",
            text: body.flat_map(|line| [*line, "\n"]).collect(),
        });
    }
    blocks
}

/// Whether the repository has a Rust or Python function of this name. The name may follow a path of modules.
fn function_exists(path: &str) -> bool {
    static FUNCTIONS: LazyLock<HashSet<String>> = LazyLock::new(|| {
        let mut search = child_command("git");
        search.args(["grep", "--no-index", "--exclude-standard", "-ohE", "(fn|def) [A-Za-z0-9_]+[(]", "*.rs", "*.py"]);
        let found = String::from_utf8(search.env("LC_ALL", "C").current_dir(root()).output().unwrap().stdout).unwrap();
        found.lines().filter_map(|line| line.split([' ', '(']).nth(1)).map(String::from).collect()
    });
    FUNCTIONS.contains(path.rsplit("::").next().unwrap())
}

#[test]
fn each_block_of_commands_is_run_or_says_why_not() {
    for page in pages() {
        for block in command_blocks(&page) {
            let place = format!("{page}:{}", block.line_number);
            assert!(
                block.is_console || block.is_exempt(),
                "{place}: make it a `console` block, or say why no test runs it"
            );
            if let Some(runner) = block.comment("run by") {
                let program = runner.split(' ').next().unwrap();
                assert!(root().join(program).is_file() || function_exists(program), "{place}: there is no {runner}");
            }
        }
    }
}

#[test]
fn the_commands_of_the_guides_work() {
    let mut pages_run = 0;
    for page in pages().iter().filter(|page| !PAGES_WITH_OWN_AGENTS.contains(&page.as_str())) {
        let blocks = command_blocks(page).into_iter().filter(|block| block.is_console && !block.is_exempt());
        let session: String = blocks.map(|block| block.text).collect();
        if session.is_empty() {
            continue;
        }
        println!("{page}");

        let mut shell = Shell::new(false);
        shell.start("exec gossip agent --name a --bind 127.0.0.1:7001");
        shell.start("exec gossip agent --name b --bind 127.0.0.1:7002 --join 127.0.0.1:7001 --socket b.sock");
        shell.run("gossip --socket b.sock status --ready", "");

        for (line, printed) in &steps(&session) {
            match line.strip_suffix(" &") {
                Some(job) => shell.start(&format!("exec {job}")),
                None => shell.run(line, printed),
            }
        }
        pages_run += 1;
    }
    assert!(pages_run >= 8, "only {pages_run} pages have commands that are run");
}

#[test]
fn each_guarantee_names_tests_that_exist() {
    let pages = ["docs/guarantees.md", "docs/internals/edge-cases.md"];
    let text = pages.map(|page| fs::read_to_string(root().join(page)).unwrap()).concat();
    let tables = text.split("| guarantee | test |\n").skip(1);
    let rows = tables.flat_map(|table| table.lines().skip(1).take_while(|line| line.starts_with('|')));

    let mut tests_named = 0;
    for row in rows {
        let last_cell = row.trim_end_matches(" |").rsplit(" | ").next().unwrap();
        let tests: Vec<&str> = last_cell.split('`').skip(1).step_by(2).collect();
        assert!(!tests.is_empty(), "this guarantee names no test: {row}");
        for test in tests {
            assert!(function_exists(test), "a guarantee names the test {test}, which does not exist");
            tests_named += 1;
        }
    }
    assert!(tests_named > 0, "the pages name no tests");
}

/// Returns the anchors that GitHub makes for the headings of a page.
fn anchors(page: &str) -> Vec<String> {
    let headings = page.lines().filter(|line| line.starts_with('#')).map(|line| line.trim_start_matches('#').trim());
    let is_kept = |letter: &char| letter.is_alphanumeric() || " -_".contains(*letter);
    headings
        .map(|heading| heading.to_lowercase().chars().filter(is_kept).collect::<String>().replace(' ', "-"))
        .collect()
}

#[test]
fn only_headings_are_link_targets() {
    assert_eq!(anchors("<a id=\"old-name\"></a>\n## New `name`\n"), ["new-name"]);
}

#[test]
fn no_page_has_an_html_anchor() {
    for page in pages() {
        let text = fs::read_to_string(root().join(&page)).unwrap();
        assert!(!text.contains("<a id="), "{page}: link to a heading instead of an `<a id>` anchor");
    }
}

#[test]
fn each_link_leads_to_a_file_and_a_heading() {
    let other_pages = [
        "ARCHITECTURE.md",
        "CHANGELOG.md",
        "CONTRIBUTING.md",
        "benches/README.md",
        "sim/tests/counts.md",
        "examples/README.md",
        "fuzz/README.md",
        "system-tests/README.md",
    ];

    let mut broken = Vec::new();
    for page in pages().into_iter().chain(other_pages.map(String::from)) {
        let path = root().join(&page);
        let text = fs::read_to_string(&path).unwrap();
        let links = text.split("](").skip(1).filter_map(|rest| rest.split(')').next());

        for link in links.filter(|link| !link.contains("://")) {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() { path.clone() } else { path.with_file_name(file) };
            let has_anchor = || fs::read_to_string(&target).is_ok_and(|text| anchors(&text).contains(&anchor.into()));
            if !(target.exists() && (anchor.is_empty() || has_anchor())) {
                broken.push(format!("{page}: {link}"));
            }
        }
    }
    assert!(broken.is_empty(), "these links lead nowhere: {broken:#?}");
}
