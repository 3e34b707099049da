//! The JSON form of changes to CRDT values, used by the CLI, the HTTP API and export files.

use std::collections::BTreeMap;
use std::str;

use serde::de::Error as _;
use serde::ser::SerializeMap as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Map, Value, json};

use crate::digits;

/// Name of the only field of the object in which an export wraps a value that plain JSON could not restore. The field
/// holds one [`Change`] or an array of them.
pub const MARK: &str = "$gossip";
/// Maximum amount that one member can count up or down in a counter.
pub const MAX_COUNT: i128 = u64::MAX as i128;
/// Highest integer up to which a float holds every integer. JSON tools round higher ones.
pub const MAX_EXACT: i128 = 1 << 53;
/// Name of the field that holds bytes which are not UTF-8 text, as hexadecimal digits.
const HEX: &str = "value_hex";

/// Change of a typed value. The agent shows values in the same form, so its output can be written again.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(remote = "Self", tag = "type", content = "value", rename_all = "kebab-case", deny_unknown_fields)]
pub enum Change {
    /// Sets the value.
    Register(Bytes),
    /// Adds to a counter; a negative amount counts down.
    Counter(#[serde(with = "count")] i128),
    /// Adds and removes elements; an addition wins over a removal at the same time.
    Set(Edit),
    /// Adds and removes elements; a removal wins over an addition at the same time.
    StrictSet(Edit),
    /// Turns a flag on or off; on wins over off at the same time.
    Flag(bool),
    /// Turns a flag on or off; off wins over on at the same time.
    StrictFlag(bool),
    /// Raises the value if the number is higher.
    Max(#[serde(deserialize_with = "count::deserialize")] i64),
    /// Lowers the value if the number is lower.
    Min(#[serde(deserialize_with = "count::deserialize")] i64),
    /// Records a number in a quantile sketch.
    Sketch(#[serde(deserialize_with = "count::deserialize")] u64),
    /// Changes fields, and removes fields whose change is null.
    Map(BTreeMap<String, Option<Self>>),
}

impl Serialize for Change {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Register(bytes) if bytes.text().is_none() => {
                let mut object = serializer.serialize_map(Some(2))?;
                object.serialize_entry("type", self.name())?;
                object.serialize_entry(HEX, &digits::write(&bytes.0))?;
                object.end()
            }
            // Not a recursion: this is the inherent function that `remote` derives.
            _ => Self::serialize(self, serializer),
        }
    }
}

impl<'de> Deserialize<'de> for Change {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut object = Map::deserialize(deserializer)?;
        if let Some(digits) = object.remove(HEX)
            && object.insert("value".into(), json!({ HEX: digits })).is_some()
        {
            return Err(D::Error::custom("`value` and `value_hex` cannot be used together"));
        }
        // Not a recursion: this is the inherent function that `remote` derives.
        Self::deserialize(Value::Object(object)).map_err(D::Error::custom)
    }
}

/// Bytes that are usually text: a string in JSON, or an object with hexadecimal digits if they are not UTF-8.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Bytes(Vec<u8>);

impl Bytes {
    fn text(&self) -> Option<&str> {
        str::from_utf8(&self.0).ok()
    }
}

impl From<Vec<u8>> for Bytes {
    fn from(bytes: Vec<u8>) -> Self {
        Self(bytes)
    }
}

impl From<String> for Bytes {
    fn from(text: String) -> Self {
        Self(text.into_bytes())
    }
}

impl From<Bytes> for Vec<u8> {
    fn from(bytes: Bytes) -> Self {
        bytes.0
    }
}

impl AsRef<[u8]> for Bytes {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Serialize for Bytes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.text() {
            Some(text) => text.serialize(serializer),
            None => json!({ HEX: digits::write(&self.0) }).serialize(serializer),
        }
    }
}

impl<'de> Deserialize<'de> for Bytes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match Value::deserialize(deserializer)? {
            Value::String(text) => Ok(text.into()),
            Value::Object(object) if object.len() == 1 && object.contains_key(HEX) => {
                let bytes = object[HEX].as_str().and_then(digits::read);
                bytes.map(Self).ok_or_else(|| D::Error::custom("`value_hex` must be pairs of hexadecimal digits"))
            }
            other => Err(D::Error::custom(format!("{other} is not a string"))),
        }
    }
}

/// JSON format of integers. Those beyond 64 bits are strings of digits, because most JSON readers would round them.
mod count {
    use super::{Deserialize as _, Deserializer, MAX_EXACT, Serialize as _, Serializer, Value};

    pub(super) fn serialize<S: Serializer>(number: &i128, serializer: S) -> Result<S::Ok, S::Error> {
        match (i64::try_from(*number), u64::try_from(*number)) {
            (Ok(number), _) => number.serialize(serializer),
            (_, Ok(number)) => number.serialize(serializer),
            _ => number.to_string().serialize(serializer),
        }
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>, T: TryFrom<i128>>(deserializer: D) -> Result<T, D::Error> {
        let value = Value::deserialize(deserializer)?;
        let number = match &value {
            Value::Number(number) => number.as_i128(),
            // Only integers that a float would round may be strings; a shorter one in quotes is a mistake.
            Value::String(digits) => digits.parse().ok().filter(|number| !(-MAX_EXACT..=MAX_EXACT).contains(number)),
            _ => None,
        };
        let number = number.ok_or_else(|| serde::de::Error::custom(format!("{value} is not a whole number")))?;
        T::try_from(number).map_err(|_| serde::de::Error::custom(format!("{value} does not fit in 64 bits")))
    }
}

/// Elements to add, or elements to add and to remove.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "routes", derive(schemars::JsonSchema))]
#[serde(untagged)]
pub enum Edit {
    Add(Vec<Bytes>),
    Both(Both),
}

/// Elements to add and to remove.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "routes", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Both {
    pub add: Vec<Bytes>,
    pub remove: Vec<Bytes>,
}

/// Value that an import writes under a key.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "routes", derive(schemars::JsonSchema))]
#[serde(untagged)]
pub enum Stored {
    Text(String),
    /// Typed values: usually one, or several if members concurrently used the key with different types.
    Typed(Vec<Change>),
}

impl Change {
    /// Returns the name of the type.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Register(_) => "register",
            Self::Counter(_) => "counter",
            Self::Set(_) => "set",
            Self::StrictSet(_) => "strict-set",
            Self::Flag(_) => "flag",
            Self::StrictFlag(_) => "strict-flag",
            Self::Max(_) => "max",
            Self::Min(_) => "min",
            Self::Sketch(_) => "sketch",
            Self::Map(_) => "map",
        }
    }

    /// Wraps a change in maps, so that it applies to the field at `path`. Without a change it removes the field.
    pub fn of_field(change: Option<Self>, path: &[String]) -> Option<Self> {
        path.iter().rev().fold(change, |change, field| Some(Self::Map(BTreeMap::from([(field.clone(), change)]))))
    }

    /// Checks that one member can make this change.
    pub fn check(&self) -> Result<(), String> {
        match self {
            Self::Counter(amount) if amount.abs() > MAX_COUNT => {
                Err(format!("the amount {amount} is too large: a member can add or subtract at most {MAX_COUNT}"))
            }
            Self::Map(fields) => fields.values().flatten().try_for_each(Self::check),
            _ => Ok(()),
        }
    }

    /// Returns true if the change only removes something, so that it needs an existing value.
    pub fn only_removes(&self) -> bool {
        match self {
            Self::Set(edit) | Self::StrictSet(edit) => edit.added().is_empty(),
            Self::Map(fields) => fields.values().all(|field| field.as_ref().is_none_or(Self::only_removes)),
            _ => false,
        }
    }

    fn len(&self) -> usize {
        let texts = |texts: &[Bytes]| texts.iter().map(|text| text.0.len() + 32).sum::<usize>();
        match self {
            Self::Register(bytes) => bytes.0.len(),
            Self::Set(edit) | Self::StrictSet(edit) => texts(edit.added()) + texts(edit.removed()),
            Self::Map(fields) => {
                fields.iter().map(|(name, field)| name.len() + field.as_ref().map_or(0, Self::len)).sum()
            }
            _ => 32,
        }
    }
}

impl Edit {
    pub fn added(&self) -> &[Bytes] {
        match self {
            Self::Add(add) => add,
            Self::Both(both) => &both.add,
        }
    }

    pub fn removed(&self) -> &[Bytes] {
        match self {
            Self::Add(_) => &[],
            Self::Both(both) => &both.remove,
        }
    }
}

impl Stored {
    /// Returns the changes that write this value.
    pub fn into_changes(self) -> Vec<Change> {
        match self {
            Self::Text(text) => vec![Change::Register(text.into())],
            Self::Typed(changes) => changes,
        }
    }

    /// Returns the length in bytes: exact for text, an estimate for typed values.
    #[allow(clippy::len_without_is_empty, reason = "it is a size, not a number of elements")]
    pub fn len(&self) -> usize {
        match self {
            Self::Text(text) => text.len(),
            Self::Typed(changes) => changes.iter().map(Change::len).sum(),
        }
    }
}
