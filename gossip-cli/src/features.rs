//! The error for commands whose Cargo feature is disabled in this build.

use crate::exit::Failure;

pub(crate) fn not_built(feature: &str) -> Failure {
    Failure::input(format!("this program was built without the feature `{feature}`"))
        .hint(format!("reinstall it with `--features {feature}`, or with the default features"))
}
