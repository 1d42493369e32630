//! Helpers for text from users: escaping it for a log or a terminal, and suggesting a name for a misspelled
//! one.
//!
//! The escapes are JSON's, so escaping a JSON document does not change its values.

use std::fmt::Write;

/// Escapes control characters, line separators and the marks that reorder text. The result is one line.
pub fn printable(text: &str) -> String {
    escape(text, &[])
}

/// Like [`printable`], but keeps line feeds and tabs.
pub fn printable_lines(text: &str) -> String {
    escape(text, &['\n', '\t'])
}

/// Returns the known name that `name` most likely misspells. Letter case and separators do not count.
pub fn nearest_name<'a>(name: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let letters = |name: &str| name.to_lowercase().replace(['-', '_', '.'], "");
    let name = letters(name);
    let candidates = known.into_iter().filter_map(|candidate| {
        // One edit is allowed for every four bytes, up to three edits.
        let allowed_edits = candidate.len().min(12) / 4;
        let edits = strsim::osa_distance(&name, &letters(candidate));
        (edits <= allowed_edits).then_some((edits, candidate))
    });
    candidates.min().map(|(_, candidate)| candidate)
}

/// Escapes the characters that [`printable`] names, except for those in `kept`.
fn escape(text: &str, kept: &[char]) -> String {
    // In UTF-8, each of those characters begins with one of these bytes.
    let may_need_escape = |byte| matches!(byte, ..0x20 | 0x7f | 0xc2 | 0xe2);
    let mut escaped = String::with_capacity(text.len());
    let mut rest = text;
    loop {
        let (plain, after) = rest.split_at(rest.bytes().position(may_need_escape).unwrap_or(rest.len()));
        escaped.push_str(plain);
        let Some(c) = after.chars().next() else { return escaped };
        rest = &after[c.len_utf8()..];
        match c {
            _ if kept.contains(&c) => escaped.push(c),
            '\n' | '\r' | '\t' => escaped.extend(c.escape_default()),
            // The ranges hold Unicode's line and paragraph separators and its bidirectional controls.
            _ if c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}') => {
                let _ = write!(escaped, "\\u{:04x}", u32::from(c));
            }
            _ => escaped.push(c),
        }
    }
}

/// Quotes a word of a printed command, if a shell would split or expand it.
pub fn shell_word(word: &str) -> std::borrow::Cow<'_, str> {
    shlex::Quoter::new().allow_nul(true).quote(word).expect("only a zero byte can be refused")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exactly_the_control_characters_and_marks_are_escaped() {
        let marks = ('\u{2028}'..='\u{202e}').chain('\u{2066}'..='\u{2069}');
        let expected = Vec::from_iter(('\0'..' ').chain('\u{7f}'..='\u{9f}').chain(marks));
        let is_escaped = |c: &char| printable(&format!("é{c}€")) != format!("é{c}€");
        assert_eq!(Vec::from_iter(('\0'..='\u{ffff}').filter(is_escaped)), expected);
    }

    #[test]
    fn only_what_a_terminal_would_interpret_is_escaped() {
        let text = "é\\ 中\n\t\r\x1b[2J\u{9b}\u{202e}";
        assert_eq!(printable(text), r"é\ 中\n\t\r\u001b[2J\u009b\u202e");
        assert_eq!(printable_lines("a\n\tb\r"), "a\n\tb\\r");
        let json = printable_lines(&serde_json::to_string_pretty(&[text]).unwrap());
        assert_eq!(serde_json::from_str::<[String; 1]>(&json).unwrap(), [text]);
    }
}
