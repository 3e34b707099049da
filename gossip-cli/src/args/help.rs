//! Layout of the help: commands in groups, and the text below the options wrapped to the terminal's width.
//!
//! In that text, lines that are not indented form paragraphs. An indented line is a list item if it begins with `- ` or
//! with an exit code. Otherwise it is a shell command, which a comment may follow after three spaces.

use std::fmt::Write as _;

use clap::Command;

/// The commands of `gossip --help`, in their order.
const GROUPS: [(&str, &str); 9] = [
    ("Everyday", "agent status members top set get delete list watch"),
    ("Key-value store", "incr add remove siblings resolve import export diff aggregate contribute"),
    ("Messages", "publish subscribe cancel send inbox query events"),
    ("Tasks", "submit work tasks task workers trust owners card"),
    ("Locks and consensus", "committee lock locks elect propose vote decisions"),
    ("Operating", "join leave force-leave config reload snapshot info report rtt reachability"),
    ("Security", "invite invites expel revoke rotate keygen keyring admit"),
    ("Simulation", "demo sim tune maelstrom"),
    ("Tools", "mcp completions man help"),
];

/// Returns the command line with its help laid out for the terminal, or else for `COLUMNS`.
pub(crate) fn laid_out(program: Command) -> Command {
    let terminal = terminal_size::terminal_size().map(|(width, _)| usize::from(width.0));
    let width = terminal.or_else(|| std::env::var("COLUMNS").ok()?.parse().ok()).filter(|width| *width > 0);
    let width = width.unwrap_or(100).min(120);
    let heading = *program.get_styles().get_header();
    let body = format!("{}\n{heading}Options:{heading:#}\n{{options}}", groups(&program, width));
    with_template(program, &body, width).term_width(width)
}

/// Puts the text below the options into the template, because clap would wrap it again anywhere else.
fn with_template(command: Command, body: &str, width: usize) -> Command {
    let after = reflow(&command.get_after_help().map(ToString::to_string).unwrap_or_default(), width);
    // A template has no escape for an opening brace, so the unused author stands for one.
    let after = after.replace('{', "{author}");
    command
        .author("{")
        .help_template(format!("{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{body}\n\n{after}"))
        .mut_subcommands(|inner| if is_named(&inner) { with_template(inner, "{all-args}", width) } else { inner })
}

/// Whether the process's arguments name a command. Only then can its help be shown.
fn is_named(command: &Command) -> bool {
    let is_given = |name: &str| std::env::args_os().any(|argument| argument == name);
    is_given(command.get_name()) || command.get_all_aliases().any(is_given)
}

/// Lists the commands by group. Scripts read this list up to the first empty line, so it has none.
fn groups(program: &Command, width: usize) -> String {
    let (heading, literal) = (program.get_styles().get_header(), program.get_styles().get_literal());
    let help = Command::new("help").about("Print the help of a command");
    let mut commands: Vec<&Command> = program.get_subcommands().filter(|it| !it.is_hide_set()).chain([&help]).collect();
    let place = |command: &Command| {
        let index = |names: &str| names.split(' ').position(|name| name == command.get_name());
        let found = GROUPS.iter().enumerate().find_map(|(group, (_, names))| Some((group, index(names)?)));
        found.unwrap_or((GROUPS.len(), 0))
    };
    commands.sort_by_cached_key(|command| place(command));
    let column = commands.iter().map(|command| command.get_name().len()).max().unwrap_or(0) + 4;
    let mut text = format!("{heading}Commands:{heading:#}\n");
    for group in commands.chunk_by(|a, b| place(a).0 == place(b).0) {
        let title = GROUPS.get(place(group[0]).0).map_or("Other", |(title, _)| title);
        _ = writeln!(text, " {heading}{title}{heading:#}");
        for command in group {
            let (name, indent) = (command.get_name(), " ".repeat(column));
            let about =
                wrap(&command.get_about().map(ToString::to_string).unwrap_or_default(), &indent, &indent, width);
            _ = write!(text, "  {literal}{name}{literal:#}{}", &about[name.len() + 2..]);
        }
    }
    text
}

/// Wraps the text below the options to `width`.
pub(crate) fn reflow(text: &str, width: usize) -> String {
    let lines: Vec<&str> = text.lines().collect();
    let kind = |line: &str| (line.is_empty(), line.starts_with(' '));
    let block = |lines: &[&str]| match kind(lines[0]) {
        (true, _) => "\n".into(),
        (_, true) => items(lines, width),
        _ => wrap(&lines.join(" "), "", "", width),
    };
    lines.chunk_by(|a, b| kind(a) == kind(b)).map(block).collect()
}

/// Lays out indented lines. Comments stand in one column if all fit there. One that is too long goes above its command.
fn items(lines: &[&str], width: usize) -> String {
    let length = |text: &str| text.chars().count();
    let lines = lines.iter().map(|line| line.trim_start());
    let commented = || lines.clone().filter_map(|line| line.split_once("   "));
    let column = commented().map(|(command, _)| length(command)).max().unwrap_or(0);
    let fits = |column: usize, comment: &str| column + length(comment.trim_start()) + 6 <= width;
    let column = if commented().all(|(_, comment)| fits(column, comment)) { column } else { 0 };
    let item = |line: &str| match line.split_once("   ") {
        _ if line.starts_with(|first: char| first == '-' || first.is_ascii_digit()) => {
            wrap(line, "  ", &" ".repeat(line.find(' ').unwrap_or(0) + 3), width)
        }
        Some((command, comment)) if fits(column.max(length(command)), comment) => {
            format!("  {command:column$}  # {}\n", comment.trim_start())
        }
        Some((command, comment)) => wrap(comment, "  # ", "  # ", width) + &continued(command, width),
        None => continued(line, width),
    };
    lines.clone().map(item).collect()
}

/// Breaks a shell command with backslashes, outside of quotes, so that it can still be pasted.
fn continued(command: &str, width: usize) -> String {
    if command.chars().count() + 2 <= width {
        return format!("  {command}\n");
    }
    let mut quote = None;
    let words = command.split(|letter| {
        match quote {
            None if matches!(letter, '\'' | '"') => quote = Some(letter),
            Some(open) if open == letter => quote = None,
            _ => {}
        }
        letter == ' ' && quote.is_none()
    });
    fill(words, "  ", "      ", width.saturating_sub(2)).join(" \\\n") + "\n"
}

fn wrap(text: &str, first: &str, rest: &str, width: usize) -> String {
    fill(text.split_whitespace(), first, rest, width).join("\n") + "\n"
}

/// Fills lines with words. The first line begins with `first`, the others with `rest`.
fn fill<'a>(mut words: impl Iterator<Item = &'a str>, first: &str, rest: &str, width: usize) -> Vec<String> {
    let mut lines = vec![format!("{first}{}", words.next().unwrap_or_default())];
    for word in words {
        match lines.last_mut().filter(|line| line.chars().count() + word.chars().count() < width) {
            Some(line) => line.extend([" ", word]),
            None => lines.push(format!("{rest}{word}")),
        }
    }
    lines
}
