//! Parses and validates member names and tags.

use std::collections::BTreeMap;

pub(crate) use gossip_member::Profile;
use gossip_member::ProfileError;

use crate::exit::Failure;

pub(crate) fn refused(error: ProfileError) -> Failure {
    Failure::input(error.message).hint(error.hint)
}

/// Checks the name of a member.
pub(crate) fn check_name(name: &str) -> Result<(), Failure> {
    Profile::new(name, BTreeMap::new()).map(drop).map_err(refused)
}

/// Parses tags that are written as `KEY=VALUE`.
pub(crate) fn parse_tags(list: &[String]) -> Result<BTreeMap<String, String>, Failure> {
    let mut tags = BTreeMap::new();
    for tag in list {
        let (key, value) = parse_tag(tag)?;
        if tags.insert(key.clone(), value.clone()).is_some_and(|other| other != value) {
            return Err(Failure::input(format!("the tag `{key}` is specified more than once, with different values"))
                .hint("a member has one value for each tag; to give it several roles, use a key for each"));
        }
    }
    Ok(tags)
}

/// Splits `NAME=VALUE`. With a space before the equals sign, as in TOML, spaces after it are dropped, too.
pub(crate) fn split_assignment(text: &str) -> Option<(&str, &str)> {
    let (name, value) = text.split_once('=')?;
    let spaced = name.ends_with(char::is_whitespace);
    Some((name.trim(), if spaced { value.trim_start() } else { value }))
}

pub(crate) fn parse_tag(tag: &str) -> Result<(String, String), Failure> {
    match split_assignment(tag) {
        Some((key, value)) if !key.is_empty() => Ok((key.to_string(), value.to_string())),
        _ => Err(Failure::input(format!("`{tag}` is not a valid tag"))
            .hint("use the form KEY=VALUE, such as --tag role=web")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tags(list: &[&str]) -> Result<BTreeMap<String, String>, Failure> {
        parse_tags(&list.iter().map(ToString::to_string).collect::<Vec<_>>())
    }

    #[test]
    fn spaces_are_dropped_only_around_a_spaced_equals_sign() {
        let written = tags(&["role = web", "zone=ä=b", "empty=", "padded= x"]).unwrap();
        assert_eq!(["role", "zone", "empty", "padded"].map(|key| written[key].as_str()), ["web", "ä=b", "", " x"]);
    }

    #[test]
    fn a_tag_without_a_key_or_given_twice_is_refused() {
        for bad in [&["role"][..], &["=x"], &["a=1", "a=2"]] {
            assert!(tags(bad).is_err(), "{bad:?}");
        }
    }
}
