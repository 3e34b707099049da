//! Writes to standard output: handles broken pipes, formats tables and escapes untrusted text.

use std::io::{self, ErrorKind, Write as _};

use comfy_table::{CellAlignment, Table, presets};
use serde::Serialize;
use unicode_properties::{GeneralCategoryGroup, UnicodeGeneralCategory as _};

use crate::exit::Failure;
use crate::terminal;

/// Prints one line.
pub fn line(text: &str) -> Result<(), Failure> {
    bytes(format!("{text}\n").as_bytes())
}

/// Prints many lines with few system calls.
pub fn lines(lines: impl IntoIterator<Item = String>) -> Result<(), Failure> {
    let mut out = Buffered::default();
    lines.into_iter().try_for_each(|text| out.line(&text))?;
    out.flush()
}

/// Prints a value as JSON on one line.
pub fn json(value: &impl Serialize) -> Result<(), Failure> {
    line(&json_text(value)?)
}

fn json_text(value: &impl Serialize) -> Result<String, Failure> {
    let text = serde_json::to_string(value).map_err(|error| Failure::failed(format!("cannot write JSON: {error}")))?;
    Ok(printable_json(&text))
}

/// Prints bytes as they are, except that a terminal gets control characters escaped. If the reader went away
/// (`gossip list | head`), the program ends without an error message.
pub fn bytes(bytes: &[u8]) -> Result<(), Failure> {
    let mut stdout = io::stdout().lock();
    let bytes = terminal::safe_for(&stdout, bytes);
    match stdout.write_all(&bytes).and_then(|()| stdout.flush()) {
        Ok(()) => Ok(()),
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Err(Failure::reader_gone()),
        Err(error) => Err(Failure::failed(format!("cannot write to standard output: {error}"))),
    }
}

/// Buffer for many small pieces of standard output. Call [`Self::flush`] before you wait for anything, and at the end.
/// Dropping the buffer flushes it too, but ignores errors.
#[derive(Debug, Default)]
pub struct Buffered(Vec<u8>);

impl Buffered {
    /// Number of bytes at which the buffer flushes itself.
    const FULL: usize = 64 << 10;

    pub fn write(&mut self, piece: impl AsRef<[u8]>) -> Result<(), Failure> {
        self.0.extend_from_slice(piece.as_ref());
        if self.0.len() < Self::FULL { Ok(()) } else { self.flush() }
    }

    pub fn line(&mut self, text: &str) -> Result<(), Failure> {
        self.0.extend_from_slice(text.as_bytes());
        self.write("\n")
    }

    /// Adds a value as JSON on one line.
    pub fn json(&mut self, value: &impl Serialize) -> Result<(), Failure> {
        self.line(&json_text(value)?)
    }

    /// Whether everything so far has been flushed.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn flush(&mut self) -> Result<(), Failure> {
        if self.is_empty() { Ok(()) } else { bytes(&std::mem::take(&mut self.0)) }
    }
}

impl Drop for Buffered {
    fn drop(&mut self) {
        // Output remains only if the command has already failed.
        _ = self.flush();
    }
}

/// Prints a warning on standard error. Ignores errors, such as a closed standard error.
pub fn warn(text: &str) {
    note(&format!("warning: {text}"));
}

/// Prints additional information on standard error. Ignores errors, such as a closed standard error.
pub fn note(text: &str) {
    let mut stderr = io::stderr();
    let line = format!("{text}\n");
    let bytes = terminal::safe_for(&stderr, line.as_bytes());
    let _ = stderr.write_all(&bytes);
}

/// Prints rows under their column names, aligned, without lines. Columns named in `numbers` are right-aligned.
pub fn table(header: &[&str], numbers: &[&str], rows: &[Vec<String>]) -> Result<(), Failure> {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_header(header.to_vec());
    for row in rows {
        table.add_row(row.iter().map(|cell| printable(cell)));
    }
    for (index, column) in table.column_iter_mut().enumerate() {
        column.set_padding((0, 2));
        if numbers.contains(&header[index]) {
            column.set_cell_alignment(CellAlignment::Right);
        }
    }
    lines(table.lines().map(|text| text.trim_end().into()))
}

/// Escapes backslashes, control characters and invisible characters, such as direction marks. The result is one line,
/// and different texts look different. Names, keys and values come from other machines and must not control the
/// terminal.
pub fn printable(text: &str) -> String {
    let escape = |out: &mut String, c: char| {
        if c.is_ascii() { out.extend(c.escape_debug()) } else { out.extend(c.escape_unicode()) }
    };
    escaped(text, |c| c == '\\', escape)
}

/// Like [`printable`], for bytes. Those that are not UTF-8 text become `\xff` and the like.
pub fn printable_bytes(bytes: &[u8]) -> String {
    bytes.utf8_chunks().fold(String::with_capacity(bytes.len()), |mut out, chunk| {
        out.push_str(&printable(chunk.valid()));
        chunk.invalid().iter().for_each(|byte| out.push_str(&format!("\\x{byte:02x}")));
        out
    })
}

/// Replaces control characters and invisible characters in JSON text with `\u` escapes.
pub fn printable_json(json: &str) -> String {
    escaped(
        json,
        |_| false,
        |out, c| {
            c.encode_utf16(&mut [0; 2]).iter().for_each(|unit| out.push_str(&format!("\\u{unit:04x}")));
        },
    )
}

fn escaped(text: &str, also: impl Fn(char) -> bool, escape: impl Fn(&mut String, char)) -> String {
    // Most text needs no escapes, and its bytes are much faster to check than its characters.
    if text.bytes().all(|byte| matches!(byte, b' '..=b'~') && !also(byte.into())) {
        return text.into();
    }
    text.chars().fold(String::with_capacity(text.len()), |mut out, c| {
        if is_shown(c) && !also(c) {
            out.push(c);
        } else {
            escape(&mut out, c);
        }
        out
    })
}

/// Returns true if a character is visible, or combines with the one before it, as accents do.
fn is_shown(c: char) -> bool {
    if c.is_ascii() {
        return !c.is_ascii_control();
    }
    !matches!(c.general_category_group(), GeneralCategoryGroup::Other | GeneralCategoryGroup::Separator)
}

/// Formats a number with three digits and an SI prefix, such as `12.3k`.
pub fn short(value: f64) -> String {
    let (scaled, prefix) = match value {
        _ if value >= 1e9 => (value / 1e9, "G"),
        _ if value >= 1e6 => (value / 1e6, "M"),
        _ if value >= 1e3 => (value / 1e3, "k"),
        _ => (value, ""),
    };
    let digits = if scaled >= 100.0 || scaled == 0.0 { 0 } else { 1 };
    format!("{scaled:.digits$}{prefix}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_that_differ_look_different() {
        assert_eq!(printable("grün \u{1b}[31m\n"), "grün \\u{1b}[31m\\n");
        assert_eq!(printable("a\\nb \"it's\""), "a\\\\nb \"it's\"");
        assert_eq!(printable("\u{202e}abc\u{200b}\u{feff}\u{a0}"), "\\u{202e}abc\\u{200b}\\u{feff}\\u{a0}");
        // A combining accent, Hindi, an emoji.
        for text in ["e\u{301}", "\u{939}\u{93f}\u{928}\u{94d}\u{926}\u{940}", "\u{1f331}"] {
            assert_eq!(printable(text), text);
        }
        assert_eq!(printable_bytes(b"a\xff\\xff\0"), "a\\xff\\\\xff\\0");
        assert_eq!(printable_json("{\"a\":\"\\n\u{202e}\"}"), "{\"a\":\"\\n\\u202e\"}");
    }
}
