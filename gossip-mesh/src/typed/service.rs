//! Typed requests and responses.

use std::borrow::Borrow;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;

use super::Value;
use crate::codec::Codec;
use crate::error::{BoxError, Result};
use crate::mesh::Mesh;
use crate::queries::{Query, Request};
use crate::transport::Address;

/// The requests of one name, with input `I` and output `O`, returned by [`Mesh::typed_service`].
#[derive(Debug)]
pub struct Service<I, O, P: Address = SocketAddr> {
    mesh: Mesh<P>,
    name: String,
    timeout: Option<Duration>,
    input: Codec<I>,
    output: Codec<O>,
}

impl<P: Address> Mesh<P> {
    /// Like [`Mesh::serve`] and [`Mesh::request`], with typed input and output.
    ///
    /// ```
    /// # gossip_mesh::testing::Network::check(1, async |net| {
    /// # let [mesh, other] = net.start(["web-1", "db-1"]).await?;
    /// let sum = |mesh: &gossip_mesh::Mesh| mesh.typed_service::<Vec<u32>, u32>("sum");
    /// sum(&other).serve(|request| async move { Ok(request.input.iter().sum()) })?;
    /// assert_eq!(sum(&mesh).request("db-1", vec![1, 2]).await?, 3);
    /// # Ok(()) });
    /// ```
    pub fn typed_service<I: Value, O: Value>(&self, name: &str) -> Service<I, O, P> {
        Service {
            mesh: self.clone(),
            name: name.into(),
            timeout: None,
            input: Codec::JSON_OR_EMPTY,
            output: Codec::JSON_OR_EMPTY,
        }
    }
}

impl<I: Value, O: Value, P: Address> Service<I, O, P> {
    /// Sets the timeout for [`Service::request`]. Defaults to five seconds.
    #[must_use]
    pub fn timeout(self, time: Duration) -> Self {
        Self { timeout: Some(time), ..self }
    }

    /// Like [`Mesh::serve`]. A request of a different type fails without calling the handler.
    ///
    /// # Errors
    /// Returns an error if the name is invalid.
    pub fn serve<F>(&self, handler: impl Fn(Request<I>) -> F + Send + Sync + 'static) -> Result<()>
    where
        F: Future<Output = Result<O, BoxError>> + Send + 'static,
    {
        self.mesh.serve(&self.name, move |request| {
            let output = decode_request(request).map(&handler);
            async move { encode_response(&output?.await?) }
        })
    }

    /// Like [`Mesh::serve_blocking`].
    ///
    /// # Errors
    /// Returns an error if the name is invalid.
    pub fn serve_blocking(
        &self,
        handler: impl Fn(Request<I>) -> Result<O, BoxError> + Send + Sync + 'static,
    ) -> Result<()> {
        self.mesh.serve_blocking(&self.name, move |request| encode_response(&handler(decode_request(request)?)?))
    }

    /// Like [`Mesh::request`].
    ///
    /// # Errors
    /// Returns the same errors as that method, and [`Decode`](crate::ErrorKind::Decode) for a response of a different
    /// type.
    pub async fn request(&self, member: &str, input: impl Borrow<I>) -> Result<O> {
        let input = self.input.encode(input.borrow(), || "the request".into())?;
        let query = self.timeout.into_iter().fold(Query::new(&self.name, input), Query::timeout);
        let output = self.mesh.request_with(member, query).await?;
        self.output.decode(output, || format!("the response of {member} to {}", self.name))
    }
}

fn decode_request<I: Value>(request: Request) -> Result<Request<I>> {
    let Request { from, input, time_left, max_output } = request;
    let input = Codec::JSON_OR_EMPTY.decode(input, || "the request".into())?;
    Ok(Request { from, input, time_left, max_output })
}

fn encode_response<O: Value>(output: &O) -> Result<Bytes, BoxError> {
    Ok(Codec::JSON_OR_EMPTY.encode(output, || "the response".into())?)
}

impl<I, O, P: Address> Clone for Service<I, O, P> {
    fn clone(&self) -> Self {
        Self { mesh: self.mesh.clone(), name: self.name.clone(), ..*self }
    }
}
