//! Maps certificate subjects to user names (`ssl.principal.mapping.rules`, KIP-371).

use minikafka_security::SetupError;
use regex::Regex;

pub(super) const KEY: &str = "ssl.principal.mapping.rules";

#[derive(Debug)]
enum Rule {
    /// The user name is the subject.
    Default,
    Replace {
        pattern: Regex,
        replacement: String,
        change_case: fn(&str) -> String,
    },
}

/// The rules in order. The first one that matches the whole subject applies.
#[derive(Debug)]
pub(super) struct PrincipalMapping(Vec<Rule>);

impl PrincipalMapping {
    pub(super) fn parse(text: &str) -> Result<PrincipalMapping, SetupError> {
        let syntax = r"^(?:DEFAULT|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?))\s*(?:,\s*|$)";
        let syntax = Regex::new(syntax).expect("a valid expression");
        let (mut rules, mut rest) = (Vec::new(), text.trim());
        while !rest.is_empty() {
            let rule = syntax.captures(rest).ok_or_else(|| {
                SetupError::invalid(
                    KEY,
                    format!("expected DEFAULT or RULE:pattern/replacement/[LU] at {rest}"),
                )
            })?;
            rest = &rest[rule[0].len()..];
            rules.push(match rule.get(1) {
                None => Rule::Default,
                Some(pattern) => Rule::Replace {
                    pattern: Regex::new(&format!("^(?:{})$", pattern.as_str()))
                        .map_err(|error| SetupError::invalid(KEY, error))?,
                    replacement: translate_replacement(&rule[2]),
                    change_case: match &rule[3] {
                        "L" => str::to_lowercase,
                        "U" => str::to_uppercase,
                        _ => str::to_owned,
                    },
                },
            });
        }
        Ok(PrincipalMapping(rules))
    }

    /// Returns `None` if no rule matches.
    pub(super) fn user(&self, subject: &str) -> Option<String> {
        self.0.iter().find_map(|rule| match rule {
            Rule::Default => Some(subject.to_owned()),
            Rule::Replace { pattern, replacement, change_case } => {
                pattern.is_match(subject).then(|| change_case(&pattern.replace(subject, replacement)))
            }
        })
    }
}

/// Converts from Java's syntax, in which a backslash escapes and `$1_x` is group 1 followed by `_x`.
fn translate_replacement(java: &str) -> String {
    let (mut translated, mut chars) = (String::new(), java.chars().peekable());
    while let Some(c) = chars.next() {
        if c == '$'
            && let Some(group) = chars.next_if(char::is_ascii_digit)
        {
            translated.extend(['$', '{', group, '}']);
        } else if c == '\\' {
            translated.extend(chars.peek().filter(|escaped| **escaped == '$'));
            translated.extend(chars.next());
        } else {
            translated.push(c);
        }
    }
    translated
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_rule_that_matches_the_whole_subject_applies() {
        let rules = r"RULE:^CN=(.*?),OU=(a\/b)$/$1_at_$2\$1/U, RULE:CN=(\w+)/$1/L";
        let mapping = PrincipalMapping::parse(rules).expect("valid");
        assert_eq!(mapping.user("CN=x,OU=a/b").as_deref(), Some("X_AT_A/B$1"));
        assert_eq!(mapping.user("CN=Admin").as_deref(), Some("admin"));
        assert_eq!(mapping.user("CN=Admin,O=other"), None);
        let mapping = PrincipalMapping::parse(&format!("{rules},DEFAULT")).expect("valid");
        assert_eq!(mapping.user("O=other").as_deref(), Some("O=other"));
        for rules in ["default", "RULE:a/b", "RULE:(/b/", "RULE:a/b/X"] {
            PrincipalMapping::parse(rules).expect_err(rules);
        }
    }
}
