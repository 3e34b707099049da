//! The keyring file, which holds the shared keys of an encrypted cluster.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use zeroize::Zeroizing;

use super::cipher::Key;

/// Maximum number of entries (lines) in a keyring.
const MAX_LINES: usize = 4;
/// The first word of a line that holds a key. Future key types will use another number.
const KEY: &str = "gossip-key-1";
/// The line that allows plaintext packets.
const UNSEALED: &str = "unsealed";

/// The encryption keys of a cluster, in order of preference. All members have the same keyring.
///
/// ```text
/// gossip-key-1 9c4e 3fa01c…        the key's id, then the key as 64 hexadecimal digits
/// unsealed                         allows plaintext, while migrating a running cluster
/// ```
///
/// A node accepts packets that match any line, and sends to each member using the topmost line that the member is known
/// to have.
///
/// To rotate a key, first add the new line at the top on all members, and then remove the old line from all members.
/// Within each step, you can update the members in any order. Because `unsealed` counts as a line, the same steps
/// enable or disable encryption in a running cluster.
///
/// Extra whitespace, empty lines and text after `#` are ignored. The `Debug` output shows only key ids. The keys are
/// zeroised on drop.
#[derive(Clone, Default)]
pub struct Keyring {
    lines: Vec<Line>,
}

/// One entry of a keyring: a key, or the `unsealed` line that allows plaintext.
#[derive(Clone)]
#[allow(clippy::large_enum_variant, reason = "a keyring has four lines at most")]
pub(super) enum Line {
    Key(Key),
    Unsealed,
}

impl Line {
    /// Returns the *mark*, the byte that identifies this line in packets.
    pub(super) fn mark(&self) -> u8 {
        match self {
            Self::Key(key) => key.id().mark(),
            Self::Unsealed => KeyId::UNSEALED,
        }
    }
}

/// The public id of a key: four hexadecimal digits derived from it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyId(u16);

impl KeyId {
    /// The byte that identifies the keyring's `unsealed` (plaintext) entry in packets.
    pub(super) const UNSEALED: u8 = 0;

    pub(super) fn new(derived: u16) -> Self {
        // The first byte identifies the key in packets. Keep it nonzero, because 0 stands for the `unsealed` entry.
        Self(if derived < 0x100 { derived | 0x100 } else { derived })
    }

    /// Returns the first two digits, which identify the key in packets.
    pub fn mark(self) -> u8 {
        (self.0 >> 8) as u8
    }
}

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:04x}", self.0)
    }
}

impl fmt::Debug for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl Keyring {
    /// Parses a keyring file.
    ///
    /// # Errors
    /// Returns an error that gives the line and the problem. The error never contains a key.
    pub fn parse(text: &str) -> Result<Self, KeyringError> {
        let mut keyring = Self { lines: Vec::with_capacity(MAX_LINES) };
        for (number, line) in (1..).zip(text.lines()) {
            let line = line.split('#').next().unwrap_or_default();
            let mut words = line.split_whitespace();
            let Some(first) = words.next() else { continue };
            let wrong = |mistake| Err(KeyringError { line: number, mistake });
            let line = match (first, words.next(), words.next(), words.next()) {
                (UNSEALED, None, ..) => Line::Unsealed,
                (KEY, Some(id), Some(key), None) => match read_key(id, key) {
                    Ok(key) => Line::Key(key),
                    Err(mistake) => return wrong(mistake),
                },
                _ => return wrong(ParseErrorKind::Unknown),
            };
            keyring.push(number, line)?;
        }
        keyring.finish()
    }

    /// Creates a keyring from secret keys, in order of preference. `None` represents the `unsealed` line.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Keyring::parse`].
    pub fn from_keys<'a>(keys: impl IntoIterator<Item = Option<&'a [u8; 32]>>) -> Result<Self, KeyringError> {
        let mut keyring = Self { lines: Vec::with_capacity(MAX_LINES) };
        for (number, key) in (1..).zip(keys) {
            keyring.push(number, key.map_or(Line::Unsealed, |key| Line::Key(Key::new(key))))?;
        }
        keyring.finish()
    }

    fn push(&mut self, number: usize, line: Line) -> Result<(), KeyringError> {
        if self.find(line.mark()).is_some() {
            return Err(KeyringError { line: number, mistake: ParseErrorKind::Repeated });
        }
        if self.lines.len() == MAX_LINES {
            return Err(KeyringError { line: number, mistake: ParseErrorKind::TooMany });
        }
        self.lines.push(line);
        Ok(())
    }

    fn finish(&self) -> Result<Self, KeyringError> {
        // Clone to drop the spare capacity, because shrinking in place could leave a copy of the keys in memory.
        if self.lines.is_empty() {
            Err(KeyringError { line: 0, mistake: ParseErrorKind::Empty })
        } else {
            Ok(Self { lines: self.lines.clone() })
        }
    }

    /// Formats a key of 32 random bytes as a line of a keyring file.
    pub fn line(key: &[u8; 32]) -> String {
        write_secret(format!("{KEY} {} ", Key::new(key).id()), key)
    }

    /// Returns the key ids in order of preference. `None` represents the `unsealed` line.
    pub fn ids(&self) -> impl Iterator<Item = Option<KeyId>> + '_ {
        self.lines.iter().map(|line| match line {
            Line::Key(key) => Some(key.id()),
            Line::Unsealed => None,
        })
    }

    /// Returns the secret keys, in the same order as [`Keyring::ids`].
    #[cfg(feature = "identities")]
    pub fn expose(&self) -> impl Iterator<Item = Option<&[u8; 32]>> {
        self.lines.iter().map(|line| match line {
            Line::Key(key) => Some(key.secret()),
            Line::Unsealed => None,
        })
    }

    /// Returns whether plaintext packets are accepted.
    pub fn takes_unsealed(&self) -> bool {
        self.find(KeyId::UNSEALED).is_some()
    }

    /// Returns the keyring's first entry, which is the preferred one for sending.
    pub(super) fn preferred(&self) -> &Line {
        self.lines.first().unwrap_or(&Line::Unsealed)
    }

    /// Returns the entry to use for a peer. `held` is the id byte of an entry that the peer is known to have.
    ///
    /// Falls back to the last (least preferred) entry if `held` is `None` or is not in this keyring.
    pub(super) fn line_for(&self, held: Option<u8>) -> &Line {
        let lowest = || self.lines.last().unwrap_or(&Line::Unsealed);
        held.and_then(|mark| self.find(mark)).unwrap_or_else(lowest)
    }

    /// Returns the entry to try for a node whose keyring is unknown. As `turn` increases, the result cycles through all
    /// entries, starting with the least preferred.
    pub(super) fn turn(&self, turn: usize) -> &Line {
        self.lines.iter().rev().nth(turn % self.lines.len().max(1)).unwrap_or(&Line::Unsealed)
    }

    /// Returns the entry that the byte `mark` identifies in packets.
    pub(super) fn find(&self, mark: u8) -> Option<&Line> {
        self.lines.iter().find(|line| line.mark() == mark)
    }
}

impl fmt::Debug for Keyring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.ids()).finish()
    }
}

/// Appends 32 secret bytes to a line as hexadecimal digits.
pub(super) fn write_secret(mut line: String, secret: &[u8; 32]) -> String {
    // Allocate only once, because growing the string would leave a copy of the secret in memory.
    line.reserve_exact(64);
    for byte in secret {
        line.extend([byte >> 4, byte & 15].map(|digit| char::from(b"0123456789abcdef"[usize::from(digit)])));
    }
    line
}

/// Parses 32 secret bytes from 64 hexadecimal digits.
pub(super) fn read_secret(digits: &str) -> Option<Zeroizing<[u8; 32]>> {
    let digits = digits.as_bytes();
    if digits.len() != 64 || !digits.iter().all(u8::is_ascii_hexdigit) {
        return None;
    }
    let mut bytes = Zeroizing::new([0_u8; 32]);
    for (byte, digits) in bytes.iter_mut().zip(digits.as_chunks::<2>().0) {
        *byte = digits.iter().fold(0, |byte, digit| byte << 4 | value(*digit));
    }
    Some(bytes)
}

fn read_key(id: &str, digits: &str) -> Result<Key, ParseErrorKind> {
    let key = Key::new(&*read_secret(digits).ok_or(ParseErrorKind::Digits)?);
    if format!("{}", key.id()).eq_ignore_ascii_case(id) { Ok(key) } else { Err(ParseErrorKind::Typing) }
}

/// The value of a hexadecimal digit.
fn value(digit: u8) -> u8 {
    (digit & 15) + if digit.is_ascii_digit() { 0 } else { 9 }
}

/// An error from parsing a keyring file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyringError {
    /// The line number, starting at 1, or 0 if the error concerns the whole file.
    pub line: usize,
    mistake: ParseErrorKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ParseErrorKind {
    Unknown,
    Digits,
    Typing,
    Repeated,
    TooMany,
    Empty,
}

impl fmt::Display for KeyringError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.line > 0 {
            write!(f, "line {}: ", self.line)?;
        }
        f.write_str(match self.mistake {
            ParseErrorKind::Unknown => "expected `gossip-key-1 ID KEY` or `unsealed`",
            ParseErrorKind::Digits => "a key must be 64 hexadecimal digits",
            ParseErrorKind::Typing => "the key does not match its id; check both for typos",
            ParseErrorKind::Repeated => {
                "an earlier line has the same key, or a key with the same id prefix; remove it or generate a new key"
            }
            ParseErrorKind::TooMany => "a keyring can have at most 4 lines; remove those that no member needs",
            ParseErrorKind::Empty => "the keyring has neither a key nor the line `unsealed`",
        })
    }
}

impl core::error::Error for KeyringError {}

#[cfg(test)]
mod tests {
    use alloc::string::ToString as _;

    use super::*;

    fn error(text: &str) -> String {
        Keyring::parse(text).unwrap_err().to_string()
    }

    #[test]
    fn a_keyring_reads_the_lines_that_it_writes() {
        let (one, two) = (Keyring::line(&[1; 32]), Keyring::line(&[0xfe; 32]));
        let ring = Keyring::parse(&format!("# of the cluster\n\n {two} # new\r\n{one}\nunsealed\n")).unwrap();
        let id = |key| Some(Key::new(&[key; 32]).id());
        assert_eq!(ring.ids().collect::<Vec<_>>(), [id(0xfe), id(1), None]);
        assert!(ring.takes_unsealed());
        assert!(!Keyring::parse(&one.to_uppercase().replace("GOSSIP-KEY", "gossip-key")).unwrap().takes_unsealed());
        assert!(Keyring::parse("unsealed").unwrap().takes_unsealed());
    }

    #[test]
    fn an_error_names_the_line_and_the_mistake_and_never_the_key() {
        let line = Keyring::line(&[0xab; 32]);
        let typed = line.replacen("abab", "abad", 1);
        assert!(error(&format!("unsealed\n{typed}")).starts_with("line 2: the key does not match its id"));
        assert!(error(&line[..line.len() - 1]).starts_with("line 1: a key must be 64"));
        assert!(error(&format!("{line}\n{line}")).starts_with("line 2: an earlier line"));
        assert!(error("\n\nsealed").starts_with("line 3: expected"));
        assert!(error("gossip-key-2 9c4e 00").starts_with("line 1: expected"));
        assert!(error("# nothing\n").starts_with("the keyring has neither"));
        for text in [&typed, &line[..line.len() - 1], &format!("{line} {line}"), &format!("{line}\n{line}")] {
            assert!(!error(text).contains("aba") && !format!("{:?}", Keyring::parse(text)).contains("aba"));
        }
    }

    #[test]
    fn a_keyring_has_four_lines_at_most() {
        let mut marks = Vec::new();
        // These keys have different marks (the first byte of the key id).
        let mut lines = (0..).filter_map(|byte| {
            let mark = Key::new(&[byte; 32]).id().mark();
            (!marks.contains(&mark)).then(|| {
                marks.push(mark);
                Keyring::line(&[byte; 32])
            })
        });
        let four: Vec<String> = lines.by_ref().take(4).collect();
        assert!(Keyring::parse(&four.join("\n")).is_ok());
        assert!(error(&format!("{}\nunsealed", four.join("\n"))).starts_with("line 5: a keyring can have at most 4"));
    }

    #[test]
    fn debug_shows_the_ids_alone() {
        let ring = Keyring::parse(&format!("{}\nunsealed", Keyring::line(&[7; 32]))).unwrap();
        assert_eq!(format!("{ring:?}"), format!("[Some({}), None]", Key::new(&[7; 32]).id()));
    }
}
