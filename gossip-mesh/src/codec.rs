//! The conversion between the application's values and bytes.

use bytes::Bytes;

use crate::error::{BoxError, Error, ErrorKind, Result};

/// The functions that write and read values of one type.
pub(crate) struct Codec<T> {
    encode: fn(&T) -> Result<Bytes, BoxError>,
    decode: fn(Bytes) -> Result<T, BoxError>,
}

impl Codec<Bytes> {
    pub(crate) const BYTES: Self = Self { encode: |value| Ok(value.clone()), decode: Ok };
}

#[cfg(feature = "serde")]
impl<T: serde::Serialize + serde::de::DeserializeOwned> Codec<T> {
    pub(crate) const JSON: Self = Self { encode: to_json, decode: |bytes| from_json(&bytes) };
    /// Decodes an empty payload as `null`, to support commands without input or output.
    pub(crate) const JSON_OR_EMPTY: Self =
        Self { encode: to_json, decode: |bytes| from_json(if bytes.is_empty() { b"null" } else { &bytes }) };
}

#[cfg(feature = "serde")]
fn from_json<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> Result<T, BoxError> {
    serde_json::from_slice(bytes).map_err(|error| match error.is_data() {
        true => error.into(),
        false => format!("it is not JSON (strings must be quoted): {error}").into(),
    })
}

/// JSON has no NaN and no infinity. They become `null`, which nobody could read as the same type.
#[cfg(feature = "serde")]
fn to_json<T: serde::Serialize + serde::de::DeserializeOwned>(value: &T) -> Result<Bytes, BoxError> {
    let json = serde_json::to_string(value)?;
    if json.contains("null")
        && let Err(error) = serde_json::from_str::<T>(&json)
        && error.to_string().starts_with("invalid type: null")
    {
        return Err(format!("the value cannot be represented in JSON (for example, NaN or infinity): {error}").into());
    }
    Ok(json.into())
}

impl<T> Codec<T> {
    /// Writes a value. `subject` names it in an error.
    pub(crate) fn encode(self, value: &T, subject: impl FnOnce() -> String) -> Result<Bytes> {
        (self.encode)(value).map_err(|error| Error::invalid(format!("{}: {error}", subject())))
    }

    /// Reads a value. `subject` names its place in an error.
    pub(crate) fn decode(self, bytes: Bytes, subject: impl FnOnce() -> String) -> Result<T> {
        (self.decode)(bytes).map_err(|error| other_type(&subject(), &error))
    }
}

pub(crate) fn other_type(subject: &str, reason: impl std::fmt::Display) -> Error {
    Error::new(ErrorKind::Decode, format!("{subject} has a value of another type: {reason}"))
}

impl<T> Clone for Codec<T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for Codec<T> {}

impl<T> std::fmt::Debug for Codec<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(std::any::type_name::<T>())
    }
}
