//! Reads what follows a backslash.

use super::SyntaxError;
use super::char_set::CharSet;
use super::scanner::Scanner;

pub(super) enum Escape {
    Char(char),
    Set(CharSet),
    /// The text between `\Q` and `\E`.
    Quoted(Vec<char>),
    /// An anchor or a word boundary, already translated.
    Assertion(&'static str),
    /// The first digit of the group's number.
    Backreference(usize),
    NamedBackreference(String),
}

impl Scanner {
    pub(super) fn escape(&mut self) -> Result<Escape, SyntaxError> {
        let Some(c) = self.next() else { return self.error("trailing backslash") };
        let is_octal = |c: char| c.is_digit(8);
        Ok(match (c, self.is_java()) {
            ('d' | 'D' | 's' | 'S' | 'w' | 'W', _) | ('h' | 'H' | 'v' | 'V' | 'R', true) => {
                Escape::Set(self.predefined(c))
            }
            ('p' | 'P', _) => Escape::Set(self.property(c == 'P')?),
            ('A', _) | ('G', true) => Escape::Assertion(r"\A"),
            ('z', _) | ('Z', true) => Escape::Assertion(r"\z"),
            ('b', is_java) => Escape::Assertion(if is_java { r"\b" } else { r"(?-u:\b)" }),
            ('B', is_java) => Escape::Assertion(if is_java { r"\B" } else { r"(?-u:\B)" }),
            ('Q', _) => Escape::Quoted(
                std::iter::from_fn(|| if self.eat(r"\E") { None } else { self.next() }).collect(),
            ),
            ('1'..='9', true) => Escape::Backreference(usize::from(c as u8 - b'0')),
            ('k', true) if self.eat("<") => Escape::NamedBackreference(self.group_name()?),
            ('0', true) => {
                let digits = self.take(if matches!(self.peek(), Some('0'..='3')) { 3 } else { 2 }, is_octal);
                self.code_point(&digits, 8)?
            }
            ('0'..='7', false) if c == '0' || self.peek().is_some_and(is_octal) => {
                let digits = format!("{c}{}", self.take(2, is_octal));
                self.code_point(&digits, 8)?
            }
            ('x', _) if self.eat("{") => {
                let digits = self.take(usize::MAX, |c| c.is_ascii_hexdigit());
                let digits = if self.eat("}") { &digits } else { "" };
                self.code_point(digits, 16)?
            }
            ('x', _) | ('u', true) => {
                let count = if c == 'x' { 2 } else { 4 };
                let digits = self.take(count, |c| c.is_ascii_hexdigit());
                self.code_point(if digits.len() == count { &digits } else { "" }, 16)?
            }
            ('c', true) => match self.next().and_then(|c| char::from_u32(u32::from(c) ^ 64)) {
                Some(control) => Escape::Char(control),
                None => return self.error("invalid control character"),
            },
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

    fn code_point(&self, digits: &str, radix: u32) -> Result<Escape, SyntaxError> {
        match u32::from_str_radix(digits, radix) {
            // A surrogate stands for a character that no text contains.
            Ok(code @ ..=0x10_ffff) => Ok(Escape::Char(char::from_u32(code).unwrap_or('\u{ffff}'))),
            _ => self.error("invalid character code"),
        }
    }
}
