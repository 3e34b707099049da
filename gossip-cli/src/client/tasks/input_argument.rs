//! `gossip work --arg`: puts a task's input among the arguments, and finds the places where a shell would run it.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};

/// Stands for the input in the command's arguments.
const PLACE: &[u8] = b"{}";

/// Shells whose script is their first operand, if any option has the letter `c`.
const SHELLS: [&str; 17] = [
    "ash", "bash", "csh", "dash", "hush", "ksh", "lksh", "loksh", "mksh", "oksh", "osh", "pdksh", "posh", "sh", "tcsh",
    "yash", "zsh",
];
/// Shells whose script is the value of an option. More options may follow it, so an input there could add a script.
const OTHER_SHELLS: [&str; 5] = ["elvish", "fish", "nu", "pwsh", "xonsh"];
/// Programs that pass the value of `-c` to a shell. A file, a user or a group may stand before that option.
const SHELL_STARTERS: [&str; 5] = ["flock", "runuser", "script", "sg", "su"];
/// Long options with a value, which bash also reads behind a single dash.
const SINGLE_DASH_OPTIONS: [&str; 2] = ["-init-file", "-rcfile"];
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

/// Returns the word of a command that would run the input: as the program, or as a shell's code. An option that is not
/// known counts against the command.
pub(super) fn runner_of_input(command: &[OsString]) -> Option<String> {
    let words: Vec<String> = with_input(command, PLACE).iter().map(|word| word.to_string_lossy().into()).collect();
    runner_in(&words)
}

fn runner_in(words: &[String]) -> Option<String> {
    // A shell may stand anywhere, as behind `nice` or `timeout 5`. But `grep fish {}` has none.
    let mut name_of_script = None;
    for (at, word) in words.iter().enumerate() {
        let name = program_name(word);
        let arguments = &words[at + 1..];
        let runs_input = if name_of_script == Some(at) {
            false
        } else if is_shell(name) {
            let code = through_first_operand(arguments, &['o', 'O', 'R', 'T']);
            let has_script = code.iter().any(|word| is_script_option(word, &['c']));
            name_of_script = has_script.then_some(at + code.len() + 1);
            has_script && code.iter().any(has_place)
        } else if OTHER_SHELLS.contains(&name) {
            let options = through_first_operand(arguments, &['c', 'C', 'd', 'f', 'o', 'p']);
            is_input_a_script(options, at == 0)
        } else if SHELL_STARTERS.contains(&name) {
            does_starter_run_input(name, arguments, at == 0)
        } else if name == "env" {
            does_split_string_run_input(arguments)
        } else {
            false
        };
        if runs_input || at == 0 && has_place(word) {
            return Some(word.clone());
        }
    }
    None
}

/// `is_program` says that the starter is the first word, and so cannot be a mere argument.
fn does_starter_run_input(name: &str, arguments: &[String], is_program: bool) -> bool {
    match name {
        "flock" => is_input_a_script(options_of_starter(arguments), false),
        "sg" => {
            // Its second operand is a script, also without `-c`.
            let options = options_of_starter(arguments);
            let is_script = |word: &String| has_place(word) && (is_program || word.as_bytes() != PLACE);
            is_input_a_script(options, is_program) || options.iter().skip(1).any(is_script)
        }
        // The others read options anywhere before `--`. The words behind it go to the shell, perhaps after a user.
        _ => {
            let behind = arguments.iter().position(|word| word == "--").map_or(&[][..], |at| &arguments[at + 1..]);
            let shell_arguments = if behind.first().is_some_and(|word| word.starts_with(['-', '+'])) {
                behind
            } else {
                behind.get(1..).unwrap_or_default()
            };
            let has_own_command = |word: &String| word == "-u" || word.starts_with("--user") || word == "-c";
            let starts_bare_shell = !arguments[..arguments.len() - behind.len()].iter().any(has_own_command);
            let shell = [&["sh".to_owned()], shell_arguments].concat();
            is_input_a_script(arguments, is_program) || starts_bare_shell && runner_in(&shell).is_some()
        }
    }
}

/// `env -S` splits its value into the first words of the command.
fn does_split_string_run_input(arguments: &[String]) -> bool {
    let options = through_first_operand(arguments, &['a', 'C', 'S', 'u']);
    let attached_value = |word: &str| match word.strip_prefix("--") {
        Some(long) => long.starts_with('s').then(|| long.split_once('=').map_or("", |(_, value)| value).to_owned()),
        None => word.strip_prefix('-')?.split_once('S').map(|(_, value)| value.to_owned()),
    };
    let Some((at, value)) = options.iter().enumerate().find_map(|(at, word)| Some((at, attached_value(word)?))) else {
        return false;
    };
    let (value, rest) = match &arguments[at + 1..] {
        [next, rest @ ..] if value.is_empty() => (next.clone(), rest),
        rest => (value, rest),
    };
    let unquoted = value.replace(['"', '\''], "").replace("\\_", " ");
    let words: Vec<String> = unquoted.split_whitespace().map(String::from).chain(rest.iter().cloned()).collect();
    has_place(&value) || runner_in(&words).is_some()
}

/// Restricted shells have an `r` before their name.
fn is_shell(name: &str) -> bool {
    SHELLS.contains(&name) || name.strip_prefix('r').is_some_and(|name| SHELLS.contains(&name))
}

/// The name of a program without its folder and its version: `ksh` for `/bin/ksh93`.
fn program_name(word: &str) -> &str {
    let file = word.rsplit('/').next().unwrap_or(word);
    file.trim_end_matches("-static").trim_end_matches(|letter: char| letter.is_ascii_digit() || ".-".contains(letter))
}

/// Whether the input is the value of an option such as `-c`, or could be such an option itself. `takes_options` says
/// that the program is known to read options there, even if the command has no script.
fn is_input_a_script(options: &[String], takes_options: bool) -> bool {
    let options = options.split(|word| word == "--").next().unwrap_or(options);
    let is_option = |word: &String| is_script_option(word, &['c', 'C']);
    let is_in_option = options.iter().any(|word| is_option(word) && has_place(word));
    let is_behind_option = options.windows(2).any(|pair| is_option(&pair[0]) && has_place(&pair[1]));
    let begins_a_word = options.iter().any(|word| word.as_bytes().starts_with(PLACE));
    is_in_option || is_behind_option || begins_a_word && (takes_options || options.iter().any(is_option))
}

/// Returns the words up to the second operand, where a command with options of its own begins.
fn options_of_starter(arguments: &[String]) -> &[String] {
    let with_value = ['c', 'E', 'g', 'G', 's', 'u', 'w'];
    let first = through_first_operand(arguments, &with_value).len();
    let second = through_first_operand(&arguments[first..], &with_value).len();
    &arguments[..first + second]
}

/// Returns the options, their values and the first operand. Each of the letters `with_value` takes a word as its value.
fn through_first_operand<'a>(arguments: &'a [String], with_value: &[char]) -> &'a [String] {
    let mut values = 0;
    for (at, word) in arguments.iter().enumerate() {
        if word.starts_with("--") {
            values += usize::from(word != "--" && !word.contains('=') && !LONG_FLAGS.contains(&word.as_str()));
        } else if SINGLE_DASH_OPTIONS.contains(&word.as_str()) {
            values += 1;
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
            "rzsh -c x{}",
            "tcsh -fc x{}",
            "script -q log {}",
            "fish",
            "fish --command=x{}",
            "fish -c code {}",
            "su - user -s /bin/sh -c x{}",
            "flock -w 5 file -c x{}",
            "su root -c code sh {}",
            "runuser root -c code sh {}",
            "su root -- -c x{}",
            "su -- root -c x{}",
            "sg root x{}",
            "nice sg root x{}",
            "bash -rcfile rc -c x{}",
            "bash -init-file rc -c x{}",
            "env -S sh\t-c x{}",
            "env -iSbash\t-e -c x{}",
            "env --split-string=wc\t{}",
        ] {
            assert!(runner_of_input(&words(line)).is_some(), "{line}");
        }
    }

    #[test]
    fn an_input_that_stays_data_is_accepted() {
        for line in [
            "wc -c",
            "sh -c code",
            "sh -c code sh {} {}",
            "bash --norc -euo pipefail -c code {}",
            "bash job.sh -c {}",
            "pygmentize -l bash {}",
            "grep fish {}",
            "sh -c code sh -c {}",
            "tcsh -fc code {}",
            "script -qc code ./{}.log",
            "fish -c code ./{}",
            "fish -c code -- {}",
            "flock {}.lock wc -c {}",
            "flock file sh -c code sh {}",
            "runuser -u user -- wc -c {}",
            "su root -c code -- sh {}",
            "grep sg file {}",
            "env A=b sort -S 1M {}",
            "env -S sh\t-c code sh {}",
        ] {
            assert_eq!(runner_of_input(&words(line)), None, "{line}");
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
                assert!(runner_of_input(&command).is_some(), "{command:?}");
            }
        }
        assert!(executed > 20, "only {executed} commands ran the input");
    }
}
