//! Compares regular expressions with what `java.util.regex` and RE2/J made of generated ones.
//!
//! `MINIKAFKA_PATTERNS=FILE` checks another output of `tests/oracle/patterns/Record.java`.

use minikafka_group::compile_regex;
use minikafka_security::JavaPattern;

const TOPIC_NAMES: usize = 27;

fn result(names: &[&str], matches: Option<impl Fn(&str) -> bool>) -> String {
    matches.map_or("invalid".to_owned(), |matches| {
        let bits = names.iter().enumerate().filter(|(_, name)| matches(name));
        format!("{:x}", bits.map(|(index, _)| 1_u64 << index).sum::<u64>())
    })
}

#[test]
fn both_dialects_agree_with_their_engines() {
    let recorded = concat!(env!("CARGO_MANIFEST_DIR"), "/../oracle/patterns/recorded.tsv").to_owned();
    let text = std::fs::read_to_string(std::env::var("MINIKAFKA_PATTERNS").unwrap_or(recorded)).unwrap();
    let mut rows = text.lines().map(|line| line.split('\t').collect::<Vec<_>>());
    let names = rows.next().unwrap();
    let mut differences = Vec::new();
    for row in rows {
        let java = JavaPattern::new(row[0]).ok().map(|it| move |name: &str| it.matches(name).unwrap());
        // The documented differences: the size limit, and a class that begins with `&&`, which Java leaves unspecified.
        let is_exempt = (java.is_none() && row[0].contains("{1001}"))
            || ["[&&", "[^&&"].iter().any(|it| row[0].contains(it));
        let re2 = compile_regex(row[0]).ok().map(|it| move |name: &str| it.is_match(name.as_bytes()));
        let ours = [("Java", result(&names, java)), ("RE2", result(&names[..TOPIC_NAMES], re2))];
        for ((dialect, ours), theirs) in ours
            .iter()
            .zip(&row[1..])
            .filter(|((_, ours), theirs)| ours != *theirs)
            .filter(|((dialect, _), _)| !(is_exempt && *dialect == "Java"))
        {
            differences.push(format!("{dialect} {}  expected {theirs}, found {ours}", row[0]));
        }
    }
    differences.sort_by_key(String::len);
    assert!(differences.is_empty(), "{} differences:\n{}", differences.len(), differences.join("\n"));
}
