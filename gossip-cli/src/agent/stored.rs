//! Errors of the data folder, as failures of the agent.

use gossip_store::{Error, ErrorKind};

use crate::exit::{Code, Failure};

pub(super) fn failure(error: Error) -> Failure {
    let code = if error.kind == ErrorKind::WrongName { Code::Input } else { Code::Failed };
    Failure { code, message: error.message, hint: error.hint }
}
