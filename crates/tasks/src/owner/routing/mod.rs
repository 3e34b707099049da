//! The choice of a worker: the needs of a task, the workers that meet them, the order of offers, and load.

mod load;
mod matching;
mod needs;
mod offers;
mod tags;

pub use load::Load;
pub use matching::rank_for_key;
pub(crate) use matching::{Audience, Routing};
pub use needs::{InvalidNeeds, Needs};
