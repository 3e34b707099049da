//! Key-value data sets (*catalogues*) for `demo` and `import --sample`, including the built-in sample.

use std::path::Path;

use serde::de::IgnoredAny;

use crate::change::Stored;
use crate::exit::Failure;
use crate::{entries, textfile};

/// Key and the text stored under it.
pub type Entry = (String, String);

const SAMPLE: &str = include_str!("../data/catalogue.json");
/// Field that holds the key of an entry, in a catalogue written as an array or as JSON Lines.
const NAME: &str = "name";

/// Returns the built-in sample: services of an invented company.
pub fn sample() -> Result<Vec<Entry>, Failure> {
    texts(entries::parse(SAMPLE, Some(NAME), "built-in sample")?.entries)
}

/// Reads a catalogue from a file: objects with a `name` in an array or in JSON Lines, or one object.
pub fn load(file: &Path) -> Result<Vec<Entry>, Failure> {
    let text = textfile::read(file, entries::MAX_FILE, "a catalogue")?;
    let mut values = serde_json::Deserializer::from_str(&text).into_iter::<IgnoredAny>();
    let key = (text.trim_start().starts_with('[') || values.nth(1).is_some()).then_some(NAME);
    texts(entries::parse(&text, key, &file.display().to_string())?.entries)
}

fn texts(entries: Vec<entries::Entry>) -> Result<Vec<Entry>, Failure> {
    let text = |(key, stored)| match stored {
        Stored::Text(text) => Ok((key, text)),
        Stored::Typed(_) => {
            Err(Failure::input(format!("the value of {key:?} is not text; a catalogue can contain only text values")))
        }
    };
    entries.into_iter().map(text).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sample_is_a_catalogue_of_real_size() {
        let sample = sample().unwrap();
        assert!(sample.len() >= 100, "{} entries", sample.len());
        for (name, value) in &sample {
            assert!((100..=600).contains(&value.len()), "{name} has {} bytes", value.len());
        }
        assert!(sample.iter().any(|(_, value)| !value.is_ascii()));
    }
}
