//! Translates the two dialects of regular expressions that Kafka uses into the syntax of Rust's engines.
//!
//! The dialects disagree with each other and with Rust on such common things as `[\w-.]`, `a{`, `\w` and
//! `[[:alpha:]]`. The translation therefore spells out every character class, and rejects what the original
//! engine rejects. It assumes that the text to match has no line breaks.

mod char_set;
mod class;
mod escape;
mod scanner;

use std::collections::BTreeMap;
use std::fmt::Write;

use char_set::{CharSet, NOTHING};
use escape::Escape;
use scanner::{Flags, Scanner};

/// How deeply groups and classes may nest.
const MAX_DEPTH: usize = 60;
/// The largest count that RE2 allows in `{n,m}`.
const MAX_RE2_REPEAT: u32 = 1000;

/// The engine for which an expression was written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dialect {
    /// RE2/J, which Kafka uses for subscriptions. The translation matches only ASCII, because topic names are
    /// ASCII.
    Re2,
    /// `java.util.regex`. The translation may need a backtracking engine.
    Java,
}

/// Why an expression is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{problem} near index {index}")]
pub struct SyntaxError {
    problem: &'static str,
    /// The position of the problem in the expression, in characters.
    index: usize,
}

/// An expression translated into Rust's syntax. Named groups have become numbered groups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Translation {
    /// The translated expression. No anchors are added around it.
    pub text: String,
    /// The number of each group that had a name.
    pub names: BTreeMap<String, usize>,
}

/// Translates an expression.
///
/// # Errors
/// The expression is invalid in its dialect, or uses an unsupported feature of Java's: `\X`, `\N{name}` or a
/// Unicode block.
pub fn translate(source: &str, dialect: Dialect) -> Result<Translation, SyntaxError> {
    let mut translator = Translator {
        scanner: Scanner::new(source, dialect),
        output: Translation { text: String::new(), names: BTreeMap::new() },
        open_groups: Vec::new(),
        capture_count: 0,
        last_atom: None,
        after_quantifier: false,
    };
    while translator.next_item()? {}
    if !translator.open_groups.is_empty() {
        return translator.scanner.error("missing closing )");
    }
    Ok(translator.output)
}

/// Something that a quantifier can follow.
#[derive(Clone, Copy)]
struct Atom {
    /// Where it begins in the output.
    start: usize,
    /// Whether it can match a character, unlike an anchor or a look-ahead.
    consumes_input: bool,
}

/// A group whose closing parenthesis has not been read yet.
struct OpenGroup {
    atom: Atom,
    is_look_around: bool,
    /// The flags to restore when the group closes.
    outer_flags: Flags,
}

/// Reads an expression from left to right, and writes its translation.
struct Translator {
    scanner: Scanner,
    output: Translation,
    /// The open groups, innermost last.
    open_groups: Vec<OpenGroup>,
    /// The number of capturing groups so far.
    capture_count: usize,
    /// The atom that a quantifier would apply to, if there is one.
    last_atom: Option<Atom>,
    /// Whether the previous item was a quantifier.
    after_quantifier: bool,
}

impl Translator {
    /// Translates one atom, quantifier, bar or parenthesis. Returns false at the end.
    fn next_item(&mut self) -> Result<bool, SyntaxError> {
        self.scanner.skip_comments();
        let Some(c) = self.scanner.next() else { return Ok(false) };
        let after_quantifier = std::mem::take(&mut self.after_quantifier);

        match c {
            '(' => self.open_group()?,
            ')' => self.close_group()?,
            '|' => {
                self.output.text.push('|');
                self.last_atom = None;
            }
            '*' => self.repeat(0, None, after_quantifier)?,
            '+' => self.repeat(1, None, after_quantifier)?,
            '?' => self.repeat(0, Some(1), after_quantifier)?,
            '{' => self.open_brace(after_quantifier)?,
            '^' => self.push_zero_width(r"\A"),
            '$' => self.push_zero_width(r"\z"),
            '.' => self.push_set(&self.scanner.dot()),
            '[' => {
                let set = self.scanner.class(0)?;
                self.push_set(&set);
            }
            '\\' => self.escape()?,
            _ => self.push_literal(c),
        }
        Ok(true)
    }

    /// Translates what follows `{`: a repeat count such as `{2,5}`, or in RE2 a literal brace.
    fn open_brace(&mut self, after_quantifier: bool) -> Result<(), SyntaxError> {
        let Some((min, max)) = self.repeat_counts()? else {
            self.push_literal('{');
            // RE2/J treats even a literal brace as a quantifier when it checks for two in a row, so `a{*` is
            // an error.
            self.after_quantifier = true;
            return Ok(());
        };

        // Java accepts a count that has nothing to repeat, as in `{2}` or `a*{2}`, and applies it to the
        // empty string. RE2 rejects both.
        let is_java = self.scanner.is_java();
        if is_java && (after_quantifier || self.last_atom.is_none()) {
            self.push_zero_width("(?:)");
        }
        self.repeat(min, max, after_quantifier && !is_java)
    }

    /// Appends an atom to the output. `consumes_input` says whether it can match a character.
    fn push(&mut self, text: &str, consumes_input: bool) {
        self.last_atom = Some(Atom { start: self.output.text.len(), consumes_input });
        self.output.text.push_str(text);
        if let Some(group) = self.open_groups.last_mut() {
            group.atom.consumes_input |= consumes_input;
        }
    }

    /// Appends an atom that matches no character, such as an anchor.
    fn push_zero_width(&mut self, text: &str) {
        self.push(text, false);
    }

    fn push_set(&mut self, set: &CharSet) {
        self.push(&char_set::render(set, self.scanner.dialect), true);
    }

    fn push_literal(&mut self, c: char) {
        self.push_set(&self.scanner.case_folded(char_set::range(c, c)));
    }

    fn escape(&mut self) -> Result<(), SyntaxError> {
        match self.scanner.escape()? {
            Escape::Char(c) => self.push_literal(c),
            Escape::Set(set) => self.push_set(&set),
            Escape::Assertion(text) => self.push_zero_width(text),
            Escape::Quoted(text) => text.into_iter().for_each(|c| self.push_literal(c)),
            Escape::Backreference(mut group) => {
                // As in Java, a further digit is part of the number only if that many groups have been
                // opened. With three groups, `\12` is a reference to group 1, followed by the character `2`.
                while let Some(digit) = self.scanner.peek().and_then(|c| c.to_digit(10))
                    && group * 10 + digit as usize <= self.capture_count
                {
                    group = group * 10 + digit as usize;
                    self.scanner.next();
                }
                self.push_backreference(group);
            }
            Escape::NamedBackreference(name) => match self.output.names.get(&name) {
                Some(group) => self.push_backreference(*group),
                None => return self.scanner.error("no earlier group has this name"),
            },
        }
        Ok(())
    }

    /// Appends a reference to a group. If that group has not been opened yet, the reference never matches.
    fn push_backreference(&mut self, group: usize) {
        let flag = if self.scanner.flags.ignore_case { "i" } else { "" };
        let text =
            if group <= self.capture_count { format!(r"(?{flag}:\{group})") } else { NOTHING.to_owned() };
        self.push(&text, true);
    }

    /// Reads the rest of `{n}`, `{n,}` or `{n,m}`, and returns the minimum and the maximum, if there is one.
    ///
    /// If the text has none of these forms, Java rejects it. RE2 takes the brace as a literal, so this
    /// returns `None` and consumes nothing.
    fn repeat_counts(&mut self) -> Result<Option<(u32, Option<u32>)>, SyntaxError> {
        let scanner = &mut self.scanner;
        let start = scanner.position;
        let counts = scanner.number().and_then(|min| {
            let max = match scanner.eat(",") {
                true if scanner.peek() == Some('}') => None,
                true => Some(scanner.number()?),
                false => Some(min),
            };
            scanner.eat("}").then_some((min, max))
        });
        let limit = if scanner.is_java() { i32::MAX.unsigned_abs() } else { MAX_RE2_REPEAT };
        match counts {
            Some((min, max)) if !(min..=limit).contains(&max.unwrap_or(min)) => {
                scanner.error("invalid repeat count")
            }
            None if scanner.is_java() => scanner.error("invalid repetition; write \\{ for a brace"),
            None => {
                scanner.position = start;
                Ok(None)
            }
            valid => Ok(valid),
        }
    }

    /// Applies a quantifier to the last atom, including the suffix that makes it lazy (`?`) or possessive
    /// (`+`). It is an error if `after_quantifier` is set, as for the second star of `a**`.
    fn repeat(&mut self, min: u32, max: Option<u32>, after_quantifier: bool) -> Result<(), SyntaxError> {
        let atom = if after_quantifier { None } else { self.last_atom };
        let Some(Atom { start, consumes_input }) = atom else {
            return self.scanner.error("nothing to repeat");
        };
        self.after_quantifier = true;
        let is_lazy = self.scanner.eat("?");
        let is_possessive = !is_lazy && self.scanner.is_java() && self.scanner.eat("+");

        // Wrap the atom in a group. A possessive quantifier also gets an atomic group around the repetition.
        let text = &mut self.output.text;
        text.insert_str(start, if is_possessive { "(?>(?:" } else { "(?:" });
        // The backtracking engine that runs Java's expressions refuses a quantifier on an atom that matches
        // no character. Repeating such an atom changes nothing, so it is written once: as `(?:X)`, or as
        // `(?:X|)` if it is optional.
        if consumes_input {
            let max = max.map(|max| max.to_string()).unwrap_or_default();
            let _ = write!(text, "){{{min},{max}}}{}", if is_lazy { "?" } else { "" });
        } else {
            text.push_str(if min == 0 { "|)" } else { ")" });
        }
        if is_possessive {
            text.push(')');
        }
        Ok(())
    }

    /// Translates what follows `(`: the opening of a group, or flags such as `(?i)`.
    fn open_group(&mut self) -> Result<(), SyntaxError> {
        if self.open_groups.len() == MAX_DEPTH {
            return self.scanner.error("groups are nested too deeply");
        }
        let outer_flags = self.scanner.flags;
        let is_java = self.scanner.is_java();

        // Only Java has look-arounds and atomic groups. They are written the same way in the output. Their
        // `(` has already been consumed, so the comparison below skips it.
        let java_only: &[&str] = if is_java { &["(?=", "(?!", "(?<=", "(?<!", "(?>"] } else { &[] };
        let opening = if let Some(opening) = java_only.iter().copied().find(|it| self.scanner.eat(&it[1..])) {
            opening
        } else if self.scanner.eat("?<") || (!is_java && self.scanner.eat("?P<")) {
            // A named group becomes a plain capturing group, and its number is recorded under the name.
            if self.output.names.insert(self.scanner.group_name()?, self.capture_count + 1).is_some() {
                return self.scanner.error("duplicate group name");
            }
            "("
        } else if !self.scanner.eat("?") {
            "("
        } else if self.scanner.set_flags()? {
            "(?:"
        } else {
            // `(?flags)` opens no group. In Java, no quantifier may follow it.
            if is_java {
                self.last_atom = None;
            }
            return Ok(());
        };

        if opening == "(" {
            self.capture_count += 1;
        }
        let atom = Atom { start: self.output.text.len(), consumes_input: false };
        self.open_groups.push(OpenGroup { atom, is_look_around: opening.ends_with(['=', '!']), outer_flags });
        self.output.text.push_str(opening);
        self.last_atom = None;
        Ok(())
    }

    fn close_group(&mut self) -> Result<(), SyntaxError> {
        let Some(OpenGroup { atom, is_look_around, outer_flags }) = self.open_groups.pop() else {
            return self.scanner.error("unexpected )");
        };
        let consumes_input = atom.consumes_input && !is_look_around;
        self.push(")", consumes_input);
        self.last_atom = Some(Atom { consumes_input, ..atom });
        self.scanner.flags = outer_flags;
        Ok(())
    }
}
