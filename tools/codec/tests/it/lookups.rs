//! How the schema of a record is found in a registry: subjects, contexts and references.

use serde_json::json;

use crate::converter::{TOPIC, assert_refused};
use crate::mock_registry::{MockRegistry, avro_response};
use crate::samples::{framed, parse, record_of, sample};

/// What a key of eight bytes is taken for.
enum Reading {
    Record,
    Long,
    Both,
}

#[test]
fn the_subjects_decide_whether_a_key_is_a_long() {
    const LONG: i64 = 25_353_507;
    let row = sample("row that is also a long");
    let key = LONG.to_be_bytes();
    assert_eq!(framed(1, &row.bytes), key);

    // The part of the topic that has a subject, and the subject that has schema 1.
    let cases = [
        (Some("key"), "other-key", Reading::Record),
        (Some("value"), "other-key", Reading::Long),
        (None, "other-value", Reading::Long),
        (None, "original-key", Reading::Both),
        (Some("value"), "shop.Row", Reading::Both),
    ];
    for (part, owner, reading) in cases {
        let mut responses = vec![
            ("/schemas/ids/1".to_owned(), avro_response(&row.schema, &[])),
            ("/schemas/ids/1/versions".to_owned(), json!([{"subject": owner}])),
        ];
        if let Some(part) = part {
            responses.push((format!("/subjects/{TOPIC}-{part}/versions/latest"), json!({"id": 1})));
        }
        let registry = MockRegistry::with_paths(responses);

        let guessed = registry.converter("auto").read_key(&key);
        let guessed = guessed.map(|decoded| (parse(&decoded.text), decoded.as_long));
        match reading {
            Reading::Record => assert_eq!(guessed.unwrap(), (row.value.clone(), None), "{part:?} {owner}"),
            Reading::Both => {
                assert_eq!(guessed.unwrap(), (row.value.clone(), Some(LONG)), "{part:?} {owner}");
            }
            Reading::Long => assert_refused(guessed, &[&LONG.to_string()]),
        }

        let named = registry.converter("subject").read_key(&key).unwrap();
        assert_eq!((parse(&named.text), named.warning), (row.value.clone(), None), "{part:?} {owner}");
    }
}

#[test]
fn long_keys_cause_few_lookups_and_stop_no_value() {
    let row = sample("row");
    let schema = avro_response(&row.schema, &[]);
    let registry = MockRegistry::with_paths([("/schemas/ids/1", schema.clone()), ("/schemas/ids/2", schema)]);
    let converter = registry.converter("auto");

    for index in 0..300 {
        let key = 100_000_000_000 + 37_000_001 * i64::from(index);
        assert_refused(converter.read_key(&key.to_be_bytes()), &["--key-format long"]);

        let schema_id = if index < 150 { 1 } else { 2 };
        assert_eq!(parse(&converter.text(&framed(schema_id, &row.bytes))), row.value);
    }
    assert!(registry.requests() < 30, "{} requests", registry.requests());
}

#[test]
fn a_context_has_its_own_ids_and_deleted_references() {
    let row = sample("row");
    let registry = MockRegistry::with_paths([
        ("/schemas/ids/1", avro_response(&record_of("Refund", &[("cents", json!("long"))]), &[])),
        ("/schemas/ids/1?subject=:.team:t-value", avro_response(&json!("Row"), &[("Row", "row", 1)])),
        ("/subjects/:.team:t-value/versions/latest", json!({"id": 1})),
        ("/subjects/:.team:row/versions/1?deleted=true", avro_response(&row.schema, &[])),
    ]);

    let bytes = registry.converter("subject::.team:t-value").write(r#"{"id": 7}"#).unwrap();
    assert_eq!(bytes, framed(1, &row.bytes));
    assert_eq!(registry.converter("subject::.team:t-value").text(&bytes), r#"{"id":7}"#);
    assert_refused(registry.converter("subject::.other:t-value").read(&bytes), &["404 Not Found"]);
}

#[test]
fn references_to_two_versions_of_a_type_are_refused() {
    let state =
        |symbols: &[&str]| avro_response(&json!({"type": "enum", "name": "S", "symbols": symbols}), &[]);
    let root = record_of("R", &[("o", json!("O")), ("s", json!("S"))]);
    let order = record_of("O", &[("s", json!("S"))]);
    let registry = MockRegistry::with_paths([
        ("/schemas/ids/1", avro_response(&root, &[("O", "O", 1), ("S", "S", 2)])),
        ("/subjects/O/versions/1?deleted=true", avro_response(&order, &[("S", "S", 1)])),
        ("/subjects/S/versions/1?deleted=true", state(&["OPEN", "SENT"])),
        ("/subjects/S/versions/2?deleted=true", state(&["OPEN", "PAID", "SENT"])),
    ]);

    let result = registry.converter("auto").read(&framed(1, b"\0\x02"));
    assert_refused(result, &["version 1 of S", "version 2 of S"]);
}
