//! Struct literal syntax for the API's `#[non_exhaustive]` types.

/// Creates a `#[non_exhaustive]` struct of another crate from a literal. The other fields get their defaults.
macro_rules! filled {
    ($($type:ident)::+ { $($field:ident $(: $value:expr)?),+ $(,)? }) => {{
        let mut filled = $($type)::+::default();
        $(filled.$field = filled!(@value $field $($value)?);)+
        filled
    }};
    (@value $field:ident) => { $field };
    (@value $field:ident $value:expr) => { $value };
}
