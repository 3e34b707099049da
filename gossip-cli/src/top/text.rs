//! Fits texts to the screen.

use ratatui::text::Span;

/// Begins each line of a text but its first.
pub(super) const INDENT: &str = "  ";

/// Number of columns that a text takes.
pub(super) fn width(text: &str) -> usize {
    Span::from(text).width()
}

/// Breaks a text into lines between its words. Only a word that is longer than a line is broken itself.
pub(super) fn wrap(text: &str, columns: usize) -> Vec<String> {
    let mut lines = Vec::new();
    let mut line = String::new();
    for word in text.split_inclusive(' ') {
        if width(&line) + width(word.trim_end()) > columns && !line.trim().is_empty() {
            lines.push(std::mem::replace(&mut line, INDENT.into()));
        }
        for character in word.chars() {
            let needed = width(&line) + width(character.encode_utf8(&mut [0; 4]));
            if needed > columns && character != ' ' && !line.trim().is_empty() {
                lines.push(std::mem::replace(&mut line, INDENT.into()));
            }
            line.push(character);
        }
    }
    lines.push(line);
    lines
}

/// Drops the line ends from the end of an escaped text.
pub(super) fn without_line_end(mut text: &str) -> &str {
    while let Some(rest) = text.strip_suffix("\\n").or_else(|| text.strip_suffix("\\r")) {
        // After an odd number of backslashes, the last backslash is the second half of an escaped one.
        if rest.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1 {
            break;
        }
        text = rest;
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_end_between_words_and_lose_nothing() {
        assert_eq!(wrap("run force-leave now", 15), ["run force-leave ", "  now"]);
        assert_eq!(wrap("a 0123456789", 8), ["a ", "  012345", "  6789"]);
        assert_eq!(wrap("日本 語", 5), ["日本 ", "  語"]);
    }

    #[test]
    fn only_a_real_line_end_is_dropped() {
        let texts = [r"a\r\n", r"a\nb", r"C:\\n", r"a\\\n"];
        assert_eq!(texts.map(without_line_end), ["a", r"a\nb", r"C:\\n", r"a\\"]);
    }
}
