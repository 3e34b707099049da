//! The agent's start, reload and stop.

/// The header with the agent's version. Every response has it since version 0.2.0.
pub const VERSION_HEADER: &str = "gossip-version";

plain! {
    /// Liveness probe: status 200 while the member is running, and 503 once it has stopped.
    ///
    /// No token is required.
    pub struct GetLiveness;
    /// Readiness probe: status 200 while the member is ready, and 503 while it is joining or draining.
    ///
    /// No token is required.
    pub struct GetReadiness;
    /// Leave the cluster and stop, reporting any work that was not handed over.
    pub struct Drain;
    /// Give up the seat in the committee, then leave and stop as POST /v1/drain does.
    // Exhaustive: the request has no body.
    pub struct DrainForGood;
    /// Reload the configuration and the key files, as SIGHUP does.
    pub struct Reload;
}

answers! {
    #[non_exhaustive]
    pub struct Probe {
        /// `joining`, `ready` or `draining`.
        pub phase: String,
    }

    #[non_exhaustive]
    pub struct Drained {
        pub left: bool,
        /// Work that is not known to have been handed over to another member.
        #[serde(skip_serializing_if = "Vec::is_empty")]
        pub owed: Vec<Owed>,
    }

    #[non_exhaustive]
    pub struct Owed {
        /// `writes`, `messages`, `answers`, `letters`, `tasks` or `seat`.
        pub kind: String,
        pub count: u64,
        /// A human-readable description.
        pub text: String,
    }

    #[non_exhaustive]
    pub struct Reloaded {
        /// Keys of the configuration whose new values are in effect.
        pub changed: Vec<String>,
        /// Keys whose new values need a restart.
        pub needs_restart: Vec<String>,
    }
}
