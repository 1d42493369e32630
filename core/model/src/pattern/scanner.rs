//! A cursor over a regular expression, with the flags that apply at its position.

use super::{Dialect, SyntaxError};

/// The flags, such as `(?i)`, that can change whether a text without line breaks matches.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Flags {
    pub(super) ignore_case: bool,
    /// Java's `u`. Without it, case is ignored only in ASCII.
    pub(super) unicode_case: bool,
    /// Java's `U`. Without it, `\w`, `\d` and `\s` match only ASCII.
    pub(super) unicode_classes: bool,
    pub(super) dot_matches_all: bool,
    /// Java's `x`, which ignores whitespace and `#` comments in the expression.
    pub(super) comments: bool,
}

pub(super) struct Scanner {
    chars: Vec<char>,
    /// The index in `chars` of the next character.
    pub(super) position: usize,
    pub(super) dialect: Dialect,
    pub(super) flags: Flags,
}

impl Scanner {
    pub(super) fn new(source: &str, dialect: Dialect) -> Scanner {
        Scanner { chars: source.chars().collect(), position: 0, dialect, flags: Flags::default() }
    }

    pub(super) fn is_java(&self) -> bool {
        self.dialect == Dialect::Java
    }

    /// Returns an error that points at the last character read.
    pub(super) fn error<T>(&self, problem: &'static str) -> Result<T, SyntaxError> {
        Err(SyntaxError { problem, index: self.position.saturating_sub(1) })
    }

    pub(super) fn rest(&self) -> &[char] {
        &self.chars[self.position..]
    }

    pub(super) fn peek(&self) -> Option<char> {
        self.rest().first().copied()
    }

    pub(super) fn next(&mut self) -> Option<char> {
        self.peek().inspect(|_| self.position += 1)
    }

    /// Consumes the ASCII `text` if it comes next, and returns whether it did.
    pub(super) fn eat(&mut self, text: &str) -> bool {
        let found = self.rest().iter().copied().take(text.len()).eq(text.chars());
        if found {
            self.position += text.len();
        }
        found
    }

    /// Consumes at most `max` characters for which `wanted` holds.
    pub(super) fn take(&mut self, max: usize, wanted: impl Fn(char) -> bool) -> String {
        let text: String = self.rest().iter().take(max).take_while(|c| wanted(**c)).collect();
        self.position += text.chars().count();
        text
    }

    /// Skips whitespace and `#` comments if Java's flag `x` is set.
    pub(super) fn skip_comments(&mut self) {
        while self.flags.comments {
            self.take(usize::MAX, |c| c.is_ascii_whitespace());
            if !self.eat("#") {
                break;
            }
            self.take(usize::MAX, |c| c != '\n');
        }
    }

    /// Reads a repeat count. RE2 allows no leading zero.
    pub(super) fn number(&mut self) -> Option<u32> {
        let digits = self.take(usize::MAX, |c| c.is_ascii_digit());
        let has_leading_zero = digits.len() > 1 && digits.starts_with('0');
        if digits.is_empty() || (has_leading_zero && !self.is_java()) {
            return None;
        }
        // A number that overflows becomes `u32::MAX`, which the caller rejects as too large.
        Some(digits.parse().unwrap_or(u32::MAX))
    }

    /// Reads the name of a group and the `>` that ends it.
    pub(super) fn group_name(&mut self) -> Result<String, SyntaxError> {
        let is_java = self.is_java();
        let name = self.take(usize::MAX, |c| c.is_ascii_alphanumeric() || (c == '_' && !is_java));
        // A name must not be empty, and in Java it must start with a letter.
        let is_valid = name.starts_with(|c: char| !is_java || c.is_ascii_alphabetic()) && self.eat(">");
        if is_valid { Ok(name) } else { self.error("invalid group name") }
    }

    /// Reads the rest of `(?flags)` or `(?flags:`, and applies the flags. Those after a `-` are turned off,
    /// as in `(?i-s)`. Returns true for the form with a colon, which opens a group.
    pub(super) fn set_flags(&mut self) -> Result<bool, SyntaxError> {
        let mut enable = true;
        let mut previous = '?';
        loop {
            // At the end of the expression, `?` stands in as a character that no arm accepts.
            let flag = self.next().unwrap_or('?');
            match (flag, self.is_java()) {
                ('i', _) => self.flags.ignore_case = enable,
                ('s', _) => self.flags.dot_matches_all = enable,
                ('u', true) => self.flags.unicode_case = enable,
                ('U', true) => {
                    self.flags.unicode_case = enable;
                    self.flags.unicode_classes = enable;
                }
                ('x', true) => self.flags.comments = enable,
                // These flags are accepted and ignored. `m` and Java's `d` matter only for text with line
                // breaks. RE2's `U` changes which match is preferred, not whether a whole name matches.
                ('m' | 'U', _) | ('d', true) => {}
                ('-', _) if enable => enable = false,
                // RE2 requires a flag after a `-`, while Java accepts `(?i-)`.
                (':' | ')', is_java) if is_java || previous != '-' => return Ok(flag == ':'),
                _ => return self.error("unsupported flag or kind of group"),
            }
            previous = flag;
        }
    }
}
