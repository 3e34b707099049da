//! Parser for import files: a JSON object, an array of objects, or JSON Lines.

use std::collections::BTreeMap;
use std::fmt::{self, Display};

use serde::Deserialize;
use serde::de::{Deserializer, MapAccess, Visitor};
use serde_json::Value;
use serde_json::value::RawValue;

use super::json::{Marked, Part, compact, is_marked};
use crate::change::{Change, Stored};
use crate::exit::Failure;

/// Key and the value stored under it.
pub type Entry = (String, Stored);

/// The content of a file.
#[derive(Debug, Default, PartialEq)]
pub struct Parsed {
    pub entries: Vec<Entry>,
    /// The deadlines of the keys that expire, as Unix times in milliseconds.
    pub deadlines: BTreeMap<String, u64>,
}

const WANTED: &str =
    "the file must be JSON: an object, an array of objects or JSON Lines; convert CSV, YAML or TOML first";

/// Parses entries. Without `key` the text is a JSON object whose fields are the keys. With `key` it holds objects, in
/// an array or in JSON Lines, and their field of that name holds the key. Error messages begin with `file`.
pub fn parse(text: &str, key: Option<&str>, file: &str) -> Result<Parsed, Failure> {
    let document = Document { text, file };
    let found = match key {
        Some(key) => document.elements(key)?,
        None => document.fields()?,
    };
    document.refuse_duplicates(&found)?;

    let mut parsed = Parsed::default();
    for (key, raw) in found {
        let (value, expires_at) = document.stored(raw)?;
        parsed.deadlines.extend(expires_at.map(|at| (key.clone(), at)));
        parsed.entries.push((key, value));
    }
    Ok(parsed)
}

/// Text of a file, and the file's name for error messages.
struct Document<'a> {
    text: &'a str,
    file: &'a str,
}

impl<'a> Document<'a> {
    /// Returns the JSON values of the text: usually one, several in JSON Lines.
    fn values(&self) -> Result<Vec<&'a RawValue>, Failure> {
        let values = serde_json::Deserializer::from_str(self.text).into_iter::<&'a RawValue>();
        let mut found = Vec::new();
        for value in values {
            found.push(value.map_err(|error| self.error(self.text, &error))?);
        }
        if found.is_empty() {
            return Err(Failure::input(format!("{}: the file is empty", self.file))
                .hint("to import no entries, use an empty object: {}"));
        }
        Ok(found)
    }

    fn fields(&self) -> Result<Vec<(String, &'a RawValue)>, Failure> {
        let values = self.values()?;
        let missing = "specify the field that contains the key, such as --key name";
        match (values[0].get().as_bytes()[0], values.get(1)) {
            (b'{', None) => Ok(self.read::<Fields<'a>>(values[0].get())?.0),
            (b'[', None) => {
                let what = "importing an array requires --key";
                Err(self.error_at(values[0].get(), what).hint(missing))
            }
            (b'{' | b'[', Some(second)) => {
                let what = "a second JSON value starts here; importing JSON Lines requires --key";
                Err(self.error_at(second.get(), what).hint(missing))
            }
            _ => Err(self.no_entries(values[0])),
        }
    }

    fn elements(&self, key: &str) -> Result<Vec<(String, &'a RawValue)>, Failure> {
        let (values, mut found) = (self.values()?, Vec::new());
        for value in &values {
            match value.get().as_bytes()[0] {
                b'[' => {
                    let elements: Vec<&'a RawValue> = self.read(value.get())?;
                    for element in elements {
                        found.push((self.key_of(element, key)?, element));
                    }
                }
                b'{' => {
                    let named = self.key_of(value, key);
                    let hint = "if each field of the object is a key, omit --key";
                    found.push((
                        named.map_err(|error| if values.len() == 1 { error.hint(hint) } else { error })?,
                        value,
                    ));
                }
                _ => return Err(self.no_entries(value)),
            }
        }
        Ok(found)
    }

    fn key_of(&self, element: &'a RawValue, key: &str) -> Result<String, Failure> {
        let text = element.get();
        if !text.starts_with('{') {
            return Err(self.error_at(text, "this element of the array is not an object"));
        }
        let fields: Fields<'a> = self.read(text)?;
        let field = fields.0.iter().find(|(name, _)| name == key);
        let Some((_, value)) = field else {
            return Err(self.error_at(text, format_args!("this element has no field `{key}`")));
        };
        match value.get().as_bytes()[0] {
            b'"' => self.read(value.get()),
            // The digits are kept as text, because a numeric type would lose some of a long number.
            b'-' | b'0'..=b'9' => Ok(value.get().to_string()),
            _ => Err(self.error_at(
                value.get(),
                format_args!("the field `{key}` is used as the key, so it must be a string or a number"),
            )),
        }
    }

    fn refuse_duplicates(&self, entries: &[(String, &'a RawValue)]) -> Result<(), Failure> {
        let mut seen = BTreeMap::new();
        for (key, raw) in entries {
            if let Some(first) = seen.insert(key, raw) {
                let (line, _) = self.place(self.offset(first.get()));
                return Err(self.error_at(raw.get(), format_args!("the key {key:?} is already defined on line {line}")));
            }
        }
        Ok(())
    }

    /// Returns the value of an entry, and its deadline.
    fn stored(&self, raw: &'a RawValue) -> Result<(Stored, Option<u64>), Failure> {
        // `RawValue` checks only the syntax. Parsing as `Value` also refuses values that could not be exported.
        match self.read::<Value>(raw.get())? {
            Value::String(text) => Ok((Stored::Text(text), None)),
            Value::Object(_) if is_marked(raw.get()) => self.unwrapped(self.read::<Marked<'a>>(raw.get())?.value.get()),
            _ => Ok((Stored::Text(compact(raw.get())), None)),
        }
    }

    /// Like [`Self::stored`], for the content of a wrapper.
    fn unwrapped(&self, json: &'a str) -> Result<(Stored, Option<u64>), Failure> {
        let parts: Vec<Part> = if json.starts_with('[') { self.read(json)? } else { vec![self.read(json)?] };
        let expires_at = parts.first().and_then(|part| part.expires_at);
        if parts.iter().any(|part| part.expires_at != expires_at) {
            return Err(self.error_at(json, "all values of a key must have the same `expires_at`"));
        }

        let changes: Vec<Change> = parts.into_iter().map(|part| part.change).collect();
        let value = match <[Change; 1]>::try_from(changes) {
            Ok([Change::Register(bytes)]) => match String::from_utf8(bytes.into()) {
                Ok(text) => Stored::Text(text),
                Err(error) => Stored::Typed(vec![Change::Register(error.into_bytes().into())]),
            },
            Ok(change) => Stored::Typed(change.into()),
            Err(changes) => Stored::Typed(changes),
        };
        Ok((value, expires_at))
    }

    fn read<T: Deserialize<'a>>(&self, part: &'a str) -> Result<T, Failure> {
        serde_json::from_str(part).map_err(|error| self.error(part, &error))
    }

    /// Converts an error of the parser in `part` to a failure with its place in the file.
    fn error(&self, part: &str, error: &serde_json::Error) -> Failure {
        let (line, column) = self.place(self.offset(part));
        // In the first line of the part, the parser counts columns from where the part begins.
        let column = if error.line() <= 1 { column + error.column().saturating_sub(1) } else { error.column() };
        let line = line + error.line().saturating_sub(1);
        let text = error.to_string();
        let failure = |reason: &str| Failure::input(format!("{}: line {line}, column {column}: {reason}", self.file));
        match text.split(" at line ").next().unwrap_or_default() {
            "expected ident" | "expected value" => failure("expected a JSON value").hint(WANTED),
            "recursion limit exceeded" => failure("arrays and objects are nested more than 127 levels deep"),
            "number out of range" => failure("a number is larger than 1.8e308"),
            reason if reason.starts_with("EOF") => failure("the file ends in the middle of a JSON value"),
            reason if !self.text.trim_start().starts_with(['{', '[']) => failure(reason).hint(WANTED),
            reason @ "key must be a string" => {
                failure(reason).hint("JSON needs double quotes around names, and allows no comma after the last field")
            }
            reason => failure(reason),
        }
    }

    fn no_entries(&self, value: &RawValue) -> Failure {
        self.error_at(value.get(), "this JSON value is neither an object nor an array of objects").hint(WANTED)
    }

    fn error_at(&self, part: &str, what: impl Display) -> Failure {
        let (line, column) = self.place(self.offset(part));
        Failure::input(format!("{}: line {line}, column {column}: {what}", self.file))
    }

    /// Returns the byte offset of `part`, which must be a slice of the text.
    fn offset(&self, part: &str) -> usize {
        (part.as_ptr() as usize).saturating_sub(self.text.as_ptr() as usize).min(self.text.len())
    }

    /// Returns line and column of an offset, both counted from 1. The column counts bytes, as the JSON parser does.
    fn place(&self, offset: usize) -> (usize, usize) {
        let before = &self.text.as_bytes()[..offset];
        let line = before.iter().filter(|byte| **byte == b'\n').count() + 1;
        let column = before.iter().rev().take_while(|byte| **byte != b'\n').count() + 1;
        (line, column)
    }
}

/// Fields of an object in their order, repeated ones included.
struct Fields<'a>(Vec<(String, &'a RawValue)>);

impl<'de> Deserialize<'de> for Fields<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(FieldsVisitor)
    }
}

struct FieldsVisitor;

impl<'de> Visitor<'de> for FieldsVisitor {
    type Value = Fields<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Fields<'de>, A::Error> {
        let mut fields = Vec::new();
        while let Some(field) = map.next_entry()? {
            fields.push(field);
        }
        Ok(Fields(fields))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn object(text: &str) -> Result<Vec<Entry>, Failure> {
        Ok(parse(text, None, "f.json")?.entries)
    }

    fn array(text: &str) -> Result<Vec<Entry>, Failure> {
        Ok(parse(text, Some("name"), "f.json")?.entries)
    }

    fn stored(text: &str) -> Stored {
        Stored::Text(text.into())
    }

    fn message(result: Result<Vec<Entry>, Failure>) -> String {
        result.unwrap_err().message
    }

    #[test]
    fn text_is_stored_bare_and_structures_compact() {
        let entries = object("{\"a\": \"plain\", \"b\": {\n \"x\": \"1 \\\" 2\"}}").unwrap();
        assert_eq!(entries[0].1, stored("plain"));
        assert_eq!(entries[1].1, stored(r#"{"x":"1 \" 2"}"#));
    }

    #[test]
    fn a_string_is_its_text_even_if_that_is_json() {
        let entries = object(r#"{"a": "10115", "b": "true", "c": "\"x\"", "d": " [1, 2]"}"#).unwrap();
        let values: Vec<Stored> = entries.into_iter().map(|(_, value)| value).collect();
        assert_eq!(values, ["10115", "true", "\"x\"", " [1, 2]"].map(stored));
    }

    #[test]
    fn an_invalid_misspelt_or_ambiguous_deadline_is_refused() {
        for parts in [
            r#"{"type": "flag", "value": true, "expires_at": "soon"}"#,
            r#"{"type": "flag", "value": true, "expires": 5}"#,
            r#"[{"type": "flag", "value": true, "expires_at": 5}, {"type": "max", "value": 1}]"#,
        ] {
            let message = message(object(&format!(r#"{{"k": {{"$gossip": {parts}}}}}"#)));
            assert!(message.starts_with("f.json: line 1"), "{message}");
        }
    }

    #[test]
    fn a_value_of_no_known_type_is_refused_with_its_place() {
        let text = "{\n  \"c\": {\"$gossip\": {\"type\": \"tree\", \"value\": 5}}\n}";
        let message = message(object(text));
        assert!(message.contains("line 2") && message.contains("tree"), "{message}");
    }

    #[test]
    fn objects_are_keyed_by_a_field_in_an_array_and_in_json_lines() {
        let expected = [("a".into(), stored(r#"{"name":"a","n":1}"#)), ("b".into(), stored(r#"{"name":"b"}"#))];
        for text in [
            r#"[{"name": "a", "n": 1}, {"name": "b"}]"#,
            "{\"name\": \"a\", \"n\": 1}\r\n\r\n{\"name\": \"b\"}\r\n",
            "{\"name\": \"a\", \"n\": 1}{\"name\": \"b\"}",
            "[{\"name\": \"a\", \"n\": 1}]\n[{\"name\": \"b\"}]",
        ] {
            assert_eq!(array(text).unwrap(), expected, "{text}");
        }
        assert_eq!(array("{\"name\": \"b\"}\n").unwrap(), expected[1..]);
        let failure = object("{\"name\": \"a\"}\n{\"name\": \"b\"}").unwrap_err();
        assert!(
            failure.message.contains("line 2, column 1: ") && failure.message.contains("JSON Lines requires --key")
        );
    }

    #[test]
    fn a_number_is_a_key_digit_by_digit() {
        let entries = array(r#"[{"name": 7}, {"name": 12345678901234567890123}, {"name": -1.50}]"#).unwrap();
        let keys: Vec<&str> = entries.iter().map(|(key, _)| key.as_str()).collect();
        assert_eq!(keys, ["7", "12345678901234567890123", "-1.50"]);
        assert!(message(array(r#"[{"name": 7}, {"name": "7"}]"#)).contains("already defined on line 1"));
    }

    #[test]
    fn invalid_json_names_line_and_column() {
        assert!(message(object("{\n  \"a\": 1,\n  \"b\": oops\n}")).contains("f.json: line 3, column 8"));
        assert!(object("{\"a\": 1,}").unwrap_err().hint.unwrap().contains("comma"));
        assert!(message(object("{\"a\": 1} trailing")).contains("line 1, column 12"));
    }

    #[test]
    fn other_formats_are_refused_with_the_word_that_json_is_wanted() {
        for text in
            ["name,port\nweb,1", "web: 1", "- name: web", "[web]\nport = 1", "[[web]]\nport = 1", "\"a\",\"b\"", "7"]
        {
            for result in [object(text), array(text)] {
                let hint = result.unwrap_err().hint.unwrap_or_default();
                assert!(hint.contains("JSON") && hint.contains("CSV"), "{text}: {hint}");
            }
        }
        for text in ["", " \r\n"] {
            assert!(message(object(text)).contains("is empty") && message(array(text)).contains("is empty"));
        }
    }

    #[test]
    fn a_problem_inside_an_element_is_placed_in_the_file() {
        let text = "[\n  {\"name\": \"a\"},\n  {\"name\": null}\n]";
        let message = message(array(text));
        assert!(message.contains("line 3, column 12"), "{message}");
    }

    #[test]
    fn elements_without_a_usable_key_are_refused() {
        for text in ["[1]", "[{}]", "{}", "[{\"name\": null}]", "[{\"name\": \"a\"}, {\"name\": \"a\"}]"] {
            assert!(array(text).is_err(), "{text}");
        }
    }

    #[test]
    fn an_empty_name_is_a_key_like_any_other() {
        assert_eq!(array("[{\"name\": \"\"}]").unwrap()[0].0, "");
    }

    #[test]
    fn a_repeated_key_is_refused_with_both_lines() {
        let message = message(object("{\n\"a\": 1,\n\"a\": 2}"));
        assert!(message.contains("line 3") && message.contains("line 2"), "{message}");
    }

    #[test]
    fn what_could_not_be_exported_is_refused_with_its_limit() {
        assert!(object(r#"{"a": "\ud800"}"#).is_err());
        assert!(message(object(r#"{"a": [1e999]}"#)).contains("1.8e308"));
        let deep = format!("{{\"a\": {}{}}}", "[".repeat(200), "]".repeat(200));
        assert!(message(object(&deep)).contains("127"));
    }

    #[test]
    fn an_array_needs_a_key() {
        assert!(object("[]").unwrap_err().hint.unwrap().contains("--key"));
        assert!(message(object("7")).contains("neither"));
    }
}
