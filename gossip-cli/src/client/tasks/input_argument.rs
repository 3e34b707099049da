//! `gossip work --arg`: puts a task's input among the arguments, and finds the places where a shell would run it.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};

/// Stands for the input in the command's arguments.
const PLACE: &[u8] = b"{}";

/// Shells whose script is their first operand, if any option has the letter `c`.
const POSIX_SHELLS: [&str; 17] = [
    "ash", "bash", "dash", "hush", "ksh", "lksh", "loksh", "mksh", "oksh", "osh", "pdksh", "posh", "rbash", "rksh",
    "sh", "yash", "zsh",
];
/// Shells whose script is the value of an option. More options may follow it, so an input there could add a script.
const OTHER_SHELLS: [&str; 7] = ["csh", "elvish", "fish", "nu", "pwsh", "tcsh", "xonsh"];
/// Programs that pass the value of `-c` to a shell. A file, a user or a group may stand before that option.
const SHELL_STARTERS: [&str; 5] = ["flock", "runuser", "script", "sg", "su"];
/// Long options that take no value. Any other one may take the next word.
const LONG_FLAGS: [&str; 10] = [
    "--debugger",
    "--login",
    "--no-config",
    "--no-rcs",
    "--noediting",
    "--noprofile",
    "--norc",
    "--posix",
    "--restricted",
    "--verbose",
];

/// Puts the input, without its line end, in place of each `{}`, or else behind the last word.
pub(super) fn with_input(words: &[OsString], input: &[u8]) -> Vec<OsString> {
    let input = input.strip_suffix(b"\r\n").or(input.strip_suffix(b"\n")).unwrap_or(input);
    let fill = |word: &OsString| {
        let (mut filled, mut rest) = (Vec::new(), word.as_bytes());
        while let Some(at) = rest.windows(PLACE.len()).position(|bytes| bytes == PLACE) {
            filled.extend([&rest[..at], input].concat());
            rest = &rest[at + PLACE.len()..];
        }
        OsString::from_vec([&filled, rest].concat())
    };
    let last = (!words.iter().any(has_place)).then(|| OsString::from_vec(input.into()));
    words.iter().map(fill).chain(last).collect()
}

fn has_place(word: impl AsRef<OsStr>) -> bool {
    word.as_ref().as_bytes().windows(PLACE.len()).any(|bytes| bytes == PLACE)
}

/// Whether the input would become the program, or code of a shell. A word counts as code unless it is known to be data.
pub(super) fn runs_input(command: &[OsString]) -> bool {
    let words: Vec<String> = with_input(command, PLACE).iter().map(|word| word.to_string_lossy().into()).collect();
    if words.first().is_some_and(has_place) {
        return true;
    }

    // A shell may stand anywhere, as behind `nice` or `timeout 5`.
    let mut rest = words.as_slice();
    while let Some((word, arguments)) = rest.split_first() {
        let name = program_name(word);
        let code = if POSIX_SHELLS.contains(&name) {
            code_of_posix_shell(arguments)
        } else if OTHER_SHELLS.contains(&name) {
            code_of_other_shell(arguments)
        } else if SHELL_STARTERS.contains(&name) {
            code_of_starter(arguments)
        } else {
            &[]
        };
        if code.iter().any(has_place) {
            return true;
        }
        rest = arguments;
    }
    false
}

/// The name of a program without its folder and its version: `ksh` for `/bin/ksh93`.
fn program_name(word: &str) -> &str {
    let file = word.rsplit('/').next().unwrap_or(word);
    file.trim_end_matches("-static").trim_end_matches(|letter: char| letter.is_ascii_digit() || ".-".contains(letter))
}

/// Returns the options and the script, or nothing if the shell runs a file.
fn code_of_posix_shell(arguments: &[String]) -> &[String] {
    let code = through_first_operand(arguments, &['o', 'O', 'R', 'T']);
    if code.iter().any(|word| is_script_option(word, &['c'])) { code } else { &[] }
}

/// Returns the words that may be options or their values, or nothing if the shell runs a file.
fn code_of_other_shell(arguments: &[String]) -> &[String] {
    let code = before_dashes(through_first_operand(arguments, &['c', 'C', 'd', 'f', 'o', 'p']));
    if code.iter().any(|word| is_script_option(word, &['c', 'C'])) { code } else { &[] }
}

/// Returns the words from `-c` on, or nothing if the program starts a command without a shell.
fn code_of_starter(arguments: &[String]) -> &[String] {
    let with_value = ['E', 'g', 'G', 's', 'u', 'w'];
    let arguments = before_dashes(arguments);
    let first = through_first_operand(arguments, &with_value).len();
    let second = through_first_operand(&arguments[first..], &with_value).len();
    let option = arguments[..first + second].iter().position(|word| is_script_option(word, &['c']));
    option.map_or(&[], |at| &arguments[at..])
}

fn before_dashes(words: &[String]) -> &[String] {
    words.split(|word| word == "--").next().unwrap_or(words)
}

/// Returns the options, their values and the first operand. Each of the letters `with_value` takes a word as its value.
fn through_first_operand<'a>(arguments: &'a [String], with_value: &[char]) -> &'a [String] {
    let mut values = 0;
    for (at, word) in arguments.iter().enumerate() {
        if word.starts_with("--") {
            values += usize::from(word != "--" && !word.contains('=') && !LONG_FLAGS.contains(&word.as_str()));
        } else if word.starts_with(['-', '+']) {
            values += word.matches(with_value).count();
        } else if values > 0 {
            values -= 1;
        } else {
            return &arguments[..=at];
        }
    }
    arguments
}

fn is_script_option(word: &str, letters: &[char]) -> bool {
    let Some(long) = word.strip_prefix("--") else {
        return word.starts_with(['-', '+']) && word.contains(letters);
    };
    // Long options may be abbreviated.
    let name = long.split('=').next().unwrap_or(long);
    let options = ["cmdline", "commands", "init-command", "session-command"];
    !name.is_empty() && options.iter().any(|option| option.starts_with(name))
}

#[cfg(test)]
mod tests {
    use std::process::{Command, Stdio};

    use super::*;

    fn words(line: &str) -> Vec<OsString> {
        line.split(' ').map(Into::into).collect()
    }

    #[test]
    fn an_input_in_a_script_is_found_however_the_options_are_written() {
        for line in [
            "./{}",
            "sh -c",
            "sh -ce x{}",
            "sh +c x{}",
            "sh -c -- x{}",
            "bash -c -e x{}",
            "bash --norc -c x{}",
            "bash --rcfile rc -c x{}",
            "bash -co pipefail x{}",
            "zsh --unknown value -c x{}",
            "timeout 5 /bin/ksh93 -c x{}",
            "busybox sh -c x{}",
            "sh wrapper.sh bash -c x{}",
            "fish --command=x{}",
            "fish -c script {}",
            "su - user -s /bin/sh -c x{}",
            "flock -w 5 file -c x{}",
        ] {
            assert!(runs_input(&words(line)), "{line}");
        }
    }

    #[test]
    fn an_input_that_stays_data_is_accepted() {
        for line in [
            "wc -c",
            "sh -c script",
            "sh -c script sh {} {}",
            "bash --norc -euo pipefail -c script {}",
            "bash job.sh -c {}",
            "pygmentize -l bash {}",
            "fish -c script -- {}",
            "flock {}.lock wc -c {}",
            "flock file sh -c script sh {}",
            "runuser -u user -- wc -c {}",
        ] {
            assert!(!runs_input(&words(line)), "{line}");
        }
    }

    #[test]
    fn real_shells_run_the_input_of_no_accepted_command() {
        let parts =
            ["-c", "-c", "-ce", "+c", "-e", "--", "-", "-o errexit", "-co errexit", "--norc", ":", "{}", ":;{}"];
        let mut random = fastrand::Rng::with_seed(1);
        let mut executed = 0;
        for shell in ["sh", "bash"].repeat(200) {
            let arguments: Vec<_> = (0..random.usize(1..5)).map(|_| parts[random.usize(..parts.len())]).collect();
            let command = words(&format!("{shell} {}", arguments.join(" ")));
            let filled = with_input(&command, b"exit 42");
            let output = Command::new(shell).args(&filled[1..]).stdin(Stdio::null()).output();
            if output.is_ok_and(|output| output.status.code() == Some(42)) {
                executed += 1;
                assert!(runs_input(&command), "{command:?}");
            }
        }
        assert!(executed > 20, "only {executed} commands ran the input");
    }
}
