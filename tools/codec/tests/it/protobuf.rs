//! Protobuf records that can be misread. The right values are those of protoc and Google's library.

use serde_json::json;

use crate::converter::{Converter, Directory, assert_refused, file, file_with_id, load};
use crate::samples::{framed, parse, proto3, sample};

/// A message that contains itself, directly and through an `Any`.
pub(crate) const NODE: &str = r#"syntax = "proto3";
import "google/protobuf/any.proto";
import "confluent/meta.proto";
message Node {
    Node next = 1;
    google.protobuf.Any any = 2;
    repeated int32 all = 3 [(confluent.field_meta) = {doc: "}"}];
}"#;

#[test]
fn confluents_options_need_no_import() {
    let schema = proto3(
        r#"import "confluent/type/variant.proto";
        message Row {
            int32 id = 1 [(confluent.field_meta) = {
                params: [{key: "connect.type", value: "int16"}], rules: [{expr: "a"}]
            }];
        }"#,
    );
    let converter = Converter::of_schema("ROW.PROTO", schema, "auto");
    assert_eq!(converter.text(&framed(1, b"\0\x08\x07")), r#"{"id":7}"#);
}

#[test]
fn an_any_holds_a_type_of_another_file_or_stays_bytes() {
    let directory = Directory::new();
    let envelope = file(directory.save("bus/e.proto", sample("empty any").proto_file()));
    let login = file(directory.save("users/e.proto", sample("login").proto_file()));
    let with_login = Converter::of_files(&[envelope.clone(), login], "type:bus.Envelope");
    let without_login = Converter::of_files(&[envelope], "type:bus.Envelope");

    for name in ["any of another file", "any of a built-in type", "empty any"] {
        let sample = sample(name);
        assert_eq!(parse(&with_login.text(&sample.bytes)), sample.value, "{name}");
        assert_eq!(with_login.written_again(&sample.bytes), sample.bytes, "{name}");
        assert_eq!(without_login.written_again(&sample.bytes), sample.bytes, "{name}");
    }

    let unknown = without_login.read(&sample("any of another file").bytes).unwrap();
    assert_eq!(parse(&unknown.text)["id"], "e1");
    assert!(unknown.warning.unwrap().contains("users.Login"));
}

#[test]
fn an_import_comes_from_the_root_that_compiles() {
    let row = sample("row with a price");
    for main in ["shop/row.proto", "shop/common.proto"] {
        let directory = Directory::new();
        directory.save("common.proto", proto3("message Price { int32 cents = 1; }"));
        directory.save("shop/common.proto", proto3("message Other {}"));

        let converter = Converter::of_files(&[file(directory.save(main, row.proto_file()))], "type:Row");
        assert_eq!(converter.text(&row.bytes), r#"{"price":{"cents":250}}"#, "{main}");
    }
}

#[test]
fn an_import_that_two_roots_have_needs_its_root_named() {
    let row = sample("row with a price");
    let directory = Directory::new();
    let outer = directory.save("common.proto", proto3("message Price { int32 cents = 1; }"));
    let inner = directory.save("shop/common.proto", proto3("message Price { int32 euros = 1; }"));
    let main = directory.save("shop/row.proto", row.proto_file());

    assert_refused(load(&[file(&main)]), &[&outer.to_string_lossy(), &inner.to_string_lossy()]);

    let converter = Converter::of_files(&[file(main), file(directory.path())], "type:Row");
    assert_eq!(parse(&converter.text(&row.bytes)), row.value);
}

#[test]
fn an_imported_message_may_nest_up_to_the_limit() {
    let directory = Directory::new();
    directory.save("shop/node.proto", NODE);
    let order = proto3(r#"import "shop/node.proto"; message Order { Node top_node = 1; }"#);
    let converter = Converter::of_files(&[file(directory.save("shop/order.proto", order))], "type:Order");

    let nodes = r#"{"next":"#.repeat(61) + r#"{"all":[1]}"# + &r#","all":[]}"#.repeat(61);
    let deepest = format!(r#"{{"top_node":{nodes}}}"#);
    assert_eq!(converter.text(&converter.write(&deepest).unwrap()), deepest);
}

#[test]
fn a_syntax_error_has_its_line_and_column() {
    let directory = Directory::new();
    assert_refused(load(&[file(directory.save("order.proto", "\nmessage {"))]), &["order.proto:2:9"]);
}

#[test]
fn versions_that_differ_in_an_enum_are_not_mixed() {
    let directory = Directory::new();
    let files = ["PAID", "SENT"].map(|state| {
        let schema = format!("enum State {{ OPEN = 0; {state} = 1; }} message Order {{ State state = 1; }}");
        file(directory.save(&format!("{state}.proto"), proto3(&schema)))
    });
    assert_refused(Converter::of_files(&files, "type:Order").write("{}"), &["disagree"]);
}

#[test]
fn a_type_name_does_not_choose_between_versions() {
    let directory = Directory::new();
    let version = |field: &str| {
        let schema = format!("message A {{ B b = 1; }} message B {{ int32 {field} = 1; }}");
        file(directory.save(&format!("{field}.proto"), proto3(&schema)))
    };

    let same_twice = Converter::of_files(&[version("x"), version("x")], "type:A");
    assert_eq!(same_twice.write(r#"{"b": {"x": 1}}"#).unwrap(), b"\x0a\x02\x08\x01");

    let different = Converter::of_files(&[version("x"), version("y")], "type:A");
    assert_refused(different.write(r#"{"b": {"y": 1}}"#), &["files that disagree", "x.proto", "y.proto"]);
}

/// Confluent's Python serializer wrote B with the map last, and the registry has moved the map.
#[test]
fn a_nested_message_beside_a_map_is_not_read_as_its_sibling() {
    let directory = Directory::new();
    let converter = |number_of_a: u32, format: &str| {
        let schema = format!(
            "message Outer {{
                map<string, string> m = 1;
                message A {{ string a = {number_of_a}; }}
                message B {{ string b = 1; }}
            }}"
        );
        Converter::of_files(&[file_with_id(1, directory.save("a.proto", proto3(&schema)))], format)
    };
    let bytes = framed(1, b"\x04\x00\x02\x0a\x01x");

    assert_refused(converter(1, "auto").read(&bytes), &[r#"Outer.A {"a":"x"} or Outer.B {"b":"x"}"#]);
    assert_eq!(converter(1, "subject#Outer.B").text(&bytes), r#"{"b":"x"}"#);
    assert_eq!(converter(2, "auto").text(&bytes), r#"{"b":"x"}"#);
}

#[test]
fn a_message_that_breaks_its_schema_is_refused() {
    let valid = sample("required zero");
    let converter = Converter::of_schema("a.proto", valid.proto_file(), "type:Strict");
    assert_eq!(converter.write(&valid.value.to_string()).unwrap(), valid.bytes);

    for (value, problem) in [
        (json!({}), "field id: it is required"),
        (json!({"id": 1, "rows": [{}]}), "field id: it is required"),
        (json!({"id": 1, "any": {"@type": "type.googleapis.com/Strict"}}), "field id: it is required"),
        (json!({"id": 1, "e": 2}), "E has no value 2"),
        (json!({"id": 1, "rows": [{"id": 1_u32 << 31}]}), "field rows[0].id: "),
    ] {
        assert_refused(converter.write(&value.to_string()), &[problem]);
    }
}

#[test]
fn floats_at_their_edges_are_written_back_unchanged() {
    let negative_zero = sample("floats -0.0");
    let converter = Converter::of_schema("m.proto", negative_zero.proto_file(), "type:Floats");

    // The first is rounded wrongly by way of a double, and the second is the largest float.
    for name in ["floats 7.038530691851209e-26", "floats 3.4028234663852886e+38", "floats nan"] {
        let bytes = &sample(name).bytes;
        assert_eq!(&converter.written_again(bytes), bytes, "{name}");
    }
    // prost-reflect leaves out -0.0, as it does the default 0.0.
    assert_eq!(converter.written_again(&negative_zero.bytes), b"");
}

#[test]
fn the_ends_of_ranges_are_exact() {
    let schema = proto3("message N { uint64 u = 1; int64 i = 2; double d = 3; }");
    let converter = Converter::of_schema("n.proto", schema, "id:1");

    for text in
        [r#"{"u": 18446744073709551616}"#, r#"{"i": -9223372036854775809}"#, r#"{"i": 9007199254740993.0}"#]
    {
        assert_refused(converter.write(text), &["out of range"]);
    }
    let ends = r#"{"u":18446744073709551615,"i":-9223372036854775808,"d":0.3333333333333333}"#;
    assert_eq!(converter.text(&converter.write(ends).unwrap()), ends);
}
