//! Reads a character class in brackets.

use regex_syntax::hir::ClassUnicodeRange;

use super::char_set::{CharSet, JAVA_CLASSES, built_in, range, restricted};
use super::escape::Escape;
use super::scanner::Scanner;
use super::{MAX_DEPTH, SyntaxError};

impl Scanner {
    /// Reads a class after its opening bracket.
    pub(super) fn class(&mut self, depth: usize) -> Result<CharSet, SyntaxError> {
        if depth == MAX_DEPTH {
            return self.error("classes are nested too deeply");
        }
        let negated = self.eat("^");
        // The operands of Java's `&&`. One without items does not count.
        let mut operands = Vec::new();
        let mut current = None::<CharSet>;
        loop {
            self.skip_comments();
            if (current.is_some() || !operands.is_empty()) && self.eat("]") {
                break;
            }
            if self.is_java() && self.eat("&&") {
                operands.push(current.take());
            } else {
                let item = self.class_item(depth)?;
                current.get_or_insert_with(CharSet::empty).union(&item);
            }
        }
        let operands = operands.into_iter().chain([current]).flatten();
        let Some(mut set) = operands.reduce(|all, operand| restricted(all, &operand)) else {
            return self.error("empty class");
        };
        if negated {
            set.negate();
        }
        Ok(set)
    }

    fn class_item(&mut self, depth: usize) -> Result<CharSet, SyntaxError> {
        if self.is_java() && self.eat("[") {
            return self.class(depth + 1);
        }
        if !self.is_java() && self.rest().windows(2).skip(1).any(|it| it == [':', ']']) && self.eat("[:") {
            let negated = self.eat("^");
            let name = self.take(usize::MAX, |c| c.is_ascii_lowercase());
            // Rust reads an unknown name as a list of letters, which includes the colon.
            let is_known = name == "word" || JAVA_CLASSES.iter().any(|it| it.0.eq_ignore_ascii_case(&name));
            if !is_known || !self.eat(":]") {
                return self.error("unknown POSIX class");
            }
            return Ok(self.folded_or_negated(built_in(&format!("[[:{name}:]]")), negated));
        }
        let first = match self.class_member()? {
            Escape::Char(c) => c,
            Escape::Set(set) => return Ok(set),
            Escape::Quoted(text) if self.is_java() => {
                return Ok(self.folded(CharSet::new(text.into_iter().map(|c| ClassUnicodeRange::new(c, c)))));
            }
            _ => return self.error("invalid escape sequence in a class"),
        };
        let is_range =
            matches!(self.rest(), ['-', next, ..] if *next != ']' && (*next != '[' || !self.is_java()));
        if !(is_range && self.eat("-")) {
            return Ok(self.folded(range(first, first)));
        }
        match self.class_member()? {
            Escape::Char(last) if first <= last => Ok(self.folded(range(first, last))),
            _ => self.error("invalid character range"),
        }
    }

    fn class_member(&mut self) -> Result<Escape, SyntaxError> {
        match self.next() {
            Some('\\') => self.escape(),
            Some(c) => Ok(Escape::Char(c)),
            None => self.error("missing closing ]"),
        }
    }
}
