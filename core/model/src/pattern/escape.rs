//! Reads the escape sequences of a regular expression, such as `\d`, `\x41` and `\Q...\E`.

use super::SyntaxError;
use super::char_set::CharSet;
use super::scanner::Scanner;

const INVALID_CODE: &str = "invalid character code";

/// What an escape sequence stands for.
pub(super) enum Escape {
    Char(char),
    Set(CharSet),
    /// The text between `\Q` and `\E`.
    Quoted(Vec<char>),
    /// An anchor or a word boundary, already translated.
    Assertion(&'static str),
    /// A reference such as `\1`. It holds only the first digit of the group's number, and the caller reads
    /// the rest.
    Backreference(usize),
    NamedBackreference(String),
}

fn is_octal(c: char) -> bool {
    c.is_digit(8)
}

impl Scanner {
    /// Reads an escape after its backslash.
    pub(super) fn escape(&mut self) -> Result<Escape, SyntaxError> {
        let Some(c) = self.next() else { return self.error("trailing backslash") };

        // The second element is true for an escape that only Java has, and false for one that only RE2 has.
        Ok(match (c, self.is_java()) {
            ('d' | 'D' | 's' | 'S' | 'w' | 'W', _) | ('h' | 'H' | 'v' | 'V' | 'R', true) => {
                Escape::Set(self.predefined(c))
            }
            ('p' | 'P', _) => Escape::Set(self.property(c == 'P')?),
            ('A', _) | ('G', true) => Escape::Assertion(r"\A"),
            ('z', _) | ('Z', true) => Escape::Assertion(r"\z"),
            ('b', true) if self.flags.unicode_classes => Escape::Assertion(r"\b"),
            ('B', true) if self.flags.unicode_classes => Escape::Assertion(r"\B"),
            // Other word boundaries consider only ASCII. The engine for Java's dialect has no `(?-u:...)`.
            ('b', true) => {
                Escape::Assertion("(?:(?<=[[:word:]])(?![[:word:]])|(?<![[:word:]])(?=[[:word:]]))")
            }
            ('B', true) => {
                Escape::Assertion("(?:(?<=[[:word:]])(?=[[:word:]])|(?<![[:word:]])(?![[:word:]]))")
            }
            ('b', false) => Escape::Assertion(r"(?-u:\b)"),
            ('B', false) => Escape::Assertion(r"(?-u:\B)"),
            ('Q', _) => Escape::Quoted(self.quoted()),
            ('1'..='9', true) => Escape::Backreference(usize::from(c as u8 - b'0')),
            ('k', true) if self.eat("<") => Escape::NamedBackreference(self.group_name()?),
            ('0', true) => self.java_octal()?,
            // In RE2, a single digit other than 0 would be a backreference, which RE2 does not support.
            ('0'..='7', false) if c == '0' || self.peek().is_some_and(is_octal) => self.re2_octal(c)?,
            ('x', _) if self.eat("{") => self.braced_hex()?,
            ('x', _) => self.fixed_hex(2)?,
            ('u', true) => self.fixed_hex(4)?,
            ('c', true) => self.control_character()?,
            ('a', _) => Escape::Char('\x07'),
            ('e', true) => Escape::Char('\x1b'),
            ('f', _) => Escape::Char('\x0c'),
            ('n', _) => Escape::Char('\n'),
            ('r', _) => Escape::Char('\r'),
            ('t', _) => Escape::Char('\t'),
            ('v', false) => Escape::Char('\x0b'),
            _ if !c.is_ascii_alphanumeric() => Escape::Char(c),
            _ => return self.error("invalid or unsupported escape sequence"),
        })
    }

    /// Reads the rest of `\Q...\E`. Without `\E`, the quote runs to the end.
    fn quoted(&mut self) -> Vec<char> {
        let mut text = Vec::new();
        while !self.eat(r"\E")
            && let Some(c) = self.next()
        {
            text.push(c);
        }
        text
    }

    /// Reads the digits after Java's `\0`. The highest code is `\0377`.
    fn java_octal(&mut self) -> Result<Escape, SyntaxError> {
        let max_digits = if matches!(self.peek(), Some('0'..='3')) { 3 } else { 2 };
        let digits = self.take(max_digits, is_octal);
        self.code_point(&digits, 8)
    }

    /// Reads up to two octal digits after the first.
    fn re2_octal(&mut self, first: char) -> Result<Escape, SyntaxError> {
        let digits = format!("{first}{}", self.take(2, is_octal));
        self.code_point(&digits, 8)
    }

    /// Reads the rest of `\x{1F600}`.
    fn braced_hex(&mut self) -> Result<Escape, SyntaxError> {
        let digits = self.take(usize::MAX, |c| c.is_ascii_hexdigit());
        if self.eat("}") { self.code_point(&digits, 16) } else { self.error(INVALID_CODE) }
    }

    /// Reads exactly `count` hexadecimal digits.
    fn fixed_hex(&mut self, count: usize) -> Result<Escape, SyntaxError> {
        let digits = self.take(count, |c| c.is_ascii_hexdigit());
        if digits.len() == count { self.code_point(&digits, 16) } else { self.error(INVALID_CODE) }
    }

    /// Reads the letter of `\cA`, which is Ctrl-A: the letter's code with bit 6 flipped.
    fn control_character(&mut self) -> Result<Escape, SyntaxError> {
        match self.next().and_then(|c| char::from_u32(u32::from(c) ^ 0x40)) {
            Some(control) => Ok(Escape::Char(control)),
            None => self.error("invalid control character"),
        }
    }

    /// Converts the digits of a character code to that character.
    fn code_point(&self, digits: &str, radix: u32) -> Result<Escape, SyntaxError> {
        match u32::from_str_radix(digits, radix) {
            // A surrogate is not a valid `char`. It becomes the noncharacter U+FFFF, which text does not
            // contain.
            Ok(code @ ..=0x10_ffff) => Ok(Escape::Char(char::from_u32(code).unwrap_or('\u{ffff}'))),
            _ => self.error(INVALID_CODE),
        }
    }
}
