//! Validates the names of queries.

use crate::error::{Error, Result};

/// Maximum length of the name of a query, in bytes.
const MAX_NAME: usize = 64;

/// Checks the name of a query or a handler: 1 to 64 bytes of letters, digits, `.`, `_` and `-`.
///
/// # Errors
/// If it has another form.
pub fn check_name(name: &str) -> Result<()> {
    let allowed = |c: char| c.is_alphanumeric() || "._-".contains(c);
    if (1..=MAX_NAME).contains(&name.len()) && name.chars().all(allowed) {
        return Ok(());
    }
    Err(Error::invalid(format!("`{}` cannot be the name of a query", name.escape_debug()))
        .hint(format!("a name must be 1 to {MAX_NAME} bytes long and contain only letters, digits, `.`, `_` and `-`")))
}
