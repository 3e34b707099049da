//! The harnesses that the tests of this workspace share. They may change in any release.

/// A simulated autoscaler.
pub mod autoscaler {
    pub use crate::autoscaler::*;
}

/// Records and checks histories of operations.
pub mod histories {
    pub use crate::histories::*;
}

/// A cluster of complete members with simulated disks and links.
pub mod world {
    pub use crate::world::*;
}
