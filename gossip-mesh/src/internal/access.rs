//! Translates the errors of the access protocol.

use gossip_core::access::AccessError;

use crate::error::{Error, ErrorKind};

/// Adds the next step to an error of the protocol.
pub fn access_error(error: AccessError) -> Error {
    match error {
        AccessError::NoInvite => Error::invalid(error).hint(crate::invite::HINT),
        AccessError::DamagedInvite => {
            Error::invalid(error).hint("copy the invite again, and make sure that you copy the entire line")
        }
        AccessError::NoAdmin => Error::invalid(error).hint(
            "reload this member with an admin's invite; `gossip invite --adopt --admin FILE` creates the first one",
        ),
        AccessError::OtherAdmin => {
            Error::invalid(error).hint("use the admin key file that created the cluster's founding invite")
        }
        AccessError::OwnMember => Error::invalid(error).hint("run the command on a member that stays in the cluster"),
        AccessError::NoKey => Error::new(ErrorKind::Busy, error).hint("use another member"),
        AccessError::Outdated => Error::new(ErrorKind::Conflict, error).hint("try again"),
        _ => Error::invalid(error),
    }
}
