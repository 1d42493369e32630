//! Avro records that can be misread.
//!
//! The right values are fastavro's, or where noted those of Avro for Java 1.12.

use std::fmt::Display;

use serde_json::json;

use crate::converter::{Converter, Directory, assert_refused, file, file_with_id, load};
use crate::samples::{framed, parse, record_of, sample};

fn as_schema_1(schema: impl Display) -> Converter {
    Converter::of_schema("A.AVSC", schema, "id:1")
}

#[test]
fn a_branch_is_named_where_another_would_be_written() {
    // The sample, its text, and its text with every branch.
    let cases = [
        ("first of two like records", r#"{"order":7}"#, Some(r#"{"shop.Placed":{"order":7}}"#)),
        (
            "second of two like records",
            r#"{"shop.Cancelled":{"order":7}}"#,
            Some(r#"{"shop.Cancelled":{"order":7}}"#),
        ),
        ("optional string", r#""x""#, None),
        ("small long beside int", r#"{"long":5}"#, Some(r#"{"long":5}"#)),
        ("large long beside int", "1099511627776", Some(r#"{"long":1099511627776}"#)),
        ("map with the key string", r#"{"map":{"string":"x"}}"#, Some(r#"{"map":{"string":"x"}}"#)),
        ("map with the key map", r#"{"map":{"map":{}}}"#, Some(r#"{"map":{"map":{}}}"#)),
    ];
    for (name, text, with_branches) in cases {
        let sample = sample(name);
        let converter = as_schema_1(&sample.schema);
        let bytes = framed(1, &sample.bytes);

        let decoded = converter.read(&bytes).unwrap();
        assert_eq!(decoded.exact_text(), text, "{name}");
        assert_eq!(parse(&decoded.text), sample.value, "{name}");
        assert_eq!(decoded.with_branches.as_deref(), with_branches, "{name}");
        assert_eq!(converter.written_again(&bytes), bytes, "{name}");
    }
}

#[test]
fn a_named_branch_is_written() {
    let cases = [
        // As Java reads these two.
        (r#"{"string": "x"}"#, "string beside map"),
        (r#"{"bytes": "\u000f\u00da"}"#, "optional decimal 40.58"),
        (r#"{"bytes": "12.50"}"#, "optional decimal 12.50"),
        (r#"{"decimal": "2"}"#, "decimal beside string"),
    ];
    for (text, name) in cases {
        let sample = sample(name);
        assert_eq!(as_schema_1(&sample.schema).write(text).unwrap(), framed(1, &sample.bytes), "{text}");
    }
}

#[test]
fn a_doubtful_or_invalid_value_is_refused() {
    let optional_decimal = |precision: u32| {
        let decimal = json!({"type": "bytes", "logicalType": "decimal", "precision": precision, "scale": 2});
        json!(["null", decimal])
    };
    let cases = [
        (optional_decimal(6), r#"{"bytes": "2"}"#, "the bytes of 0.50"),
        (optional_decimal(18), r#"{"bytes": "12.345"}"#, "may be that number"),
        (json!({"type": "string", "logicalType": "uuid"}), r#""x""#, "expected a UUID"),
        (json!({"type": "int", "logicalType": "time-millis"}), "86400000", "a time of day"),
        (json!("string"), "abc", "a string needs double quotes"),
    ];
    for (schema, text, problem) in cases {
        assert_refused(as_schema_1(schema).write(text), &[problem]);
    }
}

#[test]
fn a_value_that_its_branch_refuses_does_not_move_to_another() {
    let converter = as_schema_1(json!([{"type": "int", "logicalType": "time-millis"}, "long"]));
    let text = converter.text(&framed(1, &sample("int of one day beside long").bytes));
    assert_refused(converter.write(&text), &["a time of day"]);
}

#[test]
fn the_order_of_the_files_does_not_choose_a_shared_type() {
    let old = sample("old order");
    let new = sample("new order");
    let current_state = &new.schema["fields"][0]["type"];
    let directory = Directory::new();
    let files = [
        file_with_id(1, directory.save("old.avsc", &old.schema)),
        file_with_id(2, directory.save("new.avsc", record_of("shop.Order", &[("state", json!("State"))]))),
        file(directory.save("state.avsc", current_state)),
    ];

    for order in [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]] {
        let converter = Converter::of_files(&order.map(|index| files[index].clone()), "auto");
        assert_eq!(converter.text(&framed(1, &old.bytes)), r#"{"state":"SENT"}"#, "{order:?}");
        assert_eq!(converter.text(&framed(2, &new.bytes)), r#"{"state":"PAID"}"#, "{order:?}");
    }

    let [old_file, new_file, _] = files;
    let refund = directory.save("refund.avsc", record_of("shop.Refund", &[("state", current_state.clone())]));
    assert_refused(load(&[old_file, new_file, file(refund)]), &["shop.State", "old.avsc", "refund.avsc"]);
}

#[test]
fn names_are_read_leniently() {
    for name in ["unusual namespace", "unusual field names", "error type"] {
        let sample = sample(name);
        let text = as_schema_1(&sample.schema).text(&framed(1, &sample.bytes));
        assert_eq!(parse(&text), sample.value, "{name}");
    }
}

#[test]
fn schemas_that_only_java_reads() {
    let pair = sample("pair");
    let inner = record_of("Inner", &[("n", json!("int"))]);

    let mut documented = pair.schema.clone();
    documented["doc"] = json!("http://a/*");
    let with_comments = format!("// one\n/* two */ {documented} // end");

    let forward_reference = record_of("R", &[("a", json!("Inner")), ("b", inner.clone())]);

    let mut without_namespace = inner;
    without_namespace["namespace"] = json!("");
    let mixed_namespaces = record_of("shop.R", &[("a", without_namespace), ("b", json!("Inner"))]);

    for schema in [with_comments, forward_reference.to_string(), mixed_namespaces.to_string()] {
        assert_eq!(parse(&as_schema_1(&schema).text(&framed(1, &pair.bytes))), pair.value, "{schema}");
    }
}

#[test]
fn files_refer_to_each_other_in_any_order() {
    let directory = Directory::new();
    let order = json!({"type": "record", "name": "shop.Order", "fields": [
        {"name": "total", "type": "Money"},
        {"name": "note", "type": ["null", "float", "double", "bytes", "string"]},
        {"name": "tip", "type": "Money", "default": "\0\0\u{1}"},
    ]});
    let order = file_with_id(7, directory.save("order.avsc", order));

    // This file is UTF-16 with a byte order mark.
    let money = json!({
        "type": "fixed", "name": "Money", "namespace": "shop", "size": 3,
        "logicalType": "decimal", "precision": 5, "scale": 2,
    });
    let utf16: Vec<u8> = format!("\u{feff}{money}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let money = file(directory.path().join("money.avsc"));
    std::fs::write(&money.path, utf16).unwrap();

    assert_refused(load(std::slice::from_ref(&order)), &["shop.Money"]);
    let files = [order, money];

    let with_id = Converter::of_files(&files, "id:7");
    let bytes = with_id.write(r#"{"total": -0.01, "note": "é"}"#).unwrap();
    assert_eq!(bytes, framed(7, b"\xff\xff\xff\x08\x04\xc3\xa9\0\0\x01"));
    let decoded = Converter::of_files(&files, "auto").read(&bytes).unwrap();
    assert_eq!(parse(&decoded.text), json!({"total": "-0.01", "note": "é", "tip": "0.01"}));

    let bare = Converter::of_files(&files, "type:shop.Order");
    let bytes = bare.write(r#"{"total": "1", "note": {"float": 1}}"#).unwrap();
    assert_eq!(parse(&bare.read(&bytes).unwrap().text), json!({"total": "1.00", "note": 1.0, "tip": "0.01"}));

    let too_deep = "[".repeat(100_000) + &"]".repeat(100_000);
    for (text, problem) in [
        (r#"{"total": "0.001", "note": null}"#, "field total: expected a decimal"),
        (r#"{"total": "1e999999999", "note": null}"#, "field total: expected a decimal"),
        (r#"{"total": 1}"#, "field note: it is missing"),
        (r#"{"totl": 1}"#, r#"no field "totl""#),
        (&too_deep, "64 levels"),
    ] {
        assert_refused(bare.write(text), &[problem]);
    }
}

#[test]
fn the_last_timestamp_is_exact() {
    let converter = as_schema_1(json!({"type": "long", "logicalType": "timestamp-millis"}));
    let text = r#""9999-12-31T23:59:59.999Z""#;
    assert_eq!(converter.text(&converter.write(text).unwrap()), text);
}

#[test]
fn a_type_name_does_not_choose_between_versions() {
    let directory = Directory::new();
    let version = |field: &str| {
        let schema = record_of("A", &[("b", record_of("B", &[(field, json!("int"))]))]);
        file(directory.save(&format!("{field}.avsc"), schema))
    };

    let same_twice = Converter::of_files(&[version("x"), version("x")], "type:A");
    assert_eq!(same_twice.write(r#"{"b": {"x": 1}}"#).unwrap(), b"\x02");

    let different = Converter::of_files(&[version("x"), version("y")], "type:A");
    assert_refused(different.write(r#"{"b": {"y": 1}}"#), &["files that disagree", "x.avsc", "y.avsc"]);
}
