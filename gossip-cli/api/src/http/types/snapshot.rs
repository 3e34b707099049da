//! Backups.

parameters! {
    /// Save the shared keys, the agreed keys and the highest fencing token. The response is a snapshot file.
    ///
    /// Status 503 means that the snapshot could be missing data: the agent has not joined or has refused keys, or no majority of the committee is available.
    #[non_exhaustive]
    pub struct SaveSnapshot {
        /// Save even if data may be missing. The response then has the header `gossip-partial` or `gossip-unconfirmed`.
        pub force: bool,
    }
}

/// The header of a snapshot whose agreed keys no majority has confirmed.
pub const UNCONFIRMED_HEADER: &str = "gossip-unconfirmed";
/// The header of a snapshot from an agent that has not joined, or has refused keys.
pub const PARTIAL_HEADER: &str = "gossip-partial";

parameters! {
    /// Restore the snapshot file in the body. A new committee with its agreed keys replaces the current one.
    #[non_exhaustive]
    pub struct RestoreSnapshot {
        /// Names or ids of the members of the new committee. Defaults to the current committee or, if there is none,
        /// the saved one.
        pub seat: Vec<String>,
        /// Discard the current agreed keys even if their committee has a quorum. Otherwise that is refused with status 409.
        pub force: bool,
    }
}

answers! {
    #[non_exhaustive]
    pub struct SnapshotRestored {
        /// Number of shared keys that were written.
        pub shared_keys: u64,
        /// Number of shared keys that were skipped because they had expired.
        pub expired_keys: u64,
        pub agreed_keys: u64,
        /// The members that have a seat in the new committee. Empty if the snapshot has no committee.
        pub seats: Vec<String>,
        /// Members that will get a seat when they join.
        pub missing_seats: Vec<String>,
    }
}
