//! The addresses that an agent binds and advertises, and whether other machines can reach them.

use std::net::SocketAddr;

use gossip_mesh::Builder;
use gossip_mesh::internal::BuilderExt as _;
use gossip_mesh::transport::DEFAULT_PORT;

use super::address;
use super::settings::Settings;
use crate::args::AgentArgs;
use crate::exit::Failure;
use crate::invite::is_loopback;

/// The resolved values of `--bind` and `--advertise`, or of their keys in the configuration file.
pub(super) struct Endpoints {
    bind: Option<SocketAddr>,
    advertise: Option<SocketAddr>,
    /// The interface whose address the agent follows.
    interface: Option<String>,
}

/// Who can reach an agent's cluster port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Reach {
    /// Only this machine. Port 0 stands for any free port.
    Loopback { port: u16 },
    /// Other machines. `contact` is a seed node for their cluster, as `HOST` or `HOST:PORT`.
    Network { contact: String },
}

impl Endpoints {
    pub(super) fn resolve(args: &AgentArgs, settings: &Settings) -> Result<Self, Failure> {
        let file = &settings.file.agent;
        let bind_text = chosen((args.bind.as_deref(), "--bind"), (&file.bind, "agent.bind"));
        let bind = bind_text.map(|(text, flag)| address::resolve(text, flag, DEFAULT_PORT)).transpose()?;
        let advertise_text = chosen((args.advertise.as_deref(), "--advertise"), (&file.advertise, "agent.advertise"));
        let advertise = advertise_text.map(|(text, flag)| resolve_advertised(text, flag)).transpose()?;

        if let Some(((_, flag), bind)) = bind_text.zip(bind)
            && bind.ip().is_unspecified()
            && advertise.is_none()
            && file.join.is_empty()
        {
            let hint = "add --advertise IP[:PORT], or add --join CONTACT to advertise the local address that routes to \
                        that contact";
            return Err(
                Failure::input(format!("{flag} {bind}: other members cannot reach an unspecified address")).hint(hint)
            );
        }

        let is_bound_to_all = bind.map_or(settings.invite.is_some(), |bind| bind.ip().is_unspecified());
        let followed = if is_bound_to_all { advertise_text } else { bind_text };
        let interface = followed.and_then(|(text, _)| address::interface(text)).map(String::from);
        Ok(Self { bind, advertise, interface })
    }

    pub(super) fn reach(&self, settings: &Settings) -> Result<Reach, Failure> {
        let invited = settings.invite.iter().flat_map(|invite| &invite.contacts);
        let first_contact = invited.chain(&settings.file.agent.join).next();

        let mut own = self.advertise.into_iter().chain(self.bind);
        if let Some(own) = own.find(|address| !address.ip().to_canonical().is_loopback()) {
            let port = if own.port() == 0 { self.bind.map_or(0, |bind| bind.port()) } else { own.port() };
            let own = match port {
                _ if own.ip().is_unspecified() => "HOST".into(),
                0 | DEFAULT_PORT => own.ip().to_string(),
                port => SocketAddr::new(own.ip(), port).to_string(),
            };
            return Ok(Reach::Network { contact: first_contact.cloned().unwrap_or(own) });
        }

        // Without `--bind`, an invite makes the member listen like its first contact.
        Ok(match (self.bind, first_contact.filter(|_| settings.invite.is_some())) {
            (Some(bind), _) => Reach::Loopback { port: bind.port() },
            (None, None) => Reach::Loopback { port: DEFAULT_PORT },
            (None, Some(contact)) if is_loopback(contact) => {
                Reach::Loopback { port: address::resolve(contact, "the contact", DEFAULT_PORT)?.port() }
            }
            (None, Some(contact)) => Reach::Network { contact: contact.clone() },
        })
    }

    pub(super) fn apply(&self, mut builder: Builder) -> Builder {
        builder = self.bind.iter().fold(builder, Builder::bind);
        builder = self.advertise.iter().fold(builder, Builder::advertise);
        match &self.interface {
            Some(interface) => builder.follow_interface(interface, address::follow),
            None => builder,
        }
    }
}

fn resolve_advertised(text: &str, flag: &str) -> Result<SocketAddr, Failure> {
    let address = address::resolve(text, flag, 0)?;
    if address.ip().is_unspecified() {
        return Err(Failure::input(format!("{flag} {text}: other members cannot send to an unspecified address"))
            .hint("specify the address at which other members can reach this member"));
    }
    Ok(address)
}

/// The text of an option, or else of the file's field, each with its name.
fn chosen<'a>(
    (option, flag): (Option<&'a str>, &'a str),
    (field, key): (&'a str, &'a str),
) -> Option<(&'a str, &'a str)> {
    option.map(|text| (text, flag)).or_else(|| (!field.is_empty()).then_some((field, key)))
}
