//! Parses comma-separated lists. Spaces around items and empty items are ignored, as in `a, b` and `a,`.

use std::ffi::OsString;

use clap::{Arg, ArgMatches, Command};

/// Marks a word, to find it among the parsed values. No argument of a process contains it.
const MARK: &str = "\0";

/// Splits a list. A text without any item is returned whole, so that the caller refuses it as a wrong item.
pub(crate) fn items(text: &str) -> Vec<&str> {
    let items: Vec<&str> = text.split(',').map(str::trim).filter(|item| !item.is_empty()).collect();
    if items.is_empty() { vec![text] } else { items }
}

/// Tidies the lists of a command line, because clap cannot drop an empty item. Other words stay as they are.
pub(crate) fn tidy_arguments(program: impl Fn() -> Command, mut words: Vec<OsString>) -> Vec<OsString> {
    let candidates: Vec<(usize, String)> =
        words.iter().enumerate().filter_map(|(index, word)| Some((index, tidied(word.to_str()?)?))).collect();
    if candidates.is_empty() {
        return words;
    }

    let mut lenient = with_any_items(program());
    for (index, tidy) in candidates {
        // Only the parser knows which argument a word belongs to.
        let mut marked = words.clone();
        marked[index].push(MARK);
        let parsed = lenient.try_get_matches_from_mut(marked);
        if parsed.is_ok_and(|matches| has_marked_list(&lenient, &matches)) {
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

/// Lets each list accept any text as an item.
fn with_any_items(command: Command) -> Command {
    let relax = |arg: Arg| if is_list(&arg) { arg.value_parser(clap::value_parser!(String)) } else { arg };
    command.mut_args(relax).mut_subcommands(with_any_items)
}

fn has_marked_list(command: &Command, matches: &ArgMatches) -> bool {
    let lists = command.get_arguments().filter(|arg| is_list(arg));
    let mut values = lists.filter_map(|arg| matches.get_raw(arg.get_id().as_str())).flatten();
    if values.any(|value| value.to_string_lossy().ends_with(MARK)) {
        return true;
    }
    let Some((name, inner)) = matches.subcommand() else { return false };
    command.find_subcommand(name).is_some_and(|subcommand| has_marked_list(subcommand, inner))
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
}
