//! The answer of commands that this build leaves out.

use crate::exit::Failure;

pub(crate) fn not_built(feature: &str) -> Failure {
    Failure::input(format!("this program was built without the feature `{feature}`"))
        .hint(format!("install it again with `--features {feature}`, or with the default features"))
}
