//! The encodings of Kafka's serializers for numbers and UUIDs.

use crate::converter::{Converter, assert_refused};

#[test]
fn kafkas_encodings() {
    const UUID: &str = "00000000-0000-4000-8000-00000000000a";
    let cases: [(&str, &str, &[u8]); 6] = [
        ("short", "-2", b"\xff\xfe"),
        ("int", "1234", b"\0\0\x04\xd2"),
        ("long", "9223372036854775807", b"\x7f\xff\xff\xff\xff\xff\xff\xff"),
        ("float", "0.1", b"\x3d\xcc\xcc\xcd"),
        ("double", "1e300", b"\x7e\x37\xe4\x3c\x88\x00\x75\x9c"),
        ("uuid", UUID, UUID.as_bytes()),
    ];
    for (format, text, bytes) in cases {
        let converter = Converter::of_files(&[], format);
        assert_eq!(converter.write(text).unwrap(), bytes, "{format}");
        assert_eq!(converter.text(bytes), text, "{format}");
        assert_eq!(converter.read_key(bytes).unwrap().text, text, "{format}");

        assert_refused(converter.write("x"), &[&format!("the text is not a valid {format}")]);
        assert_refused(converter.read(b"bad"), &[format]);
    }
}

#[test]
fn a_number_out_of_range_gets_the_range() {
    assert_refused(Converter::of_files(&[], "short").write("32768"), &["to 32767"]);
}
