//! Recognizes Kafka's error codes by their names, and by what the clients print for them.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::LazyLock;

use minikafka_model::ErrorCode;
use regex::{Captures, Regex};

use super::table::SYMPTOMS;
use super::{compile, words_of};

/// What the clients print for each error code. A row has the code's name, the client and the text, separated
/// by tabs.
const RECORDED: &str = include_str!("error-texts.tsv");
/// A recorded text is also split at its colons, and each part of at least this many words is recognized
/// alone. A shorter part is a prefix such as "Broker", or too general.
const MIN_PART_WORDS: usize = 4;

/// The error code for each known phrase. The phrases are normalized with [`words_of`].
static CODES: LazyLock<BTreeMap<String, ErrorCode>> = LazyLock::new(|| {
    let mut phrases = BTreeMap::new();
    for &code in SYMPTOMS.iter().flat_map(|symptom| symptom.error_codes) {
        phrases.insert(words_of(code.name()), code);

        // Logs often have only a part, such as Java's message without its class.
        for text in recorded_texts(code) {
            let parts =
                text.split(": ").map(words_of).filter(|part| part.split(' ').count() >= MIN_PART_WORDS);
            phrases.extend(parts.chain([words_of(text)]).map(|phrase| (phrase, code)));
        }
    }
    phrases
});

/// Matches any key of [`CODES`].
static PHRASES: LazyLock<Regex> = LazyLock::new(|| {
    // The longest phrase must be tried first, because NOT_ENOUGH_REPLICAS is also the beginning of
    // NOT_ENOUGH_REPLICAS_AFTER_APPEND.
    let mut phrases = Vec::from_iter(CODES.keys().map(String::as_str));
    phrases.sort_by_key(|phrase| Reverse(phrase.len()));
    compile(&format!(r"(?-u)\b(?:{})\b", phrases.join("|")))
});

fn recorded_texts(code: ErrorCode) -> impl Iterator<Item = &'static str> {
    RECORDED.lines().filter_map(move |row| {
        let (name, client_and_text) = row.split_once('\t')?;
        let (_client, text) = client_and_text.split_once('\t')?;
        (name == code.name()).then_some(text)
    })
}

/// Finds the error codes in a line that was normalized with [`words_of`]. Returns the codes, and the line
/// with their phrases removed.
pub(super) fn take_from(words: &str) -> (Vec<ErrorCode>, String) {
    let mut codes = Vec::new();
    let rest = PHRASES.replace_all(words, |found: &Captures<'_>| {
        codes.push(CODES[&found[0]]);
        ""
    });
    (codes, rest.into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::symptom::Complaint;

    fn symptom_of(text: &str) -> Option<&'static str> {
        Complaint::parse(text).map(|complaint| complaint.symptom().word)
    }

    #[test]
    fn each_clients_text_leads_to_the_symptom_of_its_code() {
        for symptom in SYMPTOMS {
            for &code in symptom.error_codes {
                assert!(recorded_texts(code).count() >= 4, "{code:?} has too few recorded texts");
                for text in recorded_texts(code) {
                    assert_eq!(symptom_of(text), Some(symptom.word), "{text}");
                    assert_eq!(
                        symptom_of(&format!("12:00:01 ERROR send failed: {text}")),
                        Some(symptom.word),
                        "{text}"
                    );
                }
            }
        }
    }

    #[test]
    fn the_reason_counts_and_not_the_words_around_it() {
        for (text, word) in [
            ("org.apache.kafka.common.errors.SslAuthenticationException: SSL handshake failed", "tls"),
            (
                "Offset commit failed on partition t-0 at offset 5: The coordinator is not available.",
                "coordinator",
            ),
            ("Offset commit failed on partition t-0 at offset 5: The request timed out.", "timeout"),
            ("buffer.memory (33554432 bytes) is full of records that are not delivered yet", "buffer"),
            ("the maximum amount of records are buffered, cannot buffer more", "buffer"),
            ("Local: Host resolution failure", "connection"),
            ("INFO [Partition t-0 broker=1] Shrinking ISR from 1,2 to 1.", "under-replicated"),
            ("quorum lost", "no-leader"),
        ] {
            assert_eq!(symptom_of(text), Some(word), "{text}");
        }
    }
}
