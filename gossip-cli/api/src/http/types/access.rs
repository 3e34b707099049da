//! Invites and keys of a cluster that has an admin.

plain! {
    /// List the invites that were used or closed, and the members that joined with each.
    ///
    /// Not served on HTTP ports.
    // Exhaustive: the request has no body.
    pub struct GetAccess;
    /// Show an invite with the current key, which an admin uses to adopt the cluster.
    ///
    /// Not served on HTTP ports.
    // Exhaustive: the request has no body.
    pub struct GetKeyInvite;
}

bodies! {
    /// Distribute an access list and a key signed by the admin, and wait until the live members use them.
    ///
    /// Waits for at most 15 s. Not served on HTTP ports.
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
        /// Whether two changes were made concurrently. The next change merges them.
        pub has_rival: bool,
        pub invites: Vec<UsedInvite>,
        /// Live members that have not presented an invite from this admin. A change locks them out.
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
        /// The Unix time at which it expires.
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
