//! Parses one `--on-event`: `CMD`, or `KIND[,KIND]=CMD`.

use gossip_api::current::EventKind;

use crate::exit::Failure;
use crate::profile::split_assignment;

/// Events that run a handler which names no kinds: rare ones about the cluster. Keys and messages can come by the
/// thousand, so a handler has to name them.
const DEFAULT_KINDS: [EventKind; 9] = [
    EventKind::Member,
    EventKind::Partition,
    EventKind::Healed,
    EventKind::Namesake,
    EventKind::Address,
    EventKind::Stranger,
    EventKind::Join,
    EventKind::Left,
    EventKind::Lagged,
];

/// A command, and the kinds of events that run it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::agent) struct Rule {
    kinds: Vec<EventKind>,
    /// A command line for the shell.
    pub(super) command: String,
}

impl Rule {
    /// Parses a value of `--on-event`. `flag` is the name of the option in errors.
    pub(in crate::agent) fn parse(text: &str, flag: &str) -> Result<Self, Failure> {
        let (kinds, command) = match split_assignment(text) {
            Some((head, command)) if is_list_of_words(head) => (kinds(head, text, flag)?, command),
            _ => (DEFAULT_KINDS.to_vec(), text),
        };
        if command.trim().is_empty() {
            return Err(Failure::input(format!("{flag} {text:?}: the command is missing"))
                .hint("use CMD or KIND[,KIND]=CMD, such as member=/etc/gossip/on-member"));
        }
        Ok(Self { kinds, command: command.to_string() })
    }

    pub(super) fn wants(&self, kind: EventKind) -> bool {
        self.kinds.contains(&kind)
    }
}

/// Whether `head` looks like a list of kinds, rather than the beginning of a command.
fn is_list_of_words(head: &str) -> bool {
    head.split(',').all(|word| word.trim().chars().all(|c| c.is_ascii_alphanumeric() || c == '_'))
}

fn kinds(list: &str, text: &str, flag: &str) -> Result<Vec<EventKind>, Failure> {
    let named = |name| {
        EventKind::named(name).ok_or_else(|| {
            Failure::input(format!("{flag} {text:?}: `{name}` is not a kind of event")).hint(format!(
                "valid kinds are {}; to set an environment variable for the command, use `env {list}=...`",
                EventKind::names()
            ))
        })
    };
    crate::list::items(list).into_iter().map(named).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_alone_runs_on_what_is_rare() {
        let rule = Rule::parse("./notify --level=1 a=b", "--on-event").unwrap();
        assert_eq!(rule.command, "./notify --level=1 a=b");
        assert!(rule.wants(EventKind::Member) && rule.wants(EventKind::Lagged));
        assert!(!rule.wants(EventKind::Key) && !rule.wants(EventKind::Message));
    }

    #[test]
    fn kinds_before_an_equals_sign_choose() {
        let rule = Rule::parse("key,message=logger -t 'a=b'", "--on-event").unwrap();
        assert_eq!(rule.command, "logger -t 'a=b'");
        assert!(rule.wants(EventKind::Key) && rule.wants(EventKind::Message) && !rule.wants(EventKind::Member));
    }

    #[test]
    fn spaces_around_the_equals_sign_are_as_in_toml() {
        for text in ["member,key = ./notify a = b", "member, key,= ./notify a = b", " member ,key =./notify a = b"] {
            let rule = Rule::parse(text, "--on-event").unwrap();
            assert_eq!(rule.command.trim_start(), "./notify a = b", "{text}");
            assert!(rule.wants(EventKind::Member) && rule.wants(EventKind::Key) && !rule.wants(EventKind::Left));
        }
        assert!(Rule::parse("membr = ./notify", "--on-event").is_err());
    }

    #[test]
    fn a_misspelt_kind_is_refused_rather_than_run_by_the_shell() {
        let failure = Rule::parse("membr=./notify", "--on-event").unwrap_err();
        assert!(failure.message.contains("`membr`") && failure.hint.unwrap().contains("kinds are member, "));
    }

    #[test]
    fn no_command_is_refused() {
        for text in ["", " ", "member=", "member= "] {
            assert!(Rule::parse(text, "--on-event").is_err(), "{text:?}");
        }
    }
}
