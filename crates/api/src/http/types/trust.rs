//! Trust scores of workers, and the assignment of routing keys to members.

parameters! {
    /// Show the trust of this agent in workers, from 0 to 1.
    ///
    /// The list has the live workers and the members of which something is known, the lowest score first.
    pub struct GetTrust {
        /// Show only this member, with the opinions on it.
        pub member: Option<String>,
    }

    /// Name the members that own a key, by rendezvous hashing.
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
    /// Judge the result of a task that is done.
    ///
    /// The verdict counts as the experience of this agent with the worker. The same verdict again changes nothing.
    pub struct RateTask {
        /// Id of the task.
        pub task: String,
        /// Whether the result is right.
        pub verdict: Rating,
    }
}

words! {
    /// The judgement of a result.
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
        /// From 0 to 1. A member of which nothing is known has 0.5.
        pub score: f64,
        /// Tasks go to other workers while there are any.
        pub avoided: bool,
        /// The committee has proof that the member has lied.
        pub lied: bool,
        /// The score by the experience of this agent alone.
        pub own: Option<f64>,
        pub experience: Experience,
        /// The trimmed median of the opinions of other members.
        pub others: Option<f64>,
        /// The share of `others` in the score: at most 0.3.
        pub others_weight: f64,
        pub opinions_count: usize,
        /// The opinions, lowest first. Empty unless `member` was given.
        pub opinions: Vec<Opinion>,
    }

    /// Recent outcomes. They fade with time, and newer ones displace older ones.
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
        /// Up to 1. It is lower for a newcomer, and for little experience.
        pub weight: f64,
        /// Whether it rests on verdicts.
        pub rated: bool,
    }

    pub struct Owners {
        pub key: String,
        /// The first one owns the key. Each other one does when those before it are gone.
        pub owners: Vec<Owner>,
    }

    pub struct Owner {
        pub name: String,
        pub id: String,
    }
}
