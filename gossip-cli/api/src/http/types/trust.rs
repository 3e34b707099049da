//! Trust scores of workers, and the assignment of routing keys to members.

parameters! {
    /// Show this agent's trust scores for workers, from 0 to 1.
    ///
    /// The list contains the live workers and all members with trust data, lowest score first.
    pub struct GetTrust {
        /// Show only this member, with the opinions on it.
        pub member: Option<String>,
    }

    /// List the members that own a key, using rendezvous hashing.
    pub struct GetOwners {
        /// The key.
        pub key: String,
        /// Rank only the workers for these skills, as a task with the key does. Otherwise all live members are ranked.
        pub can: Vec<String>,
        /// Rank only members with these tags, as KEY=VALUE.
        pub tag: Vec<String>,
        /// A worker needs more than this percentage of the skills, or all of them.
        #[cfg_attr(feature = "routes", schemars(extend("default" = 70)))]
        pub share: Option<u64>,
        /// Maximum number of members.
        #[cfg_attr(feature = "routes", schemars(extend("default" = 3)))]
        pub limit: Option<u64>,
    }
}

bodies! {
    /// Rate the result of a completed task.
    ///
    /// The rating counts towards this agent's experience with the worker. Repeating the same rating has no effect.
    pub struct RateTask {
        /// Id of the task.
        pub task: String,
        /// Whether the result is correct.
        pub verdict: Rating,
    }
}

words! {
    /// The rating of a result.
    pub enum Rating {
        Good = "good",
        Bad = "bad",
    }
}

answers! {
    pub struct Rated {
        pub task: String,
        pub verdict: Rating,
        pub worker: String,
        /// The worker's new score.
        pub score: f64,
    }

    pub struct TrustScores {
        pub members: Vec<TrustScore>,
    }

    pub struct TrustScore {
        pub name: String,
        pub id: String,
        /// From 0 to 1. An unknown member has a score of 0.5.
        pub score: f64,
        /// Whether tasks go to other workers whenever possible.
        pub avoided: bool,
        /// Whether the committee has proof of Byzantine behaviour by the member.
        pub lied: bool,
        /// The score based only on this agent's own experience.
        pub own: Option<f64>,
        pub experience: Experience,
        /// The trimmed median of the opinions of other members.
        pub others: Option<f64>,
        /// The weight of `others` in the score, at most 0.3.
        pub others_weight: f64,
        pub opinions_count: usize,
        /// The opinions, lowest first. Empty unless `member` was given.
        pub opinions: Vec<Opinion>,
    }

    /// Recent outcomes. They decay over time, and newer ones displace older ones.
    pub struct Experience {
        pub done: f64,
        /// Tasks that failed, or disappeared with the worker.
        pub failed: f64,
        /// Results that were rated as good.
        pub good: f64,
        pub bad: f64,
    }

    pub struct Opinion {
        /// The member whose opinion it is.
        pub from: String,
        pub score: f64,
        /// At most 1. It is lower for new members and for opinions based on few tasks.
        pub weight: f64,
        /// Whether it is based on ratings of results.
        pub rated: bool,
    }

    pub struct Owners {
        pub key: String,
        /// The first member owns the key. Each of the others takes over when all members before it are gone.
        pub owners: Vec<Owner>,
    }

    pub struct Owner {
        pub name: String,
        pub id: String,
    }
}
