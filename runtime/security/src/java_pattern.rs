//! Java's regular expressions, as in principal mapping rules, config providers and Kafka's tools.

use std::collections::BTreeMap;

use fancy_regex::{Captures, Regex, RegexBuilder};
use minikafka_model::pattern::{Dialect, SyntaxError, translate};

/// How often one match may backtrack. Only look-around, back references and atomic groups backtrack.
/// Beyond this a login fails, and a `kafka-*.sh` tool skips the topic with a warning.
const MAX_BACKTRACKS: usize = 100_000;

/// Why an expression cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PatternError {
    /// The expression is invalid in Java too, or uses a feature that is not supported.
    #[error(transparent)]
    Syntax(#[from] SyntaxError),
    /// The regex engine cannot compile the expression.
    #[error("it is too large, or has a look-behind that is not supported")]
    Unsupported,
    /// Matching was abandoned.
    #[error("matching needs more than {MAX_BACKTRACKS} steps; simplify the expression")]
    TooSlow,
    /// Java throws an exception for this replacement.
    #[error("a `$` in the replacement names no group; write `$1`, `${{name}}`, or `\\$` for the sign")]
    Replacement,
}

/// A compiled expression.
#[derive(Debug, Clone)]
pub struct JavaPattern {
    /// The expression between `\A` and `\z`, which matches only an entire text.
    anchored: Regex,
    unanchored: Regex,
    /// The number of each named group.
    names: BTreeMap<String, usize>,
}

impl JavaPattern {
    /// Compiles an expression in the syntax of `java.util.regex.Pattern`.
    ///
    /// # Errors
    /// The expression is invalid or too large.
    pub fn new(source: &str) -> Result<JavaPattern, PatternError> {
        let translation = translate(source, Dialect::Java)?;
        let build = |source: &str| {
            RegexBuilder::new(source)
                .backtrack_limit(MAX_BACKTRACKS)
                .build()
                .or(Err(PatternError::Unsupported))
        };
        Ok(JavaPattern {
            anchored: build(&format!(r"\A(?:{})\z", translation.text))?,
            unanchored: build(&translation.text)?,
            names: translation.names,
        })
    }

    /// Whether the entire text matches.
    ///
    /// # Errors
    /// The match takes too long.
    pub fn matches(&self, text: &str) -> Result<bool, PatternError> {
        self.anchored.is_match(text).or(Err(PatternError::TooSlow))
    }

    /// Replaces every match, as `String.replaceAll` does. As in Kafka's rules, a number beyond the last
    /// group stays as it is written. As in Java, `.*` also matches the empty text at the end.
    ///
    /// # Errors
    /// A match takes too long, or the replacement is invalid.
    pub fn replace_all(&self, text: &str, replacement: &str) -> Result<String, PatternError> {
        let mut replaced = String::new();
        let mut end = 0;
        // Where the next search begins, or `None` after an empty match at the end.
        let mut next = Some(0);
        while let Some(from) = next
            && let Some(groups) =
                self.unanchored.captures_from_pos(text, from).or(Err(PatternError::TooSlow))?
        {
            let found = groups.get(0).expect("group 0 is the match").range();
            replaced.push_str(&text[end..found.start]);
            self.expand(replacement, &groups, &mut replaced)?;
            end = found.end;
            next = if found.is_empty() {
                text[end..].chars().next().map(|c| end + c.len_utf8())
            } else {
                Some(end)
            };
        }
        Ok(replaced + &text[end..])
    }

    /// Appends `replacement` to `output`, with its escapes and group references resolved.
    fn expand(
        &self,
        replacement: &str,
        groups: &Captures<'_, str>,
        output: &mut String,
    ) -> Result<(), PatternError> {
        let mut chars = replacement.chars();
        while let Some(c) = chars.next() {
            match (c, self.reference(chars.as_str(), groups.len())) {
                ('\\', _) => output.extend(chars.next()),
                ('$', Some((group, rest))) => {
                    output.extend(groups.get(group).map(|it| it.as_str()));
                    chars = rest.chars();
                }
                ('$', None)
                    if groups.len() == 1 || !chars.as_str().starts_with(|it: char| it.is_ascii_digit()) =>
                {
                    return Err(PatternError::Replacement);
                }
                _ => output.push(c),
            }
        }
        Ok(())
    }

    /// Parses the group reference after a `$`, and returns the group's number and the remaining text.
    ///
    /// A reference is `{name}`, or as many digits as still give the number of a group. With two groups, `$20`
    /// is group 2 followed by the text `0`.
    fn reference<'a>(&self, text: &'a str, groups: usize) -> Option<(usize, &'a str)> {
        if let Some((name, rest)) = text.strip_prefix('{').and_then(|it| it.split_once('}')) {
            return Some((*self.names.get(name)?, rest));
        }
        let digits = text.bytes().take_while(u8::is_ascii_digit).count();
        (1..=digits).rev().find_map(|length| {
            Some((text[..length].parse().ok().filter(|group| *group < groups)?, &text[length..]))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backtracking_is_limited() {
        let pattern = JavaPattern::new(r"((?=a)a+)+\1b").unwrap();
        assert!(matches!(pattern.matches(&"a".repeat(200)), Err(PatternError::TooSlow)));
        assert!(!JavaPattern::new("(a+)+b").unwrap().matches(&"a".repeat(200)).unwrap());
        assert!(matches!(JavaPattern::new("((a{999}){999}){999}"), Err(PatternError::Unsupported)));
    }

    #[test]
    fn replacements_have_javas_syntax() {
        let pattern = JavaPattern::new(r"(?<first>\w)(\w)").unwrap();
        assert_eq!(pattern.replace_all("ab-cd", r"$20${first}\$$7").unwrap(), "b0a$$7-d0c$$7");
    }
}
