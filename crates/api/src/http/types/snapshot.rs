//! Backups.

plain! {
    /// Save the shared keys, the agreed keys and the highest token. The answer is the content of a snapshot file.
    ///
    /// Without a majority of the committee it has the header `gossip-unconfirmed`.
    pub struct SaveSnapshot;
}

/// The header of a snapshot whose agreed keys no majority has confirmed.
pub const UNCONFIRMED_HEADER: &str = "gossip-unconfirmed";
/// The header of a snapshot from an agent that has refused keys.
pub const PARTIAL_HEADER: &str = "gossip-partial";

parameters! {
    /// Restore the snapshot file in the body. Its agreed keys begin a new committee, which replaces the present one.
    pub struct RestoreSnapshot {
        /// Names or ids of the members of the new committee. Default: as the present one, or else as the saved one.
        pub seat: Vec<String>,
    }
}

answers! {
    #[non_exhaustive]
    pub struct SnapshotRestored {
        /// Number of shared keys that were written.
        pub shared_keys: u64,
        /// Number of shared keys that were left out, because their time is over.
        pub expired_keys: u64,
        pub agreed_keys: u64,
        /// The members that have a seat in the new committee. Empty if the snapshot has no committee.
        pub seats: Vec<String>,
        /// The members that get a seat when they come.
        pub missing_seats: Vec<String>,
    }
}
