//! The help lists every command in a group, and fits every terminal.

use std::sync::LazyLock;

use gossip_conformance::child::child_command;

use crate::sized;

fn help(path: &str, width: usize) -> String {
    let mut command = child_command(env!("CARGO_BIN_EXE_gossip"));
    let output = command.args(path.split_whitespace()).arg("-h").env("COLUMNS", width.to_string()).output().unwrap();
    assert!(output.status.success(), "{path}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// The path of each command, such as `config check`, and its help at 120 columns. The first is the program itself.
pub(crate) static COMMANDS: LazyLock<Vec<(String, String)>> = LazyLock::new(|| with_subcommands(""));

fn with_subcommands(path: &str) -> Vec<(String, String)> {
    let text = help(path, 120);
    let inner = subcommands(&text).flat_map(|name| with_subcommands(format!("{path} {name}").trim_start()));
    [(path.to_owned(), text.clone())].into_iter().chain(inner).collect()
}

/// Returns the commands that a help lists.
fn subcommands(help: &str) -> impl Iterator<Item = &str> {
    let listed = help.lines().skip_while(|line| *line != "Commands:").take_while(|line| !line.is_empty());
    let names = listed.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    names.filter(|name| !["", "help"].contains(name))
}

#[test]
fn every_command_is_in_a_group_and_the_everyday_ones_come_first() {
    let help = help("", 100);
    assert!(help.contains("Commands:\n Everyday\n  agent "), "{help}");
    assert!(!help.contains("\n Other\n"), "name the new command in `GROUPS`:\n{help}");
}

/// Returns a line that is too long for no reason, or a line of prose that ends although the next word fits.
fn ragged(help: &str, width: usize) -> Option<&str> {
    let length = |text: &str| text.chars().count();
    // Words, quoted arguments and the synopsis cannot be broken.
    let whole = |line: &str| {
        let line = line.trim_end_matches(" \\").trim_start();
        let last = line.rsplit("  ").next().unwrap();
        !last.contains(' ') || line.starts_with("Usage:") || line.ends_with(['\'', '"'])
    };
    let lines: Vec<&str> = help.lines().collect();
    let prose = |line: &str| !line.is_empty() && !line.starts_with(' ');
    let early = lines.windows(2).find(|pair| {
        pair.iter().all(|line| prose(line)) && length(pair[0]) + length(pair[1].split(' ').next().unwrap()) < width
    });
    early.map(|pair| pair[0]).or_else(|| lines.iter().copied().find(|line| length(line) > width && !whole(line)))
}

#[test]
fn no_help_has_ragged_lines_at_any_width() {
    let long = std::env::var_os("GOSSIP_LONG").is_some();
    for (number, (path, widest)) in (1..).zip(COMMANDS.iter()) {
        assert_eq!(ragged(widest, 120), None, "`gossip {path} -h` at 120 columns:\n{widest}");
        if number % sized(4, 1) != 0 && !path.is_empty() {
            continue;
        }

        // The short form gives each command another width.
        let width = 40 + number * 17 % 81;
        for width in if long { 40..=120 } else { width..=width } {
            let text = help(path, width);
            assert_eq!(ragged(&text, width), None, "`gossip {path} -h` at {width} columns:\n{text}");
        }
    }
    assert!(COMMANDS.len() > 60, "{} commands", COMMANDS.len());
}

#[test]
fn examples_can_be_pasted_from_a_narrow_terminal() {
    let locks = help("locks", 40);
    let example = "  gossip locks --json | jq -r \\\n      '.locks[] | select(.name == \"backup\").holder'\n";
    assert!(locks.contains(example), "{locks}");
    assert!(help("members", 40).contains("  # why web-3 has its status\n  gossip members --why web-3\n"));
    assert!(help("maelstrom", 120).contains(r#"'{"src":"c1","dest":"n1","body":{"type":"init","#));
}

#[test]
fn the_simulator_has_its_commands_under_both_names() {
    assert_eq!(help("sim check", 80), help("sim floors", 80));
    assert_eq!(help("sim random", 80), help("sim weather", 80));
}
