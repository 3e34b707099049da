//! Shell completions and manual pages, generated from the definition of the command line.

use std::path::Path;

use clap::CommandFactory as _;
use clap_complete::Shell;
use clap_mangen::Man;

use crate::args::{Cli, ManArgs, help};
use crate::exit::Failure;
use crate::output;

/// Prints the completion script for a shell.
pub(crate) fn completions(shell: Shell) -> Result<(), Failure> {
    let mut text = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "gossip", &mut text);
    output::bytes(&text)
}

/// Prints the manual page of one command, or writes the pages of all commands to a folder.
pub(crate) fn man(args: &ManArgs) -> Result<(), Failure> {
    let mut program = Cli::command().disable_help_subcommand(true);
    program.build();
    if let Some(folder) = &args.dir {
        return write_all(&program, folder);
    }
    let mut command = &program;
    for name in &args.command {
        command = command.find_subcommand(name).ok_or_else(|| {
            Failure::input(format!("unknown command `{}`", args.command.join(" ")))
                .hint("run `gossip help` to list the commands")
        })?;
    }
    output::bytes(&page(command)?)
}

fn write_all(command: &clap::Command, folder: &Path) -> Result<(), Failure> {
    for inner in command.get_subcommands() {
        write_all(inner, folder)?;
    }
    let file = folder.join(Man::new(command.clone()).get_filename());
    std::fs::write(&file, page(command)?)
        .map_err(|error| Failure::failed(format!("cannot write {}: {error}", file.display())))
}

/// Renders a manual page with `clap_mangen`, except for the text after the options. The examples in that text are meant
/// to be copied, so their lines must stay as they are.
fn page(command: &clap::Command) -> Result<Vec<u8>, Failure> {
    let mut text = Vec::new();
    let written = Man::new(command.clone().after_help(None)).manual("gossip").render(&mut text);
    written.map_err(|error| Failure::failed(format!("cannot write the manual page: {error}")))?;
    let after = command.get_after_help().map(ToString::to_string).unwrap_or_default();
    text.extend_from_slice(sections(&help::reflow(&after, 72)).as_bytes());
    Ok(text)
}

/// Formats paragraphs as roff. One that begins with `Title:` becomes a section with its lines kept, the others notes.
fn sections(text: &str) -> String {
    let (mut titled, mut notes) = (String::new(), String::new());
    for paragraph in text.split("\n\n").filter(|paragraph| !paragraph.is_empty()) {
        match paragraph.split_once(":\n") {
            Some((title, lines)) if !title.contains(['\n', '.']) => {
                titled += &format!(".SH {}\n.nf\n{}\n.fi\n", title.to_uppercase(), escaped(lines));
            }
            _ if notes.is_empty() => notes = format!(".SH NOTES\n.nh\n{}\n", escaped(paragraph)),
            _ => notes += &format!(".PP\n{}\n", escaped(paragraph)),
        }
    }
    titled + &notes
}

/// Escapes text for roff, so that every character is shown as it is.
fn escaped(text: &str) -> String {
    let line = |line: &str| {
        let line = line.replace('\\', "\\e").replace('-', "\\-").replace('\'', "\\(aq").replace('`', "\\(ga");
        // A line that begins with a dot would be a roff command.
        if line.starts_with('.') { format!("\\&{line}") } else { line }
    };
    text.lines().map(line).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn examples_keep_their_lines_and_letters() {
        let text = "Examples:\n  gossip set k 'a\\b'\n.x\n\nFirst note.\n\nSecond `note`.";
        let expected = ".SH EXAMPLES\n.nf\n  gossip set k \\(aqa\\eb\\(aq\n\\&.x\n.fi\n.SH NOTES\n.nh\nFirst note.\n.PP\n\
                        Second \\(ganote\\(ga.\n";
        assert_eq!(sections(text), expected);
    }
}
