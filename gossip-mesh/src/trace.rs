//! The logging macros of this crate. Unlike those of `tracing`, they never block a member's own thread.

macro_rules! event {
    ($level:ident, $($message:tt)+) => {{
        let message = format!($($message)+);
        gossip_handle::logging::emit(move || tracing::event!(tracing::Level::$level, "{message}"));
    }};
}

macro_rules! debug {
    ($($message:tt)+) => { event!(DEBUG, $($message)+) };
}

macro_rules! info {
    ($($message:tt)+) => { event!(INFO, $($message)+) };
}

macro_rules! warn {
    ($($message:tt)+) => { event!(WARN, $($message)+) };
}

macro_rules! error {
    ($($message:tt)+) => { event!(ERROR, $($message)+) };
}
