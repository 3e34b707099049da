//! Task routing: a task's requirements, the workers that meet them, the order in which workers get offers, and their
//! load.

mod backlogs;
mod failing;
mod load;
mod matching;
mod needs;
mod offers;
mod tags;

pub(crate) use failing::needs_working_worker;
pub use load::Load;
pub use matching::rank_for_key;
pub(crate) use matching::{Audience, Routing};
pub use needs::{InvalidNeeds, Needs};
