//! Records and schemas that are malformed or exceed a limit. Each gets its reason, and none crashes.

use serde_json::{Value, json};

use crate::converter::assert_refused;
use crate::mock_registry::{MockRegistry, avro_response};
use crate::protobuf::NODE;
use crate::samples::{framed, proto3, record_of};

/// The registry's response (null for the status 404), the payload, and a part of the error.
type Case = (Value, Vec<u8>, &'static str);

/// Reads the payloads with one codec, each under the id of its own schema.
fn assert_all_refused(cases: &[Case]) {
    let schemas: Vec<Value> = cases.iter().map(|(schema, ..)| schema.clone()).collect();
    let registry = MockRegistry::start(move |target| {
        let path = target.split('?').next().unwrap();
        let (route, last) = path.rsplit_once('/').unwrap();
        if path == "/subjects" || last == "latest" {
            return Some(json!([]));
        }

        let number: u32 = last.parse().unwrap();
        if route == "/subjects/a%2Fb/versions" {
            return Some(endless_references(number + 1));
        }
        Some(schemas[number as usize - 1].clone()).filter(|schema| !schema.is_null())
    });

    let converter = registry.converter("auto");
    for (schema_id, (_, payload, problem)) in (1..).zip(cases) {
        assert_refused(converter.read(&framed(schema_id, payload)), &[problem]);
    }
}

/// Each version of the subject `a/b` refers to the next.
fn endless_references(version: u32) -> Value {
    avro_response(&json!("int"), &[(&format!("n{version}"), "a/b", version)])
}

fn avro(schema: &Value) -> Value {
    avro_response(schema, &[])
}

fn protobuf(text: &str) -> Value {
    json!({"schema": text, "schemaType": "PROTOBUF"})
}

fn varint(number: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    prost::encoding::encode_varint(number, &mut bytes);
    bytes
}

/// A length-delimited Protobuf field.
fn field(number: u64, content: &[u8]) -> Vec<u8> {
    [&varint(number << 3 | 2), &varint(content.len() as u64), content].concat()
}

/// Puts the index of a file's first message before a Protobuf payload.
fn first_message(payload: &[u8]) -> Vec<u8> {
    [b"\0", payload].concat()
}

#[test]
fn avro_records() {
    let node = avro(&record_of("Node", &[("next", json!(["null", "Node"]))]));
    let long_symbol = json!({"type": "enum", "name": "E", "symbols": ["A".repeat(10_000)]});
    let many_symbols = [varint(4000), vec![0; 2001]].concat();

    assert_all_refused(&[
        (node.clone(), vec![2; 100_000], "64 levels"),
        (avro(&record_of("Endless", &[("again", json!("Endless"))])), vec![], "64 levels"),
        (avro(&json!({"type": "array", "items": "null"})), varint(1 << 62), "500000 values"),
        (avro(&json!({"type": "array", "items": long_symbol})), many_symbols, "16 MiB"),
        (avro(&json!("string")), varint(1 << 62), "the bytes end"),
        (avro(&json!({"type": "fixed", "name": "F", "size": 1_u64 << 60})), vec![], "the bytes end"),
        (node, vec![8], "field next: the index is 4"),
        (avro(&json!("int")), vec![2, 2], "ends after 1 of 2 bytes"),
    ]);
}

#[test]
fn avro_schemas() {
    assert_all_refused(&[
        (avro(&json!({"type": "record", "fields": []})), vec![], "is invalid"),
        (json!({"schema": "[".repeat(50_000) + &"]".repeat(50_000)}), vec![], "64 levels"),
        (endless_references(1), vec![], "100 references"),
        (avro(&json!("x".repeat(1 << 20))), vec![], "1 MiB"),
    ]);
}

#[test]
fn protobuf_records() {
    let mut nested_messages = Vec::new();
    let mut nested_anys = Vec::new();
    for _ in 0..3000 {
        nested_messages = field(1, &nested_messages);
        nested_anys = field(2, &[field(1, b"/Node"), field(2, &nested_anys)].concat());
    }
    let nested_groups = vec![0x7b; 100_000];

    assert_all_refused(&[
        (protobuf(NODE), first_message(&nested_messages), "64 levels"),
        (protobuf(NODE), first_message(&nested_anys), "64 levels"),
        (protobuf(NODE), first_message(&nested_groups), "64 levels"),
        (protobuf(NODE), first_message(&field(3, &vec![0; 600_000])), "500000 values"),
        (protobuf(NODE), [varint(1 << 62), vec![0, 0]].concat(), "names a message"),
    ]);
}

#[test]
fn protobuf_schemas() {
    let map_entry = |fields: &str| {
        let entry = format!("message E {{ option map_entry = true; {fields} }}");
        protobuf(&proto3(&format!("message A {{ repeated E all = 1; {entry} }}")))
    };
    let nested_option = format!("option (a) = {}", "{a".repeat(50_000));
    let own_options = "package google.protobuf; message FileOptions { optional int32 a = 1; } option a = 1;";

    assert_all_refused(&[
        (protobuf(&nested_option), first_message(b""), "64 levels"),
        (map_entry(""), first_message(b"\n\0"), "a map entry needs"),
        (map_entry("double key = 1; bool value = 2;"), first_message(b"\n\0"), "a map entry needs"),
        (protobuf(own_options), first_message(b""), "built in"),
        (protobuf(r#"import "missing.proto";"#), first_message(b""), "missing.proto"),
    ]);
}

#[test]
fn json_and_responses_without_a_schema() {
    assert_all_refused(&[
        (json!({"schema": "{}", "schemaType": "JSON"}), b"{".to_vec(), "invalid JSON"),
        (json!("a web page"), vec![], "did not return a schema"),
        (Value::Null, vec![], r#"404 Not Found "Schema not found""#),
    ]);
}
