//! The values in a serialised [`Config`], and how they override those of a preset.

use core::fmt;
use core::time::Duration;

use serde::de::{Error, Unexpected, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use super::{Config, parse_rate, parse_size};

/// A deserialised value that overrides a field of type `T`.
pub(super) trait Apply<T> {
    fn apply(self, target: &mut T);
}

impl<T> Apply<T> for T {
    fn apply(self, target: &mut T) {
        *target = self;
    }
}

/// A setting that a document may omit. Unlike an `Option`, it is encoded exactly like its value in every format.
pub(super) struct Setting<V>(Option<V>);

impl<V> Setting<V> {
    /// Overrides `target` if the setting was given.
    pub(super) fn apply_to<T>(self, target: &mut T)
    where
        V: Apply<T>,
    {
        if let Some(value) = self.0 {
            value.apply(target);
        }
    }
}

impl<V> Default for Setting<V> {
    fn default() -> Self {
        Self(None)
    }
}

impl<'de, V: Deserialize<'de>> Deserialize<'de> for Setting<V> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        V::deserialize(deserializer).map(|value| Self(Some(value)))
    }
}

/// A preset, given by its name.
pub(super) struct Preset(pub(super) Config);

impl<'de> Deserialize<'de> for Preset {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_str(PresetVisitor)
    }
}

struct PresetVisitor;

impl Visitor<'_> for PresetVisitor {
    type Value = Preset;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(r#""local", "lan" or "wan""#)
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<Preset, E> {
        Config::preset(name).map(Preset).ok_or_else(|| E::invalid_value(Unexpected::Str(name), &self))
    }
}

/// A duration, such as `"400ms"`.
#[derive(Deserialize)]
#[serde(transparent)]
pub(super) struct Time(#[serde(with = "super::serde_duration")] Duration);

impl Apply<Duration> for Time {
    fn apply(self, target: &mut Duration) {
        *target = self.0;
    }
}

/// A number of bytes, or a size such as `"64MB"`.
#[derive(Default, Serialize)]
#[serde(transparent)]
pub(super) struct Size(pub(super) usize);

impl<'de> Deserialize<'de> for Size {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let expected = "a number of bytes, or a size such as 500kB, 64MB or 1.5GiB";
        let bytes = Quantity { parse: parse_size, expected }.read(deserializer)?;
        usize::try_from(bytes).map(Self).map_err(|_| Error::invalid_value(Unexpected::Unsigned(bytes), &SMALLER))
    }
}

impl Apply<usize> for Size {
    fn apply(self, target: &mut usize) {
        *target = self.0;
    }
}

impl Apply<Option<usize>> for Option<Size> {
    fn apply(self, target: &mut Option<usize>) {
        *target = self.map(|size| size.0);
    }
}

/// A number of bytes per second, or a rate such as `"1MB/s"`.
pub(super) struct Rate(u64);

impl<'de> Deserialize<'de> for Rate {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let expected = "a number of bytes per second, or a rate such as 500kB/s or 64MB/s";
        Quantity { parse: parse_rate, expected }.read(deserializer).map(Self)
    }
}

impl Apply<u64> for Rate {
    fn apply(self, target: &mut u64) {
        *target = self.0;
    }
}

const SMALLER: &str = "a smaller size";

/// Reads an integer, or a text with a unit.
struct Quantity {
    parse: fn(&str) -> Option<u64>,
    expected: &'static str,
}

impl Quantity {
    fn read<'de, D: Deserializer<'de>>(self, deserializer: D) -> Result<u64, D::Error> {
        // A binary format may not record the type of a value.
        if deserializer.is_human_readable() {
            deserializer.deserialize_any(self)
        } else {
            deserializer.deserialize_u64(self)
        }
    }
}

impl Visitor<'_> for Quantity {
    type Value = u64;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.expected)
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<u64, E> {
        Ok(number)
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<u64, E> {
        u64::try_from(number).map_err(|_| E::invalid_value(Unexpected::Signed(number), &self))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<u64, E> {
        match (self.parse)(text) {
            // The value is written back as an integer, and those of TOML are signed.
            Some(number) if i64::try_from(number).is_ok() => Ok(number),
            Some(_) => Err(E::invalid_value(Unexpected::Str(text), &SMALLER)),
            None => Err(E::invalid_value(Unexpected::Str(text), &self)),
        }
    }
}
