//! Redacts secret keys from messages. Users sometimes pass a key instead of its file's path, and the resulting error
//! can end up in logs.

/// First words of the lines of key files.
const MARKS: [&str; 2] = ["gossip-key-1", "gossip-identity-1"];
/// Maximum length of a word that is never redacted. A key has 64 digits, a member id 32 and a Git commit hash 40.
const MAX_PUBLIC: usize = 40;

/// Hides the keys in quoted lines of key files. Other digits stay: they may be checksums in the output of a command.
pub fn key_lines(text: &str) -> String {
    let start = MARKS.iter().filter_map(|mark| text.find(mark)).min().unwrap_or(text.len());
    format!("{}{}", &text[..start], hide(&text[start..]))
}

/// Hides all words that look like a key, for messages that quote bad input. The name in `key "NAME"` stays, because
/// checksums are usual names in the key-value store.
pub fn keys(text: &str) -> String {
    let named = text.split_once("key \"").and_then(|(before, rest)| Some((before, rest.split_once('"')?)));
    match named {
        Some((before, (name, after))) => key_lines(&format!("{}key \"{name}\"{}", hide(before), hide(after))),
        None => hide(text),
    }
}

fn hide(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for piece in text.split_inclusive(|c: char| !c.is_ascii_alphanumeric()) {
        let word = piece.trim_end_matches(|c: char| !c.is_ascii_alphanumeric());
        out.push_str(if is_key(word) { "[secret]" } else { word });
        out.push_str(&piece[word.len()..]);
    }
    out
}

/// Returns whether a word resembles a key. A truncated or slightly mistyped key is still a secret.
fn is_key(word: &str) -> bool {
    let count = |is: fn(&u8) -> bool| word.bytes().filter(is).count();
    let is_mixed = count(u8::is_ascii_digit) > 0 && count(u8::is_ascii_alphabetic) > 0;
    word.len() > MAX_PUBLIC && is_mixed && count(u8::is_ascii_hexdigit) * 10 >= word.len() * 9
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: &str = "4ccd089b28ff96da9db6c346ec114e0f5b8a319f35aba624da8cf6ed4fb8a6fb";

    #[test]
    fn a_key_is_hidden_whole_cut_short_and_mistyped() {
        for key in [KEY, &KEY[..50], &KEY.replace("96", "g6"), &KEY.to_uppercase()] {
            assert_eq!(keys(&format!("cannot read ./{key}: ü")), "cannot read ./[secret]: ü");
            let line = format!("no key \"gossip-key-1 0a1b2c3d {key}\"");
            assert_eq!([keys(&line), key_lines(&line)], ["no key \"gossip-key-1 0a1b2c3d [secret]\""; 2]);
        }
    }

    #[test]
    fn ids_numbers_and_checksums_stay() {
        for text in [KEY[..32].to_string(), "7".repeat(70), "a".repeat(70), format!("the key \"blob/{KEY}\" is full")] {
            assert_eq!(keys(&text), text);
        }
        assert_eq!(key_lines(KEY), KEY);
    }
}
