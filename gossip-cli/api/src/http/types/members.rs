//! Members: listing, joining and leaving, and the links between them.

use std::collections::BTreeMap;

use crate::http::codec::{Invalid, Scalar, whole};

plain! {
    /// Leave the cluster gracefully and stop the agent.
    pub struct Leave;
}

parameters! {
    /// List the members of the cluster, sorted by name.
    pub struct ListMembers {
        /// Include members that are down or have left. The default is alive and suspect members.
        pub all: bool,
        /// Only members with this name; * matches any text.
        pub name: Option<String>,
        /// Only members with this status. Repeatable: any may match.
        pub status: Vec<Status>,
        /// Only members with this skill, as workers or by their card.
        pub skill: Option<String>,
        /// Only members with this tag, KEY=VALUE. Repeatable: all must match.
        pub tag: Vec<String>,
        /// Add the reasons for the status of each member. If this is a name or id, show only that member. Members that
        /// are down or have left are included.
        pub why: Option<String>,
    }

    /// Show the invite, a secret that new members use to join. Only the Unix socket serves this route.
    pub struct GetInvite {
        /// A member to join through, HOST or HOST:PORT. Repeatable. Default: this agent and two others.
        pub contact: Vec<String>,
    }

    /// Show round-trip times between members, the shortest first.
    pub struct GetRtt {
        /// Name or id of a member. Default: this agent.
        pub from: Option<String>,
        /// Name or id of a member. Default: all live members.
        pub to: Option<String>,
    }
}

bodies! {
    /// Join a cluster through other members; one response is enough.
    pub struct Join {
        /// Each as `HOST[:PORT]`.
        #[cfg_attr(feature = "routes", schemars(length(min = 1)))]
        pub contacts: Vec<String>,
    }

    /// Mark a member that is down as left, on all members. Live members are rejected.
    pub struct ForceLeave {
        /// Name or id of the member.
        pub member: String,
    }

    /// Find links between members that are broken or work in one direction only.
    pub struct TestReachability {
        #[serde(default, deserialize_with = "whole")]
        #[cfg_attr(feature = "routes", schemars(range(min = 100, max = 60_000), extend("default" = 5000)))]
        pub timeout_ms: Option<u64>,
    }
}

words! {
    /// Status of a member, as this agent sees it.
    pub enum Status {
        Alive = "alive",
        Suspect = "suspect",
        Down = "down",
        Left = "left",
    }
}

impl Scalar for Status {
    fn parse(_: &str, text: &str) -> Result<Self, Invalid> {
        let hint = || Some("the status must be alive, suspect, down or left".into());
        Self::named(text).ok_or_else(|| Invalid { message: format!("unknown status `{text}`"), hint: hint() })
    }
}

answers! {
    #[non_exhaustive]
    pub struct Members {
        pub members: Vec<Member>,
        /// Set if this agent has not joined yet, so the cluster may have more members.
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        pub joining: bool,
    }

    #[non_exhaustive]
    pub struct Member {
        pub name: String,
        /// 128 bits as hexadecimal digits.
        pub id: String,
        pub addr: String,
        /// A number that increases each time the member starts.
        pub generation: u64,
        pub incarnation: u64,
        pub status: Status,
        pub tags: BTreeMap<String, String>,
        /// Whether it is this agent.
        pub local: bool,
        /// Zone of the member; empty if it has none or is not known yet.
        pub zone: String,
        /// Whether it is a neighbour of this agent in the broadcast overlay.
        pub neighbour: bool,
        /// Whether the member has a key pair; missing if this agent has none.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub signed: Option<bool>,
        #[serde(skip_serializing_if = "Option::is_none")]
        pub why: Option<Why>,
        /// How this agent reaches the member; omitted if it is reached directly at its address, or is not live.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub route: Option<MemberRoute>,
        /// The member's software version; null for 0.1.2 and earlier, or if it is not yet known.
        pub version: Option<String>,
        /// Whether the member has a data directory; null as for `version`.
        pub has_data_dir: Option<bool>,
    }
}

answers! {
    /// The route to a member behind NAT or a broken link. In this agent's own row, the route to this agent.
    pub struct MemberRoute {
        /// Id of the member that relays the packets; null if they need none.
        pub via: Option<String>,
        /// Observed address that is used instead of the member's advertised address. For this agent, the address that
        /// its best relay observes.
        pub address: Option<String>,
        /// Whether all packets go over TCP.
        pub tcp_only: bool,
        /// Whether the member reports that it is not reachable at its address.
        pub behind_nat: bool,
        /// Ids of the relays that the member advertises.
        pub relays: Vec<String>,
        /// Whether the member is alive, but no route to it was found.
        pub unreachable: bool,
        /// Whether no second relay is known.
        pub only_way: bool,
    }

    /// Reasons for the status. Only with the parameter `why`.
    pub struct Why {
        pub verdict: Option<Verdict>,
        /// How long this agent has considered the member down, in milliseconds.
        pub down_ms: Option<u64>,
        /// Time since its last ping to this agent, in milliseconds; null if there was none.
        pub pinged_ms: Option<u64>,
        /// Smoothed round-trip time to this agent, in microseconds.
        pub round_trip_us: Option<u64>,
    }

    /// Verdict on a member that is down, or was down before it was marked as left.
    pub struct Verdict {
        pub by: Person,
        /// Member that first reported to this agent that the member was unresponsive.
        pub accused: Option<Person>,
        /// Other members that also got no response, as far as this agent knows.
        pub confirmed: Vec<Person>,
    }

    pub struct Person {
        /// Name, or the first digits of the id if the name is not known.
        pub name: String,
        pub id: String,
    }

    pub struct Distances {
        pub from: String,
        pub members: Vec<Distance>,
    }

    pub struct Distance {
        pub name: String,
        /// 128 bits as hexadecimal digits.
        pub id: String,
        /// Round-trip time in milliseconds, measured by this agent's probes or estimated from network coordinates; null
        /// while neither is known.
        #[cfg_attr(feature = "routes", schemars(range(min = 0)))]
        pub rtt_ms: Option<f64>,
    }

    pub struct Joined {
        pub joined: bool,
        /// Address that answered.
        pub contact: String,
        /// Number of live members that the contact knows.
        pub members: usize,
        /// Outcome for each contact, in the order of the request.
        pub contacts: Vec<JoinOutcome>,
    }

    pub struct JoinOutcome {
        pub contact: String,
        /// Address that answered.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub addr: Option<String>,
        #[serde(skip_serializing_if = "Option::is_none")]
        pub members: Option<usize>,
        /// Reason for the failure.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub error: Option<String>,
    }

    pub struct Left {
        pub left: bool,
    }

    pub struct MarkedLeft {
        pub name: String,
        pub id: String,
        pub left: bool,
    }

    pub struct Reachability {
        /// Whether no member is down, unheard or contested, and no link or TCP connection is known to be broken.
        pub reachable: bool,
        /// Number of live members, including this one.
        pub asked: usize,
        /// Number of members that reported.
        pub answered: usize,
        /// Whether each member tested only 64 random others, because there are more.
        pub sampled: bool,
        /// Number of working links. Each direction counts.
        pub working: usize,
        /// Links that do not work in the direction from `from` to `to`.
        pub broken: Vec<BrokenLink>,
        /// Live members that no member has heard from.
        pub unheard: Vec<String>,
        /// Live members that others can reach, but that did not report. They may not be agents.
        pub silent: Vec<String>,
        /// Members that are down according to this agent.
        pub down: Vec<String>,
        /// Members that reported, although another member considers them down.
        pub contested: Vec<Contested>,
        /// Members that reach each other through a relay. Unless one is behind NAT, their link is also in `broken`.
        pub relayed: Vec<RelayedLink>,
        /// Number of new TCP connections that worked. Each member of a pair opens one.
        pub tcp_working: usize,
        /// Pairs in which `from` cannot open a TCP connection to `to`.
        pub tcp_broken: Vec<BrokenLink>,
        /// Reachable members to which no TCP connection was tested.
        pub tcp_untested: Vec<UntestedMember>,
    }

    #[non_exhaustive]
    pub struct UntestedMember {
        pub member: String,
        /// `disabled` (configured without TCP), `behind_nat`, `unsupported` (0.1.8 or earlier), `no_report` or
        /// `no_tester` (no other member completed a test).
        pub reason: String,
    }

    pub struct RelayedLink {
        pub from: String,
        pub to: String,
        pub via: String,
    }

    pub struct BrokenLink {
        pub from: String,
        pub to: String,
        /// Whether the other direction works; null if it was not tested.
        pub back: Option<bool>,
    }

    pub struct Contested {
        pub by: String,
        pub member: String,
    }
}
