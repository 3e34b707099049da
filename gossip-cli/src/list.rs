//! Parses comma-separated lists. Spaces around items and empty items are ignored, as in `a, b` and `a,`.

use std::collections::BTreeMap;
use std::ffi::OsString;

use clap::builder::ValueParser;
use clap::{Arg, ArgMatches, Command};

/// Separates a word from its index, by which it is found among the parsed values. No argument of a process contains it.
const MARK: char = '\0';

/// Splits a list. A text without any item is returned whole, so that the caller refuses it as a wrong item.
pub(crate) fn items(text: &str) -> Vec<&str> {
    let items: Vec<&str> = text.split(',').map(str::trim).filter(|item| !item.is_empty()).collect();
    if items.is_empty() { vec![text] } else { items }
}

/// Tidies the lists of a command line, because clap cannot drop an empty item. Other words stay as they are.
pub(crate) fn tidy_arguments(program: impl Fn() -> Command, mut words: Vec<OsString>) -> Vec<OsString> {
    let mut candidates: BTreeMap<usize, String> =
        words.iter().enumerate().filter_map(|(index, word)| Some((index, tidied(word.to_str()?)?))).collect();
    if candidates.is_empty() {
        return words;
    }

    // Only the parser knows which argument a word belongs to.
    let mut marked = words.clone();
    for index in candidates.keys() {
        marked[*index].push(format!("{MARK}{index}"));
    }
    let mut lenient = with_any_values(program());
    let Ok(matches) = lenient.try_get_matches_from_mut(marked) else { return words };

    for index in marks_in_lists(&lenient, &matches) {
        if let Some(tidy) = candidates.remove(&index) {
            words[index] = tidy.into();
        }
    }
    words
}

/// Returns the tidy form of `LIST` or `--option=LIST`, if that differs.
fn tidied(word: &str) -> Option<String> {
    let start = if word.starts_with("--") { word.find('=')? + 1 } else { 0 };
    let (option, list) = word.split_at(start);
    let tidy = items(list).join(",");
    (list.contains(',') && tidy != list).then(|| format!("{option}{tidy}"))
}

fn is_list(arg: &Arg) -> bool {
    arg.get_value_delimiter().is_some()
}

/// Lets each argument accept any value, so that no mark makes the command line invalid.
fn with_any_values(command: Command) -> Command {
    let relax =
        |arg: Arg| if arg.get_action().takes_values() { arg.value_parser(ValueParser::os_string()) } else { arg };
    command.mut_args(relax).mut_subcommands(with_any_values)
}

/// Returns the indices of the marked words that were parsed as lists.
fn marks_in_lists(command: &Command, matches: &ArgMatches) -> Vec<usize> {
    let lists = command.get_arguments().filter(|arg| is_list(arg));
    let items = lists.filter_map(|arg| matches.get_raw(arg.get_id().as_str())).flatten();
    let mut indices: Vec<usize> = items.filter_map(|item| item.to_str()?.split_once(MARK)?.1.parse().ok()).collect();
    if let Some((name, inner)) = matches.subcommand()
        && let Some(subcommand) = command.find_subcommand(name)
    {
        indices.extend(marks_in_lists(subcommand, inner));
    }
    indices
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::args::Cli;

    fn words(line: &str) -> Vec<OsString> {
        line.split('|').map(OsString::from).collect()
    }

    #[test]
    fn only_lists_lose_their_spaces_and_empty_items() {
        for (typed, tidy) in [
            ("gossip|submit|--can|a, b|--text|a, b", "gossip|submit|--can|a,b|--text|a, b"),
            ("gossip|members|--status=alive, down,", "gossip|members|--status=alive,down"),
            ("gossip|force-leave|a,|b", "gossip|force-leave|a|b"),
            ("gossip|work|--can=a,|--|echo|--can=a,", "gossip|work|--can=a|--|echo|--can=a,"),
            ("gossip|force-leave|,", "gossip|force-leave|,"),
        ] {
            assert_eq!(tidy_arguments(Cli::command, words(typed)), words(tidy));
        }
    }

    #[test]
    fn a_value_that_is_invalid_with_a_mark_does_not_prevent_tidying() {
        let program = || {
            let list = Arg::new("list").long("list").value_delimiter(',');
            Command::new("x").arg(list).arg(Arg::new("choice").value_parser(["c, d"]))
        };
        assert_eq!(tidy_arguments(program, words("x|c, d|--list|a, b")), words("x|c, d|--list|a,b"));
    }
}
