//! Maps certificate subjects to user names (`ssl.principal.mapping.rules`, KIP-371).

use minikafka_security::{JavaPattern, PatternError, SetupError};
use regex::Regex;

pub(super) const KEY: &str = "ssl.principal.mapping.rules";

#[derive(Debug)]
enum Rule {
    /// The user name is the subject.
    Default,
    /// `RULE:pattern/replacement/[LU]`: the user name is the rewritten subject, optionally in lower or upper
    /// case.
    Replace { pattern: Box<JavaPattern>, replacement: String, change_case: fn(&str) -> String },
}

/// The rules in order. The first one that matches the whole subject applies.
/// The patterns are Java's regular expressions.
#[derive(Debug)]
pub(super) struct PrincipalMapping(Vec<Rule>);

impl PrincipalMapping {
    /// Parses a comma-separated list of rules.
    pub(super) fn parse(text: &str) -> Result<PrincipalMapping, SetupError> {
        // The groups are the pattern, the replacement and the case flag. DEFAULT has none.
        // Kafka ignores empty rules, and a slash after the case flag.
        let syntax = r"^(?:DEFAULT|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?)/?)\s*(?:,[\s,]*|$)";
        let syntax = Regex::new(syntax).expect("a valid expression");

        let mut rules = Vec::new();
        let mut rest = text.trim();
        while !rest.is_empty() {
            let rule = syntax.captures(rest).ok_or_else(|| {
                SetupError::invalid(
                    KEY,
                    format!("expected DEFAULT or RULE:pattern/replacement/[LU] at {rest}"),
                )
            })?;
            rest = &rest[rule[0].len()..];
            rules.push(match rule.get(1).map(|source| source.as_str()) {
                None => Rule::Default,
                Some(source) => Rule::Replace {
                    pattern: JavaPattern::new(source)
                        .map(Box::new)
                        .map_err(|error| SetupError::invalid(KEY, format!("{source} is invalid: {error}")))?,
                    replacement: rule[2].to_owned(),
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

    /// Maps a subject to its user name, or to `None` if no rule matches. A rule that takes too long is an
    /// error, because skipping it could let a later rule map the subject to another user.
    pub(super) fn user(&self, subject: &str) -> Result<Option<String>, PatternError> {
        for rule in &self.0 {
            match rule {
                Rule::Default => return Ok(Some(subject.to_owned())),
                Rule::Replace { pattern, replacement, change_case } if pattern.matches(subject)? => {
                    return Ok(Some(change_case(&pattern.replace_all(subject, replacement)?)));
                }
                Rule::Replace { .. } => {}
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(rules: &str, subject: &str) -> Option<String> {
        PrincipalMapping::parse(rules).expect(rules).user(subject).expect(subject)
    }

    #[test]
    fn the_first_rule_that_matches_the_whole_subject_applies() {
        let rules = r"RULE:^CN=(.*?),OU=(a\/b)$/$1_at_$2\$1/U, RULE:CN=(\w+)/$1/L";
        assert_eq!(user(rules, "CN=x,OU=a/b").as_deref(), Some("X_AT_A/B$1"));
        assert_eq!(user(rules, "CN=Admin").as_deref(), Some("admin"));
        assert_eq!(user(rules, "CN=Admin,O=other"), None);
        assert_eq!(user(&format!("{rules},DEFAULT"), "O=other").as_deref(), Some("O=other"));
        for rules in ["default", "RULE:a/b", "RULE:(/b/", "RULE:a/b/X"] {
            PrincipalMapping::parse(rules).expect_err(rules);
        }
    }

    #[test]
    fn rules_are_in_javas_dialect() {
        let rules = r"RULE:^CN=(?!root)(?<name>[\w-.]+),.*$/${name}/";
        assert_eq!(user(rules, "CN=a-b.c,O=x").as_deref(), Some("a-b.c"));
        assert_eq!(user(rules, "CN=root,O=x"), None);
        assert_eq!(user(rules, "CN=jürgen,O=x"), None);
        let slow = PrincipalMapping::parse(r"RULE:((?=a)a+)+\1b/x/,DEFAULT").expect("valid");
        assert!(slow.user(&"a".repeat(200)).is_err());
    }

    #[test]
    fn a_subject_maps_to_the_user_that_kafka_gives_it() {
        assert_eq!(user(r"RULE:^CN=(\w+)$/$1/", "CN=jürgen"), None);
        assert_eq!(user(r"RULE:^CN=(\w+).*$/$1/", "CN=adminö").as_deref(), Some("admin"));
        assert_eq!(user(r"RULE:^CN=(\p{L}+)$/$1/", "CN=jürgen").as_deref(), Some("jürgen"));
        assert_eq!(user("RULE:.*/x/", "CN=bob").as_deref(), Some("xx"));
        assert_eq!(user("RULE:^.*$/x/", "CN=bob").as_deref(), Some("x"));
        assert_eq!(user(r"RULE:^CN=(.*?)\b.*$/$1/", "CN=ΟΔΟΣ straße").as_deref(), Some("ΟΔΟΣ "));
        assert_eq!(user(r"RULE:^CN=(.*?)\b.*$/$1/", "CN=ΟΔΟΣ"), None);
        assert_eq!(user(r"RULE:^CN=(.*)$/$2/", "CN=bob").as_deref(), Some("$2"));
        for rule in ["RULE:^CN=.*$/a$1/", "RULE:^CN=(.*)$/${1}/", "RULE:^CN=(.*)$/$1$/"] {
            PrincipalMapping::parse(rule).expect(rule).user("CN=bob").expect_err(rule);
        }
        PrincipalMapping::parse(r"RULE:^CN=(?P<n>\w+)$/${n}/").expect_err("not Java's syntax");
    }
}
