//! Recognises a decoded text after it has passed through an editor or `jq`.
//!
//! Such a tool may change the layout, the order of fields and the spelling of numbers. Many also round each number to
//! a double. A text that is not JSON, such as a UUID, counts as a JSON string.

use std::collections::{BTreeMap, HashSet};
use std::fmt;
use std::ops::Range;

use minikafka_model::checksum::crc32c_append;
use serde::de::IgnoredAny;

use crate::json::tokens;

/// How a text compares with the one that a [`Fingerprint`] was taken of.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Likeness {
    Same,
    /// The same, except that its numbers were rounded to doubles.
    Rounded,
    Different,
}

/// Two checksums of a value. `consume -o json` prints them, so the algorithm must not change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fingerprint {
    /// The checksum with each number's exact value.
    exact: u32,
    /// The checksum with each number rounded to a double.
    with_doubles: u32,
}

impl Fingerprint {
    pub fn of(text: &str) -> Self {
        let mut sums = Self { exact: 0, with_doubles: 0 };
        for (path, leaf) in leaves(text) {
            let add = |sum, bytes: &[u8]| crc32c_append(crc32c_append(sum, &path.to_be_bytes()), bytes);
            let double = leaf.double.map(f64::to_be_bytes);
            sums.exact = add(sums.exact, leaf.value.as_bytes());
            sums.with_doubles =
                add(sums.with_doubles, double.as_ref().map_or(leaf.value.as_bytes(), |it| it));
        }
        sums
    }

    pub fn parse(hex: &str) -> Option<Self> {
        let (exact, with_doubles) = hex.split_at_checked(8)?;
        let sum = |hex| u32::from_str_radix(hex, 16).ok();
        Some(Self { exact: sum(exact)?, with_doubles: sum(with_doubles)? })
    }

    pub fn compare(self, text: &str) -> Likeness {
        let other = Self::of(text);
        if other == self {
            return Likeness::Same;
        }
        let has_only_doubles = || numbers(text).all(|number| number.is_printed_double());
        if other.with_doubles == self.with_doubles && has_only_doubles() {
            return Likeness::Rounded;
        }
        Likeness::Different
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:08x}{:08x}", self.exact, self.with_doubles)
    }
}

/// Finds a number that a tool has rounded: one that has disappeared from `original`, while its nearest double
/// has newly appeared anywhere in `edited`. For example, 9007199254740993 may have become 9007199254740992.
pub fn lost_to_rounding<'a>(original: &'a str, edited: &str) -> Option<&'a str> {
    // For each number, how many more times it occurs in `edited` than in `original`.
    let mut surplus = BTreeMap::<String, i64>::new();
    for (text, step) in [(original, -1), (edited, 1)] {
        numbers(text).for_each(|number| *surplus.entry(number.value).or_default() += step);
    }

    let new_doubles: HashSet<_> = numbers(edited)
        .filter(|number| surplus[&number.value] > 0 && number.is_printed_double())
        .map(|number| number.double.map(f64::to_bits))
        .collect();
    numbers(original)
        .find(|number| surplus[&number.value] < 0 && new_doubles.contains(&number.double.map(f64::to_bits)))
        .map(|number| &original[number.span])
}

/// Returns an integer that looks like the result of rounding, for a text whose original is unknown.
pub fn possibly_rounded(text: &str) -> Option<&str> {
    // From 2^53 on, a double cannot hold every integer.
    let is_large = |digits: &str| digits.parse::<i128>().is_ok_and(|it| it.unsigned_abs() >= 1 << 53);
    numbers(text).filter(Leaf::is_printed_double).map(|number| &text[number.span]).find(|it| is_large(it))
}

/// Gives the unchanged numbers of `edited` their original spelling. `jq` turns `1.0` into `1` and `-0.0` into `-0`,
/// which an encoder takes for integers.
pub fn respell(original: &str, edited: &str) -> String {
    let originals = leaves(original);
    let mut unchanged: Vec<_> = leaves(edited)
        .into_iter()
        .filter_map(|(path, leaf)| {
            let old = originals.get(&path).filter(|old| old.double.is_some() && old.value == leaf.value)?;
            Some((leaf.span, &original[old.span.clone()]))
        })
        .collect();
    unchanged.sort_by_key(|(span, _)| span.start);

    let mut out = String::new();
    let mut copied = 0;
    for (span, spelling) in unchanged {
        out.extend([&edited[copied..span.start], spelling]);
        copied = span.end;
    }
    out + &edited[copied..]
}

/// A string, number or literal, or the opening bracket of an array or object.
struct Leaf {
    span: Range<usize>,
    /// A normal form, which is the same for all spellings.
    value: String,
    /// The nearest double, if it is a number.
    double: Option<f64>,
}

impl Leaf {
    fn new(token: &str, span: Range<usize>) -> Self {
        if token.starts_with(|first: char| first == '-' || first.is_ascii_digit()) {
            let double = token.parse().ok().map(|it: f64| it.clamp(f64::MIN, f64::MAX));
            return Self { span, value: exact_number(token), double };
        }
        let string = token.starts_with('"').then(|| serde_json::from_str::<String>(token).ok()).flatten();
        Self { span, value: string.map_or_else(|| token.to_owned(), |it| format!("\"{it}")), double: None }
    }

    /// Whether this number is how a tool may print a double: with the fewest digits, with 17, or as an
    /// integer.
    fn is_printed_double(&self) -> bool {
        self.double.is_some_and(|double| {
            let spellings = [format!("{double:e}"), format!("{double:.16e}"), format!("{double:.0}")];
            spellings.iter().any(|spelling| exact_number(spelling) == self.value)
        })
    }
}

/// Spells a number as its sign, its significant digits and an exponent: `1.50` and `0.15e1` both give
/// `15e-1`.
fn exact_number(token: &str) -> String {
    let (sign, unsigned) = token.strip_prefix('-').map_or(("", token), |rest| ("-", rest));
    let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let Ok(exponent) = exponent.parse::<i64>() else { return token.to_owned() };

    let digits = [whole, fraction].concat();
    let digits = digits.trim_end_matches('0');
    if digits.is_empty() {
        return format!("{sign}0");
    }
    let exponent = i128::from(exponent) + whole.len() as i128 - digits.len() as i128;
    format!("{sign}{}e{exponent}", digits.trim_start_matches('0'))
}

fn numbers(text: &str) -> impl Iterator<Item = Leaf> {
    leaves(text).into_values().filter(|leaf| leaf.double.is_some())
}

/// Splits a JSON text into its leaves, keyed by their path, such as "field `a`, then item 2". Each path is
/// stored as a hash, which takes the same memory at any depth.
fn leaves(text: &str) -> BTreeMap<u64, Leaf> {
    const ROOT: u64 = 0xcbf2_9ce4_8422_2325;
    const FNV_PRIME: u64 = 0x100_0000_01b3;
    // The hash is FNV-1a with `ROOT` as its basis. The byte 0xff, which UTF-8 never has, ends each step.
    let child = |parent: u64, step: &str| {
        step.bytes().chain([0xff]).fold(parent, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(FNV_PRIME))
    };
    if serde_json::from_str::<IgnoredAny>(text).is_err() {
        return [(ROOT, Leaf { span: 0..text.len(), value: format!("\"{text}"), double: None })].into();
    }

    let mut leaves = BTreeMap::new();
    // The path of each open container, and the number of its items so far if it is an array.
    let mut open: Vec<(u64, Option<usize>)> = Vec::new();
    // The path of the value that follows the field name just read.
    let mut pending_field_path = None;
    let mut end = 0;
    for token in tokens(text) {
        let span = end..end + token.len();
        end = span.end;
        if matches!(token, "]" | "}") {
            open.pop();
        }
        if matches!(token.trim_ascii(), "" | "," | ":" | "]" | "}") {
            continue;
        }

        let leaf = Leaf::new(token, span);
        let path = match (pending_field_path.take(), open.last_mut()) {
            (Some(path), _) => path,
            (None, None) => ROOT,
            (None, Some((array, Some(index)))) => {
                *index += 1;
                child(*array, &index.to_string())
            }
            (None, Some((object, None))) => {
                pending_field_path = Some(child(*object, &leaf.value));
                continue;
            }
        };
        if matches!(token, "[" | "{") {
            open.push((path, (token == "[").then_some(0)));
        }
        leaves.insert(path, leaf);
    }
    leaves
}
