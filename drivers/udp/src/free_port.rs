//! Finds a port that is free for both UDP and TCP.

use std::io::ErrorKind;

use crate::error::BindError;

/// Maximum number of ports to try.
const TRIES: usize = 16;

/// The protocol that binds port 0. The other one then tries to bind the same port.
#[derive(Clone, Copy)]
pub(crate) enum First {
    Udp,
    Tcp,
}

/// Retries `open` while the port assigned to the first protocol is unavailable for the second.
pub(crate) fn find<T>(mut open: impl FnMut(First) -> Result<T, BindError>) -> Result<T, BindError> {
    let mut first = First::Udp;
    for _ in 1..TRIES {
        match open(first) {
            Ok(opened) => return Ok(opened),
            Err(error) => first = next_try(first, &error).ok_or(error)?,
        }
    }
    open(first)
}

/// Returns which protocol to bind first in the next attempt, or `None` if another port would not help.
fn next_try(first: First, error: &BindError) -> Option<First> {
    let (second, source) = match (first, error) {
        (First::Udp, BindError::Listener { source, .. }) => (First::Tcp, source),
        (First::Tcp, BindError::Socket { source, .. }) => (First::Udp, source),
        _ => return None,
    };
    match source.kind() {
        ErrorKind::AddrInUse => Some(first),
        // Windows reserves blocks of ports for one protocol, and the next free port may be in the same block.
        ErrorKind::PermissionDenied => Some(second),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns an error as if the second protocol had failed to bind.
    fn refusal(first: First, kind: ErrorKind) -> BindError {
        let bind = ([127, 0, 0, 1], 0).into();
        match first {
            First::Udp => BindError::Listener { bind, source: kind.into() },
            First::Tcp => BindError::Socket { bind, source: kind.into() },
        }
    }

    #[test]
    fn tcp_chooses_the_port_if_those_of_udp_are_reserved() {
        let found = find(|first| match first {
            First::Udp => Err(refusal(first, ErrorKind::PermissionDenied)),
            First::Tcp => Ok(()),
        });
        found.unwrap();
    }

    #[test]
    fn the_search_ends_if_no_port_helps() {
        let cases = [(ErrorKind::AddrInUse, TRIES), (ErrorKind::PermissionDenied, TRIES), (ErrorKind::OutOfMemory, 1)];
        for (kind, expected) in cases {
            let mut tries = 0;
            let found = find::<()>(|first| {
                tries += 1;
                Err(refusal(first, kind))
            });
            assert!(found.is_err());
            assert_eq!(tries, expected, "{kind}");
        }
    }
}
