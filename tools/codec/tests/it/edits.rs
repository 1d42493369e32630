//! How an edit to a decoded text is told from what a tool such as jq does to its numbers.

use minikafka_codec::{Fingerprint, Likeness, lost_to_rounding, respell};

use crate::converter::Converter;
use crate::samples::framed;

#[test]
fn an_edit_that_rounds_another_number_is_recognised() {
    // The text, its edit, and the number that the edit rounds.
    let cases = [
        (r#"{"id":9007199254740993,"n":"a"}"#, r#"{"id":9007199254740992,"n":"b"}"#, "9007199254740993"),
        ("[1,1152921504606846977]", "[1152921504606847000]", "1152921504606846977"),
        ("[9007199254740992,9007199254740993]", "[9007199254740992,9007199254740992,1]", "9007199254740993"),
        ("[0.12345678901234567891,1]", "[0.12345678901234568,2]", "0.12345678901234567891"),
    ];
    let converter = Converter::of_schema("any.json", "{}", "id:1");
    for (stored, edit, rounded) in cases {
        let printed = converter.text(&framed(1, stored.as_bytes()));
        assert_eq!(Fingerprint::of(&printed).compare(edit), Likeness::Different, "{edit}");
        assert_eq!(lost_to_rounding(&printed, edit), Some(rounded), "{edit}");
    }
}

#[test]
fn exactly_the_edited_numbers_change() {
    // The text, its edit, and what is written if that is not the edit itself.
    let cases = [
        ("123456789012345678901234", "123456789012345678901235", None),
        ("0.12345678901234567891", "0.12345678901234567899", None),
        ("9007199254740992", "9007199254740993", None),
        ("0.0", "-0.0", None),
        (r#"{"a":1,"b":2}"#, r#"{"a":2,"b":1}"#, None),
        ("[[],1]", "[[1]]", None),
        ("[1.0,-0.0,100000000000000000,1]", "[1,-0,1e+17,2]", Some("[1.0,-0.0,100000000000000000,2]")),
    ];
    let converter = Converter::of_schema("any.json", "{}", "id:1");
    for (stored, edit, respelled) in cases {
        let printed = converter.text(&framed(1, stored.as_bytes()));
        assert_eq!(Fingerprint::of(&printed).compare(edit), Likeness::Different, "{edit}");
        assert_eq!(lost_to_rounding(&printed, edit), None, "{edit}");

        let written = converter.write(&respell(&printed, edit)).unwrap();
        assert_eq!(written, framed(1, respelled.unwrap_or(edit).as_bytes()), "{edit}");
    }
}
