//! Builds sets of characters, including the named ones such as `\d` and `\p{Alpha}`.
//!
//! Java, RE2 and Rust give these names different meanings. Each name is therefore evaluated to an explicit
//! set according to the source dialect, and [`render`] writes that set as ranges of code points.

use std::fmt::Write;

use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, HirKind};

use super::scanner::Scanner;
use super::{Dialect, SyntaxError};

pub(super) type CharSet = ClassUnicode;

/// A class in Rust's syntax that matches no character.
pub(super) const NOTHING: &str = r"[^\x00-\x{10ffff}]";

/// The longest name that is read in `\p{Name}`.
const MAX_PROPERTY_NAME: usize = 64;

/// The POSIX classes that Java writes as `\p{Alpha}`, each with its meaning under the flag `U`.
pub(super) const JAVA_CLASSES: &[(&str, &str)] = &[
    ("ASCII", "[[:ascii:]]"),
    ("Alnum", r"[\p{Alphabetic}\d]"),
    ("Alpha", r"\p{Alphabetic}"),
    ("Blank", r"[\t\p{Zs}]"),
    ("Cntrl", r"\p{Cc}"),
    ("Digit", r"\d"),
    ("Graph", r"[^\s\p{Cc}\p{Cn}]"),
    ("Lower", r"\p{Lowercase}"),
    ("Print", r"[^\p{Zl}\p{Zp}\p{Cc}\p{Cn}]"),
    ("Punct", r"\pP"),
    ("Space", r"\s"),
    ("Upper", r"\p{Uppercase}"),
    ("XDigit", r"[\d\p{Hex_Digit}]"),
];

pub(super) fn range(first: char, last: char) -> CharSet {
    CharSet::new([ClassUnicodeRange::new(first, last)])
}

/// Returns the intersection of two sets.
pub(super) fn intersection(mut set: CharSet, other: &CharSet) -> CharSet {
    set.intersect(other);
    set
}

/// Evaluates a class in Rust's syntax.
fn parse_class(class: &str) -> Option<CharSet> {
    match regex_syntax::parse(class).ok()?.into_kind() {
        HirKind::Class(Class::Unicode(set)) => Some(set),
        HirKind::Literal(bytes) => str::from_utf8(&bytes.0).ok()?.chars().next().map(|c| range(c, c)),
        _ => None,
    }
}

/// Like [`parse_class`], for a class that is known to be valid.
pub(super) fn parse_valid_class(class: &str) -> CharSet {
    parse_class(class).expect("a valid class")
}

/// Formats a set in Rust's syntax. For RE2, whose translation matches only ASCII, other characters are left
/// out.
pub(super) fn render(set: &CharSet, dialect: Dialect) -> String {
    let highest = if dialect == Dialect::Re2 { '\x7f' } else { char::MAX };
    let set = intersection(set.clone(), &range('\0', highest));
    match set.ranges() {
        [] => NOTHING.to_owned(),
        [one] if one.start() == one.end() => format!(r"\x{{{:x}}}", u32::from(one.start())),
        ranges => {
            let mut text = "[".to_owned();
            for range in ranges {
                let _ =
                    write!(text, r"\x{{{:x}}}-\x{{{:x}}}", u32::from(range.start()), u32::from(range.end()));
            }
            text + "]"
        }
    }
}

impl Scanner {
    /// Adds the upper and lower case variants of each character in the set, if case is ignored.
    pub(super) fn case_folded(&self, mut set: CharSet) -> CharSet {
        if !self.flags.ignore_case {
            return set;
        }
        let ascii = range('\0', '\x7f');
        let mut case_variants = match self.dialect {
            // The translation of RE2 matches only ASCII. The only other characters with an ASCII case variant
            // are the long s (U+017F) and the Kelvin sign (U+212A), so only they and ASCII need folding.
            // Folding a large Unicode class would be slow.
            Dialect::Re2 => {
                let ranges = [('\0', '\x7f'), ('\u{17f}', '\u{17f}'), ('\u{212a}', '\u{212a}')];
                intersection(set.clone(), &CharSet::new(ranges.map(|(a, b)| ClassUnicodeRange::new(a, b))))
            }
            Dialect::Java if self.flags.unicode_case => set.clone(),
            Dialect::Java => intersection(set.clone(), &ascii),
        };
        case_variants.case_fold_simple();
        set.union(&if self.flags.unicode_case { case_variants } else { intersection(case_variants, &ascii) });
        set
    }

    /// Folds the case of a set, and then negates it if `negated` is set.
    pub(super) fn fold_case_and_negate(&self, set: CharSet, negated: bool) -> CharSet {
        let mut set = self.case_folded(set);
        if negated {
            set.negate();
        }
        set
    }

    /// The characters that `.` matches.
    pub(super) fn dot(&self) -> CharSet {
        if self.is_java() && !self.flags.dot_matches_all {
            parse_valid_class(r"[^\n\r\x85\x{2028}\x{2029}]")
        } else {
            range('\0', char::MAX)
        }
    }

    /// Returns the set for the letter of an escape such as `\d` or `\W`. A capital letter negates the class,
    /// except in `\R` (a line break).
    pub(super) fn predefined(&self, letter: char) -> CharSet {
        let mut set = parse_valid_class(match (letter.to_ascii_lowercase(), self.flags.unicode_classes) {
            ('d', true) => r"\d",
            ('s', true) => r"\s",
            ('w', true) => r"\w",
            ('d', false) => "[0-9]",
            ('s', false) => "[[:space:]]",
            ('w', false) => "[[:word:]]",
            // Java's horizontal whitespace.
            ('h', _) => r"[\t\p{Zs}\x{180e}]",
            // Java's `\v` and `\R`: vertical whitespace.
            _ => r"[\n-\r\x85\x{2028}\x{2029}]",
        });
        if letter.is_ascii_uppercase() && letter != 'R' {
            set.negate();
        }
        set
    }

    /// Reads the rest of `\pL` or `\p{Name}`.
    pub(super) fn property(&mut self, negated: bool) -> Result<CharSet, SyntaxError> {
        let braced = self.eat("{");
        // RE2 also negates with `\p{^Name}`, and two negations cancel out.
        let has_caret = braced && !self.is_java() && self.eat("^");
        let negated = negated != has_caret;
        let max_length = if braced { MAX_PROPERTY_NAME } else { 1 };
        let name = self.take(max_length, |c| c.is_ascii_alphanumeric() || "_=".contains(c));

        if let Some(set) = parse_class(&self.property_class(name))
            && (!braced || self.eat("}"))
        {
            return Ok(self.fold_case_and_negate(set, negated));
        }
        self.error("unknown or unsupported character property")
    }

    /// Translates the name of a property into a class in Rust's syntax, which is invalid if the name is
    /// unknown.
    fn property_class(&self, name: String) -> String {
        let is_capitalized = name.starts_with(|c: char| c.is_ascii_uppercase());
        let posix = JAVA_CLASSES.iter().find(|(known, _)| *known == name);
        let class = match (self.dialect, posix) {
            // If case is ignored, the categories of upper, lower and title case all match any cased letter.
            (Dialect::Java, _) if self.flags.ignore_case && ["Lu", "Ll", "Lt"].contains(&&*name) => {
                "LC".to_owned()
            }
            // A general category, such as `L` or `Nd`.
            (Dialect::Java | Dialect::Re2, _) if is_capitalized && name.len() <= 2 => format!("gc={name}"),
            (Dialect::Re2, _) if name == "Any" => name,
            // A script, such as `Greek`.
            (Dialect::Re2, _) if is_capitalized && !name.starts_with("Is") => format!("sc={name}"),
            // A POSIX class, such as `Alpha`. It matches only ASCII unless the flag `U` is set.
            (Dialect::Java, Some((_, unicode))) if self.flags.unicode_classes => (*unicode).to_owned(),
            (Dialect::Java, Some(_)) => format!("[[:{}:]]", name.to_ascii_lowercase()),
            (Dialect::Java, None) => java_property(name),
            // RE2 has no other properties. The empty name gives `\p{}`, which the caller fails to parse.
            (Dialect::Re2, _) => String::new(),
        };

        // The match gave either a complete class, or a property name that still needs its `\p{...}`.
        let is_class_syntax = class.starts_with(['[', '\\']);
        if is_class_syntax { class } else { format!(r"\p{{{class}}}") }
    }
}

/// Translates one of Java's property names that is neither a general category nor a POSIX class.
fn java_property(name: String) -> String {
    match name.as_str() {
        "javaLetterOrDigit" => r"[\pL\d]".to_owned(),
        "javaDigit" => "Nd".to_owned(),
        _ if name.contains('=') => name,
        _ => name.strip_prefix("Is").or_else(|| name.strip_prefix("java")).unwrap_or_default().to_owned(),
    }
}
