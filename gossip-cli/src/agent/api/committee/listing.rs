//! Lists from the committee's state, which say if they may be old.

use gossip_api::Json;

use crate::agent::api::http::answer::{Answer, Reply};

pub(crate) struct Listing<T> {
    pub(super) list: T,
    /// Whether a majority has confirmed the state.
    pub(super) is_current: bool,
}

impl<T: Json> Reply<T> for Listing<T> {
    fn into_answer(self) -> Answer {
        let mut json = self.list.to_json();
        if !self.is_current {
            json["stale"] = true.into();
        }
        Answer::Json(json)
    }
}
