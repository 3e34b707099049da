//! Values of keys, with their types.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::change::Bytes;
use crate::digits;

words! {
    /// Type of a value.
    pub enum ValueType {
        Register = "register",
        Counter = "counter",
        Set = "set",
        StrictSet = "strict-set",
        Map = "map",
        Flag = "flag",
        StrictFlag = "strict-flag",
        Max = "max",
        Min = "min",
        Sketch = "sketch",
    }
}

/// A value and its type.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "routes", derive(schemars::JsonSchema))]
pub struct Typed {
    #[serde(rename = "type")]
    pub kind: ValueType,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<Value>,
    /// Bytes of the value, if it is not UTF-8 text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value_hex: Option<String>,
    /// Values of other types, if members wrote different types concurrently.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub also: Vec<Typed>,
}

json_for!(Typed);

impl Typed {
    /// A register with this text or these bytes.
    pub fn register(bytes: &[u8]) -> Self {
        let (text, value_hex) = digits::split(bytes);
        Self { kind: ValueType::Register, value: text.map(Value::Text), value_hex, also: Vec::new() }
    }

    /// Returns the text or the bytes of a register.
    pub fn bytes(&self) -> Vec<u8> {
        let text = if let Some(Value::Text(text)) = &self.value { Some(text.as_str()) } else { None };
        digits::join(text, self.value_hex.as_deref())
    }
}

/// A value. Its form depends on its type.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "routes", derive(schemars::JsonSchema))]
#[serde(untagged)]
pub enum Value {
    /// A register, or the digits of a counter that has more than 64 bits.
    Text(String),
    /// A counter, a maximum or a minimum.
    Integer(#[cfg_attr(feature = "routes", schemars(with = "i128"))] serde_json::Number),
    /// A flag.
    Flag(bool),
    /// The elements of a set, in ascending order.
    Elements(Vec<Bytes>),
    /// The fields of a map.
    Fields(BTreeMap<String, Typed>),
    /// The count of the numbers in a sketch, and their quantiles `min`, `p50`, `p90`, `p99` and `max`.
    Sketch(BTreeMap<String, Option<u64>>),
    /// Null if a maximum or a minimum has no number. A type of a newer version may have any form.
    Other(#[cfg_attr(feature = "routes", schemars(with = "()"))] serde_json::Value),
}
