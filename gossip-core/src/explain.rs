//! Logs the reasons for protocol decisions through `tracing`. Without that feature, the arguments are not compiled.

/// Logs an event. The arguments are a level such as `INFO`, followed by fields and a message as in `tracing::event!`.
macro_rules! explain {
    ($level:ident, $($event:tt)*) => {{
        #[cfg(feature = "tracing")]
        tracing::event!(tracing::Level::$level, $($event)*);
    }};
}

pub(crate) use explain;
