//! Converts `gossip-mesh` errors into CLI failures.

use gossip_mesh::{Cause, Error, ErrorKind};

use crate::exit::{Failure, Kind};

pub(crate) fn failure(error: Error) -> Failure {
    let failure = match error.kind {
        _ if error.cause == Some(Cause::Unconfirmed) => Failure::unacknowledged(error.message),
        ErrorKind::Invalid => Failure::input(error.message),
        ErrorKind::Busy => Failure::busy(error.message),
        ErrorKind::Timeout => Failure::unacknowledged(error.message),
        ErrorKind::Incomplete => Failure::incomplete(error.message),
        ErrorKind::Namesake => Failure::namesake(error.message),
        ErrorKind::NotFound => Failure::failed(error.message).of_kind(Kind::NotFound),
        ErrorKind::Stopped => Failure::failed(error.message).of_kind(Kind::Stopped),
        ErrorKind::AddressInUse => Failure::failed(error.message).of_kind(Kind::AddressInUse),
        _ => Failure::failed(error.message),
    };
    let failure = if error.cause == Some(Cause::OwnAddress) { failure.of_kind(Kind::OwnAddress) } else { failure };
    Failure { hint: error.cause.and_then(hint_with_flags).map(String::from).or(error.hint), ..failure }
}

/// The library knows no flags, so its hints are less exact than these.
fn hint_with_flags(cause: Cause) -> Option<&'static str> {
    match cause {
        Cause::DirectoryInUse => Some(
            "stop the other agent, or give each agent its own directory with --data-dir; on loopback, its own --name is enough",
        ),
        Cause::OtherName => Some("omit --name, or give each member its own data directory"),
        Cause::NoKeyring => Some(
            "use `gossip invite --new HOST` to create an encrypted cluster, or `--join` to join an unencrypted one",
        ),
        Cause::MissingKey => Some(
            "pass the cluster's invite or keyring with GOSSIP_INVITE, --invite-file or --keyring; to disable encryption, \
             restart the agent once with --force and --insecure",
        ),
        Cause::UnrelatedKey => Some(
            "use the invite or keyring of this member's own cluster; if the member has missed a whole key rotation, or \
             should move its data to the other cluster, restart the agent once with --force",
        ),
        Cause::NoKeyPair => Some("give the agent a key pair with --identity FILE"),
        Cause::KeyPairFile => Some("run `gossip keygen --identity FILE` to create a key pair for a member"),
        Cause::ForeignPass => Some("run `gossip admit --cluster LABEL FILE ID` to issue a new one"),
        _ => None,
    }
}

/// Parses `IP` or `IP:PORT`. `flag` is the name of the option in errors.
pub(crate) fn parse_address(text: &str, flag: &str, default_port: u16) -> Result<std::net::SocketAddr, Failure> {
    gossip_mesh::transport::parse_address(text, default_port)
        .map_err(|error| failure(error).prefixed(&format!("{flag} ")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::exit::Code;

    #[test]
    fn a_call_whose_outcome_is_lost_is_unconfirmed() {
        let mut error = Error::new(ErrorKind::Stopped, "stopped");
        assert_eq!(failure(error.clone()), Failure::failed("stopped").of_kind(Kind::Stopped));

        error.cause = Some(Cause::Unconfirmed);
        let failure = failure(error);
        assert_eq!((failure.code, failure.kind), (Code::Unacknowledged, Kind::Unconfirmed));
    }
}
