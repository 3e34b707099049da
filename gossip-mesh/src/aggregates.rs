//! Sums, means and quantiles over a value of each live member.

pub use gossip_core::aggregate::Aggregate;
use gossip_core::aggregate::{AggregateError, Contribution};

use crate::error::{Error, ErrorKind, Result};
use crate::internal::MeshExt as _;
use crate::mesh::Mesh;
use crate::transport::Address;

/// # Aggregates
impl<P: Address> Mesh<P> {
    /// Contributes a number to an aggregate. The contribution counts for as long as this member is live.
    ///
    /// ```
    /// # gossip_mesh::testing::Network::check(1, async |net| {
    /// # let [mesh, other] = net.start(["web-1", "db-1"]).await?;
    /// mesh.contribute("load", 0.25)?;
    /// other.contribute("load", 0.75)?;
    /// println!("{:?}", mesh.aggregate("load")?);
    /// # Ok(()) });
    /// ```
    ///
    /// # Errors
    /// Returns an error if the name or the number is invalid, or other members contribute text values.
    pub fn contribute(&self, name: &str, number: f64) -> Result<()> {
        self.contribute_any(name, &Contribution::Number(number))
    }

    /// Contributes a text value, such as this member's version, to an aggregate.
    ///
    /// # Errors
    /// Returns an error if the name or the text is invalid, or other members contribute numbers.
    pub fn contribute_text(&self, name: &str, text: &str) -> Result<()> {
        self.contribute_any(name, &Contribution::Text(text.into()))
    }

    fn contribute_any(&self, name: &str, value: &Contribution) -> Result<()> {
        self.try_contribute(name, Some(value)).map_err(|error| refused(name, error))
    }

    /// Removes this member's contribution from an aggregate.
    ///
    /// # Errors
    /// Returns an error if this member has no contribution in that aggregate.
    pub fn withdraw(&self, name: &str) -> Result<()> {
        self.try_contribute(name, None).map_err(|error| refused(name, error))
    }

    /// Aggregates the contributions received so far from live members. Returns `None` if there are none.
    ///
    /// # Errors
    /// Returns [`ErrorKind::Incomplete`] if this member has not joined yet.
    pub fn aggregate(&self, name: &str) -> Result<Option<Aggregate>> {
        self.read_all(|node| node.aggregates().get(name).ok())
    }
}

fn refused(name: &str, error: AggregateError) -> Error {
    let kind = match error {
        AggregateError::Kv(error) => return Error::of_key(name, error),
        AggregateError::Unknown => ErrorKind::NotFound,
        AggregateError::OtherType => ErrorKind::Conflict,
        _ => ErrorKind::Invalid,
    };
    Error::new(kind, format!("the aggregate {name:?}: {error}"))
}
