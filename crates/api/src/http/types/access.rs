//! Invites and keys of a cluster that has an admin.

plain! {
    /// List the invites that were used or closed, and the members that came by each.
    ///
    /// No HTTP port serves it.
    // Exhaustive: the request has no body.
    pub struct GetAccess;
    /// Show an invite with the present key, by which an admin adopts the cluster.
    ///
    /// No HTTP port serves it.
    // Exhaustive: the request has no body.
    pub struct GetKeyInvite;
}

bodies! {
    /// Spread a list and a key that the admin has signed, and wait until the live members use them.
    ///
    /// It waits for 15 s at most. No HTTP port serves it.
    #[non_exhaustive]
    pub struct ChangeAccess {
        /// The bytes of `gossip_core::access::Grant`, as hexadecimal digits.
        pub grant_hex: String,
    }
}

answers! {
    #[non_exhaustive]
    pub struct Access {
        /// The number of changes so far.
        pub number: u64,
        /// Whether two changes were made at once. The next one merges them.
        pub has_rival: bool,
        pub invites: Vec<UsedInvite>,
        /// The live members that have shown no invite of this admin. A change shuts them out.
        pub without_card: Vec<String>,
        /// The contacts for a new invite.
        pub contacts: Vec<String>,
        /// The bytes of `gossip_core::access::View`, as hexadecimal digits.
        pub view_hex: String,
    }

    #[non_exhaustive]
    pub struct UsedInvite {
        pub id: String,
        /// `open`, `expired` or `closed`.
        pub state: String,
        /// The Unix time of its end.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub expires_ms: Option<u64>,
        pub members: Vec<InvitedMember>,
    }

    #[non_exhaustive]
    pub struct InvitedMember {
        pub name: String,
        pub id: String,
        pub live: bool,
    }

    #[non_exhaustive]
    pub struct AccessChanged {
        /// The live members that do not use the new key yet.
        pub behind: Vec<String>,
    }
}
