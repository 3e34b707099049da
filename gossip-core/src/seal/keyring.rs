//! The keyring: the file that makes a node a member of a sealed cluster.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use zeroize::Zeroizing;

use super::cipher::Key;

/// Maximum number of lines.
const MAX_LINES: usize = 4;
/// First word of a line with a key. A later kind of key gets another number.
const KEY: &str = "gossip-key-1";
/// The line that allows packets that are not sealed.
const UNSEALED: &str = "unsealed";

/// The keys of a cluster, in the order of preference. All members have the same keyring.
///
/// ```text
/// gossip-key-1 9c4e 3fa01c…        the key's id, and 64 hexadecimal digits
/// unsealed                         only while a running cluster changes over
/// ```
///
/// A node opens packets by each line, and sends to each member by the highest line that the member is known to hold. So
/// every change takes the same steps, in any order of the members: put the new line on top everywhere, then remove the
/// old one everywhere. `unsealed` counts as a line, so this rule also begins and ends the sealing of a running cluster.
///
/// Spaces, empty lines, and text after `#` do not count. `Debug` shows the ids of the keys. The memory of the keys is
/// overwritten when the keyring is dropped.
#[derive(Clone, Default)]
pub struct Keyring {
    lines: Vec<Line>,
}

/// A line of a keyring.
#[derive(Clone)]
#[allow(clippy::large_enum_variant, reason = "a keyring has four lines at most")]
pub(super) enum Line {
    Key(Key),
    Unsealed,
}

impl Line {
    /// The byte that stands for the line in packets.
    pub(super) fn mark(&self) -> u8 {
        match self {
            Self::Key(key) => key.id().mark(),
            Self::Unsealed => KeyId::UNSEALED,
        }
    }
}

/// The public name of a key: four hexadecimal digits, derived from the key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyId(u16);

impl KeyId {
    /// The mark of the line `unsealed`.
    pub(super) const UNSEALED: u8 = 0;

    pub(super) fn new(derived: u16) -> Self {
        // No key has the mark of `unsealed`.
        Self(if derived < 0x100 { derived | 0x100 } else { derived })
    }

    /// The first two digits, which packets carry.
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
    /// Reads a keyring file.
    ///
    /// # Errors
    /// The error names the line and the mistake. It never contains a key.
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
                _ => return wrong(Mistake::Unknown),
            };
            keyring.push(number, line)?;
        }
        keyring.finish()
    }

    /// Creates a keyring from secret keys, the preferred one first. `None` stands for the line `unsealed`.
    ///
    /// # Errors
    /// As [`Keyring::parse`].
    pub fn from_keys<'a>(keys: impl IntoIterator<Item = Option<&'a [u8; 32]>>) -> Result<Self, KeyringError> {
        let mut keyring = Self { lines: Vec::with_capacity(MAX_LINES) };
        for (number, key) in (1..).zip(keys) {
            keyring.push(number, key.map_or(Line::Unsealed, |key| Line::Key(Key::new(key))))?;
        }
        keyring.finish()
    }

    fn push(&mut self, number: usize, line: Line) -> Result<(), KeyringError> {
        if self.find(line.mark()).is_some() {
            return Err(KeyringError { line: number, mistake: Mistake::Repeated });
        }
        if self.lines.len() == MAX_LINES {
            return Err(KeyringError { line: number, mistake: Mistake::TooMany });
        }
        self.lines.push(line);
        Ok(())
    }

    fn finish(&self) -> Result<Self, KeyringError> {
        // The copy has no spare room. Shrinking the original could leave its keys behind in memory.
        if self.lines.is_empty() {
            Err(KeyringError { line: 0, mistake: Mistake::Empty })
        } else {
            Ok(Self { lines: self.lines.clone() })
        }
    }

    /// The line of a keyring file for a key of 32 random bytes.
    pub fn line(key: &[u8; 32]) -> String {
        write_secret(format!("{KEY} {} ", Key::new(key).id()), key)
    }

    /// The ids of the keys, the preferred one first. `None` stands for the line `unsealed`.
    pub fn ids(&self) -> impl Iterator<Item = Option<KeyId>> + '_ {
        self.lines.iter().map(|line| match line {
            Line::Key(key) => Some(key.id()),
            Line::Unsealed => None,
        })
    }

    /// The secret keys, in the order of [`Keyring::ids`].
    #[cfg(feature = "identities")]
    pub fn expose(&self) -> impl Iterator<Item = Option<&[u8; 32]>> {
        self.lines.iter().map(|line| match line {
            Line::Key(key) => Some(key.secret()),
            Line::Unsealed => None,
        })
    }

    /// Whether packets that are not sealed are accepted.
    pub fn takes_unsealed(&self) -> bool {
        self.find(KeyId::UNSEALED).is_some()
    }

    /// The preferred line.
    pub(super) fn top(&self) -> &Line {
        self.lines.first().unwrap_or(&Line::Unsealed)
    }

    /// The line for a node that is known to hold one: that line, or the lowest if this keyring does not have it.
    pub(super) fn line_for(&self, held: Option<u8>) -> &Line {
        let lowest = || self.lines.last().unwrap_or(&Line::Unsealed);
        held.and_then(|mark| self.find(mark)).unwrap_or_else(lowest)
    }

    /// The line for the next node of which nothing is known. All lines take turns, beginning with the lowest.
    pub(super) fn turn(&self, turn: usize) -> &Line {
        self.lines.iter().rev().nth(turn % self.lines.len().max(1)).unwrap_or(&Line::Unsealed)
    }

    /// Returns the line with this mark.
    pub(super) fn find(&self, mark: u8) -> Option<&Line> {
        self.lines.iter().find(|line| line.mark() == mark)
    }
}

impl fmt::Debug for Keyring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.ids()).finish()
    }
}

/// Appends 32 secret bytes to a line, in hexadecimal digits.
pub(super) fn write_secret(mut line: String, secret: &[u8; 32]) -> String {
    // One allocation: a shorter one would stay behind in memory.
    line.reserve_exact(64);
    for byte in secret {
        line.extend([byte >> 4, byte & 15].map(|digit| char::from(b"0123456789abcdef"[usize::from(digit)])));
    }
    line
}

/// Reads 32 secret bytes from 64 hexadecimal digits.
pub(super) fn read_secret(digits: &str) -> Option<Zeroizing<[u8; 32]>> {
    let digits = digits.as_bytes();
    if digits.len() != 64 || !digits.iter().all(u8::is_ascii_hexdigit) {
        return None;
    }
    let mut bytes = Zeroizing::new([0_u8; 32]);
    for (byte, digits) in bytes.iter_mut().zip(digits.chunks_exact(2)) {
        *byte = digits.iter().fold(0, |byte, digit| byte << 4 | value(*digit));
    }
    Some(bytes)
}

fn read_key(id: &str, digits: &str) -> Result<Key, Mistake> {
    let key = Key::new(&*read_secret(digits).ok_or(Mistake::Digits)?);
    if format!("{}", key.id()).eq_ignore_ascii_case(id) { Ok(key) } else { Err(Mistake::Typing) }
}

/// The value of a hexadecimal digit.
fn value(digit: u8) -> u8 {
    (digit & 15) + if digit.is_ascii_digit() { 0 } else { 9 }
}

/// Why a keyring file was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyringError {
    /// The number of the line, from 1; 0 if the file as a whole is wrong.
    pub line: usize,
    mistake: Mistake,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mistake {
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
            Mistake::Unknown => "expected `gossip-key-1 ID KEY` or `unsealed`",
            Mistake::Digits => "a key has 64 hexadecimal digits",
            Mistake::Typing => "the key does not fit its id, so one of them has a typing error",
            Mistake::Repeated => {
                "a line above has the same key, or one whose id begins alike; remove it or make a new key"
            }
            Mistake::TooMany => "a keyring has at most 4 lines; remove those that no member needs",
            Mistake::Empty => "the keyring has neither a key nor the line `unsealed`",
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
        assert!(error(&format!("unsealed\n{typed}")).starts_with("line 2: the key does not fit its id"));
        assert!(error(&line[..line.len() - 1]).starts_with("line 1: a key has 64"));
        assert!(error(&format!("{line}\n{line}")).starts_with("line 2: a line above"));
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
        // Keys whose ids begin differently.
        let mut lines = (0..).filter_map(|byte| {
            let mark = Key::new(&[byte; 32]).id().mark();
            (!marks.contains(&mark)).then(|| {
                marks.push(mark);
                Keyring::line(&[byte; 32])
            })
        });
        let four: Vec<String> = lines.by_ref().take(4).collect();
        assert!(Keyring::parse(&four.join("\n")).is_ok());
        assert!(error(&format!("{}\nunsealed", four.join("\n"))).starts_with("line 5: a keyring has at most 4"));
    }

    #[test]
    fn debug_shows_the_ids_alone() {
        let ring = Keyring::parse(&format!("{}\nunsealed", Keyring::line(&[7; 32]))).unwrap();
        assert_eq!(format!("{ring:?}"), format!("[Some({}), None]", Key::new(&[7; 32]).id()));
    }
}
