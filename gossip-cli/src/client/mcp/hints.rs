//! Rewrites the agent's error hints to refer to MCP tools instead of shell commands.

/// Commands and options, and the tools and arguments that do the same.
const COUNTERPARTS: [(&str, &str); 17] = [
    ("`gossip aggregate`", "`health`"),
    ("`gossip committee` shows", "`health` shows"),
    ("`gossip decisions`", "`read_decisions`"),
    ("`gossip get`", "`read_keys`"),
    ("`gossip get KEY --json`", "`read_keys`"),
    ("`gossip info`", "`health`"),
    ("`gossip list`", "`read_keys`"),
    ("`gossip members`", "`members`"),
    ("`gossip members --all`", "`members` with `all`"),
    ("`gossip resolve`", "`write_key`"),
    ("`gossip siblings`", "`read_keys`"),
    ("`gossip status`", "`health`"),
    ("`gossip tasks`", "`show_tasks`"),
    ("`gossip tasks --json`", "`show_tasks`"),
    ("--if-absent", "`if_absent`"),
    ("--tag ", ""),
    ("--timeout", "`wait_seconds`"),
];

/// Fields of the HTTP API, and the arguments that fill them.
const FIELDS: [(&str, &str); 3] =
    [("`delay_ms`", "`delay_seconds`"), ("`expires_ms`", "`expires_seconds`"), ("`timeout_ms`", "`timeout_seconds`")];

/// Names arguments in place of the fields of the HTTP API.
pub(super) fn with_arguments(message: &str) -> String {
    FIELDS.iter().fold(message.to_owned(), |message, (field, argument)| message.replace(field, argument))
}

/// Names tools in place of commands, and drops the clauses that only a shell can follow.
pub(super) fn for_tools(hint: &str) -> String {
    let hint = COUNTERPARTS.iter().fold(hint.to_owned(), |hint, (command, tool)| hint.replace(command, tool));
    let needs_shell =
        |clause: &str| clause.contains("`gossip ") || clause.split(' ').any(|word| word.starts_with("--"));
    hint.split("; ").filter(|clause| !needs_shell(clause)).collect::<Vec<_>>().join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hint_names_tools_and_keeps_what_a_model_can_follow() {
        assert_eq!(for_tools("`gossip members --all` shows names"), "`members` with `all` shows names");
        assert_eq!(for_tools("`gossip locks` shows who waits; --timeout sets it"), "`wait_seconds` sets it");
        assert_eq!(for_tools("write @NAME/KEY; for your own keys, use --own KEY"), "write @NAME/KEY");
    }
}
