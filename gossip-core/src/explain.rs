//! Tells `tracing` the reason for a decision. Without that feature the arguments are not even compiled.

/// Takes a level, such as `INFO`, and the fields and the message of `tracing::event!`.
macro_rules! explain {
    ($level:ident, $($event:tt)*) => {{
        #[cfg(feature = "tracing")]
        tracing::event!(tracing::Level::$level, $($event)*);
    }};
}

pub(crate) use explain;
