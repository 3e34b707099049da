//! What an agent does when it is given no key, no data directory or no HTTP token.
//!
//! On loopback it provides them itself. On a network it refuses to start, because only the operator can distribute a
//! key, and knows whether the machine's disk outlives the agent.

mod secrets;
mod storage;

use std::path::PathBuf;

use super::endpoints::Reach;
use crate::args::AgentArgs;
use crate::exit::Failure;
pub(super) use secrets::{http_token, local_keyring};
pub(super) use storage::create_data_dir;

const STORAGE_HINT: &str = "on a long-lived machine, pass `--data-dir DIR`; on a short-lived one, such as an \
                            autoscaled worker, pass `--in-memory` (or set GOSSIP_IN_MEMORY=1)";

/// The defaults that apply to one agent.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Defaults {
    /// Whether the agent encrypts with the generated key of its user.
    pub(super) uses_local_key: bool,
    /// The directory that takes the place of `--data-dir`.
    pub(super) data_dir: Option<PathBuf>,
}

impl Defaults {
    /// `has_key` is set if the agent was given a keyring or an invite.
    pub(super) fn choose(args: &AgentArgs, has_key: bool, reach: &Reach) -> Result<Self, Failure> {
        let needs_key = !has_key && !args.insecure;
        // A member that ends with its parent is short-lived, like those of Python and MCP.
        let needs_storage = args.data_dir.is_none() && !args.in_memory && !args.end_with_parent;

        match reach {
            Reach::Network { contact } if needs_key => Err(missing_key(contact, needs_storage)),
            Reach::Network { .. } if needs_storage => Err(Failure::input(
                "an agent on a network needs --data-dir or --in-memory, which decides whether its data survives a restart",
            )
            .hint(STORAGE_HINT)),
            Reach::Network { .. } => Ok(Self::default()),
            Reach::Loopback { port } => {
                let stem = args.name.clone().or_else(|| (*port != 0).then(|| port.to_string()));
                let data_dir = stem.filter(|_| needs_storage).map(|stem| format!("{stem}.gossip").into());
                Ok(Self { uses_local_key: needs_key, data_dir })
            }
        }
    }
}

fn missing_key(contact: &str, needs_storage: bool) -> Failure {
    let storage = if needs_storage { " --data-dir data" } else { "" };
    Failure::input(
        "an agent on a network needs an encryption key; without one, anyone who can reach its port can read all data \
         and run tasks",
    )
    .hint(format!(
        "if the cluster already exists, pass its invite with --invite-file; `gossip invite` prints one on a member. \
         For a new cluster, run `gossip invite --new {contact} > cluster.invite` once, copy that file to each \
         machine, and add `--invite-file cluster.invite{storage}` to each agent. To run without encryption on a \
         trusted network, add `--insecure{storage}` (or set GOSSIP_INSECURE=1)"
    ))
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::agent::endpoints::Endpoints;
    use crate::agent::settings::Settings;
    use crate::args::{Cli, Command};
    use crate::config::File;

    /// Chooses for these options. `contact` is that of an invite.
    fn choose(options: &str, contact: Option<&str>) -> Result<Defaults, Failure> {
        let line = ["gossip", "agent"].into_iter().chain(options.split_whitespace());
        let Command::Agent(mut args) = Cli::try_parse_from(line).unwrap().command else { unreachable!() };
        args.ignores_invite = true;

        let mut settings = Settings::merge(File::default(), &args)?;
        let keyring = || gossip_core::Keyring::from_keys([Some(&[1; 32])]).unwrap();
        settings.invite = contact.map(|contact| gossip_mesh::Invite::new(keyring(), vec![contact.to_owned()]));
        let reach = Endpoints::resolve(&args, &settings)?.reach(&settings)?;
        Defaults::choose(&args, contact.is_some(), &reach)
    }

    #[test]
    fn a_loopback_agent_gets_a_directory_unless_it_is_short_lived() {
        for (options, contact, directory) in [
            ("", None, Some("7946.gossip")),
            ("--bind [::1]:7001", None, Some("7001.gossip")),
            ("--name a --bind 127.0.0.1:0", None, Some("a.gossip")),
            ("", Some("127.0.0.1:7001"), Some("7001.gossip")),
            ("--bind 127.0.0.1:7002", Some("192.0.2.1"), Some("7002.gossip")),
            ("--bind 127.0.0.1:0", None, None),
            ("--name a --in-memory", None, None),
            ("--name a --end-with-parent", None, None),
            ("--name a --data-dir data", None, None),
        ] {
            let expected = Defaults { uses_local_key: contact.is_none(), data_dir: directory.map(PathBuf::from) };
            assert_eq!(choose(options, contact), Ok(expected), "{options}");
        }
        assert!(!choose("--insecure", None).unwrap().uses_local_key);
    }

    #[test]
    fn a_network_agent_needs_a_key_and_its_refusal_names_the_contact() {
        for (options, contact) in [
            ("--bind 192.0.2.1", "192.0.2.1"),
            ("--bind 192.0.2.1:7001 --in-memory", "192.0.2.1:7001"),
            ("--bind 0.0.0.0:7001 --advertise 192.0.2.1", "192.0.2.1:7001"),
            ("--bind 0.0.0.0 --join seed.example.net", "seed.example.net"),
            ("--advertise 192.0.2.1 --end-with-parent", "192.0.2.1"),
        ] {
            let hint = choose(options, None).unwrap_err().hint.unwrap();
            assert!(hint.contains(&format!("--new {contact} >")) && hint.contains("--insecure"), "{options}: {hint}");
        }
    }

    #[test]
    fn a_network_agent_needs_a_choice_of_storage() {
        for (options, contact) in [("--bind 192.0.2.1 --insecure", None), ("", Some("seed.example.net"))] {
            assert_eq!(choose(options, contact).unwrap_err().hint.as_deref(), Some(STORAGE_HINT), "{options}");
            for storage in ["--in-memory", "--data-dir data", "--end-with-parent"] {
                assert_eq!(choose(&format!("{options} {storage}"), contact), Ok(Defaults::default()), "{storage}");
            }
        }
    }
}
