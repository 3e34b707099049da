//! The agent's settings, merged from the configuration file and the command line. The command line wins.

use std::path::Path;
use std::time::Duration;

use gossip_api::current::Configuration;

use gossip_mesh::Invite;
use gossip_mesh::transport::Contact;

use super::api::{HttpSettings, Port, Token};
use super::hooks::{Hooks, Limits, QueryRule, Rule};
use super::{address, defaults};
use crate::args::AgentArgs;
use crate::config::{self, File};
use crate::exit::Failure;
use crate::mesh_error::{failure, parse_address};
use crate::profile::{self, Profile, parse_tags};

/// All settings of an agent, checked.
#[derive(Clone, Debug)]
pub(super) struct Settings {
    /// The configuration file, with the command line's options merged in.
    pub(super) file: File,
    /// Configuration keys that the command line overrides.
    command_line: Vec<String>,
    /// Handlers of events and queries, and their limits.
    pub(super) hooks: Hooks,
    /// Addresses of the HTTP ports, and the token.
    pub(super) http: HttpSettings,
    /// Its contacts and label are in `file`, too.
    pub(super) invite: Option<Invite>,
}

impl Settings {
    /// Reads the file named by `--config`, if any, and merges the command line's options into it.
    pub(super) fn read(args: &AgentArgs) -> Result<Self, Failure> {
        Self::merge(Self::read_file(args)?, args)
    }

    pub(super) fn read_file(args: &AgentArgs) -> Result<File, Failure> {
        args.config.as_deref().map_or_else(|| Ok(File::default()), config::load)
    }

    pub(super) fn merge(mut file: File, args: &AgentArgs) -> Result<Self, Failure> {
        let command_line = overlay(&mut file, args)?;
        let invite = match &args.invite_file {
            _ if args.ignores_invite => None,
            Some(path) => Some(Invite::read(path).map_err(failure)?),
            None => Invite::from_env().map_err(failure)?,
        };
        if let Some(invite) = &invite {
            file.agent.join.retain(|contact| !invite.contacts.contains(contact));
            file.agent.join.extend(invite.contacts.iter().cloned());
            if args.cluster.is_none() && file.node.cluster.is_empty() {
                file.node.cluster.clone_from(&invite.cluster);
            }
        }
        let mut settings = Self { invite, ..Self::checked(file, command_line)? };
        let token = &settings.file.agent.http_token_file;
        settings.http.token = (!token.is_empty()).then(|| Token::read(token.as_ref())).transpose()?;
        // The name may still come from the data directory. The tags, and a name given here, must be valid in any case.
        settings.check_profile(args.name.as_deref().unwrap_or("unnamed"))?;
        Ok(settings)
    }

    fn checked(file: File, command_line: Vec<String>) -> Result<Self, Failure> {
        let source = |key, flag| if command_line.iter().any(|other| other == key) { flag } else { key };
        let mut hooks = hooks(&file, source("agent.on_event", "--on-event"))?;
        hooks.queries = QueryRule::parse_all(&file.agent.on_query, source("agent.on_query", "--on-query"))?;
        let (agent, flag) = (&file.agent, source("agent.http_read_only", "--http-read-only"));
        let http = HttpSettings {
            full: Port::Full.parse(&agent.http, source("agent.http", "--http"), agent.http_allow_remote)?,
            read_only: Port::ReadOnly.parse(&agent.http_read_only, flag, true)?,
            token: None,
        };
        let flag = source("agent.committee", "--committee");
        agent.committee.check().map_err(|failure| failure.prefixed(&format!("{flag}: ")))?;
        let flag = source("agent.join", "--join");
        for text in &file.agent.join {
            Contact::parse(text).map_err(|error| failure(error).prefixed(&format!("{flag} ")))?;
        }
        for (key, text) in [("agent.bind", &agent.bind), ("agent.advertise", &agent.advertise)] {
            address::check(text, key)?;
        }
        Ok(Self { file, command_line, hooks, http, invite: None })
    }

    /// Generates a token if the full-access port needs one. Call this once `args` has its final data directory.
    pub(super) fn provide_http_token(&mut self, args: &AgentArgs, socket: &Path) -> Result<(), Failure> {
        if self.http.full.is_some() && self.http.token.is_none() && !args.insecure {
            self.http.token = Some(defaults::http_token(args, socket)?);
        }
        Ok(())
    }

    /// Checks that `name` and the tags fit the member's metadata.
    pub(super) fn check_profile(&self, name: &str) -> Result<(), Failure> {
        let profile = Profile::new(name, self.file.agent.tags.clone()).map_err(profile::refused)?;
        profile.encode(self.file.node.membership.max_metadata).map(drop).map_err(profile::refused)
    }

    /// The answer of `/v1/config`.
    pub(super) fn in_effect(&self) -> Configuration {
        let command_line = self.command_line.iter().map(ToString::to_string).collect();
        Configuration { config: serde_json::to_value(&self.file).unwrap_or_default(), command_line }
    }
}

/// Checks a file that was read as an agent does at its start: handlers, HTTP address, contacts and tags.
pub(crate) fn check(file: &File) -> Result<(), Failure> {
    Settings::checked(file.clone(), Vec::new())?.check_profile("unnamed")
}

/// Returns the key and reason for each valid setting that would prevent startup here. These are not errors, because the
/// file may be for another machine or other options. `has_contacts` is set if contacts come from outside the file.
pub(crate) fn obstacles(file: &File, has_contacts: bool) -> Vec<(&'static str, String)> {
    let agent = &file.agent;
    let mut found = Vec::new();

    let is_unspecified = |text| parse_address(text, "", 0).is_ok_and(|address| address.ip().is_unspecified());
    if is_unspecified(&agent.advertise) {
        found.push(("agent.advertise", "other members cannot send to an unspecified address".into()));
    }
    if is_unspecified(&agent.bind) && agent.advertise.is_empty() && agent.join.is_empty() && !has_contacts {
        found.push(("agent.bind", "an unspecified address requires `advertise`, a contact or an invite".into()));
    }

    if !agent.http_token_file.is_empty()
        && let Err(failure) = Token::read(agent.http_token_file.as_ref())
    {
        found.push(("agent.http_token_file", failure.message));
    }
    if let Ok(Settings { http, .. }) = Settings::checked(file.clone(), Vec::new())
        && http.full == http.read_only
        && http.full.is_some_and(|address| address.port() != 0)
    {
        found.push(("agent.http_read_only", "agent.http has the same address and port".into()));
    }
    found
}

/// Returns the configuration that results from a file with this text, as TOML. Checks the text as an agent does.
///
/// # Errors
/// The problem in the text, with its line if that is known.
pub fn in_effect(text: &str) -> Result<String, (Option<usize>, String)> {
    let file = config::parse(text).map_err(|problem| (problem.line, problem.message))?;
    check(&file).map_err(|failure| (None, failure.message))?;
    toml::to_string(&file).map_err(|error| (None, error.to_string()))
}

/// Merges the command line's options into the file and returns the keys that they override.
fn overlay(file: &mut File, args: &AgentArgs) -> Result<Vec<String>, Failure> {
    let mut overridden = Vec::new();
    if let Some(label) = &args.cluster {
        file.node.cluster.clone_from(label);
        // The file was validated when it was read, so only the label can be wrong.
        file.node.validate().map_err(|error| Failure::input(format!("--cluster: the label must {}", error.must)))?;
        overridden.push("cluster".to_string());
    }
    if args.no_stream {
        file.node.transport.stream = Some(0);
        overridden.push("transport.stream".to_string());
    }
    if let Some(format) = args.log_format {
        file.agent.log_format = format;
        overridden.push("agent.log_format".to_string());
    }
    if let Some(log) = args.log {
        file.agent.log = log;
        overridden.push("agent.log".to_string());
    }
    if let Some(time) = args.drain_time {
        file.agent.set_drain_time(time).map_err(|problem| Failure::input(format!("--drain-time {problem}")))?;
        overridden.push("agent.drain_seconds".to_string());
    }
    for (key, value) in parse_tags(&args.tag)? {
        overridden.push(format!("agent.tags.{key}"));
        file.agent.tags.insert(key, value);
    }
    if !args.join.is_empty() {
        file.agent.join.clone_from(&args.join);
        overridden.push("agent.join".to_string());
    }
    if let Some(committee) = &args.committee {
        file.agent.committee = committee.clone();
        overridden.push("agent.committee".to_string());
    }
    if !args.on_event.is_empty() {
        file.agent.on_event.clone_from(&args.on_event);
        overridden.push("agent.on_event".to_string());
    }
    if !args.on_query.is_empty() {
        file.agent.on_query.clone_from(&args.on_query);
        overridden.push("agent.on_query".to_string());
    }
    for (key, option, field) in [
        ("agent.http", &args.http, &mut file.agent.http),
        ("agent.http_read_only", &args.http_read_only, &mut file.agent.http_read_only),
        ("agent.http_token_file", &args.http_token_file, &mut file.agent.http_token_file),
    ] {
        if let Some(value) = option {
            field.clone_from(value);
            overridden.push(key.to_string());
        }
    }
    // These count only if the file has them, so that `config check` shows no change for a file without them.
    for (key, option, field) in [
        ("agent.bind", &args.bind, &mut file.agent.bind),
        ("agent.advertise", &args.advertise, &mut file.agent.advertise),
    ] {
        if let Some(value) = option.as_ref().filter(|_| !field.is_empty()) {
            field.clone_from(value);
            overridden.push(key.to_string());
        }
    }
    if args.http_allow_remote {
        file.agent.http_allow_remote = true;
        overridden.push("agent.http_allow_remote".to_string());
    }
    Ok(overridden)
}

fn hooks(file: &File, flag: &str) -> Result<Hooks, Failure> {
    let agent = &file.agent;
    let rules = agent.on_event.iter().map(|text| Rule::parse(text, flag)).collect::<Result<_, _>>()?;
    let limits = Limits {
        at_once: agent.on_event_at_once,
        waiting: agent.on_event_waiting,
        time: Duration::from_secs(agent.on_event_seconds),
        grace: Duration::from_secs(agent.on_event_grace_seconds),
    };
    Ok(Hooks { rules, limits, ..Hooks::default() })
}

#[cfg(all(test, feature = "sim"))]
mod tests {
    #[test]
    fn every_proposal_of_tune_is_a_valid_configuration() {
        for text in crate::tune::candidates() {
            super::in_effect(&text).unwrap_or_else(|error| panic!("{error:?} in {text}"));
        }
    }
}
