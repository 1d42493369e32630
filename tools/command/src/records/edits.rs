//! Decides what to write for a line of JSON that has both a record's bytes and their decoding.
//!
//! The user may have edited either. So the bytes are decoded again, and compared with the line. Bytes that still
//! agree with it are copied, since encoding their text again could change them. No edit is dropped without a warning.

use std::cell::RefCell;
use std::collections::BTreeSet;

use bytes::Bytes;
use minikafka_codec::{Codec, Decoded, Encoder, Format, Likeness, Origin};
use serde_json::json;

use super::json::{Given, InvalidRecord, Part};
use crate::errln;

/// The kinds of warning that were printed. Each is printed once for keys and once for values.
#[derive(Default)]
pub(super) struct Warnings(RefCell<BTreeSet<(&'static str, &'static str)>>);

/// The key or value of one line, and how to write it.
pub(super) struct Edit<'a> {
    pub(super) part: &'a Part,
    pub(super) origin: Origin<'a>,
    pub(super) codec: &'a Codec,
    pub(super) format: &'a Format,
    pub(super) encoder: &'a Encoder,
    pub(super) line_number: u64,
    pub(super) warnings: &'a Warnings,
}

impl Edit<'_> {
    /// Returns the bytes to write.
    pub(super) async fn apply(&self) -> Result<Option<Bytes>, InvalidRecord> {
        let Part { name, bytes, given, .. } = self.part;
        if *given == Given::Text {
            self.check_framing()?;
        }
        if self.part.field("decoded").is_none() && self.part.field("branches").is_none() {
            return Ok(bytes.clone());
        }

        let Some(bytes) = bytes else {
            return match given {
                Given::Null => Err(InvalidRecord::DecodedNull(name)),
                _ if self.encoder.is_raw() => Err(InvalidRecord::NoFormat(name)),
                _ => self.encode(None).await.map(Some),
            };
        };

        let Some(decoded) = self.decode(bytes).await else {
            let reason = if self.encoder.is_raw() { "there is no" } else { "they do not fit" };
            let text =
                format!("{name}_decoded is ignored and the bytes are copied, as {reason} --{name}-format");
            self.warn("unchecked", &text);
            return Ok(Some(bytes.clone()));
        };

        let plain = self.compare("decoded", &decoded.text);
        let branches = self.compare("branches", text_with_branches(&decoded));
        match (plain.max(branches), given) {
            (Likeness::Same, _) => {}
            (_, Given::Text) => {
                let text = format!("{name} is written; remove it to write {name}_decoded, which differs");
                self.warn("overruled", &text);
            }
            (Likeness::Rounded, _) => {
                let text = format!(
                    "the bytes are copied, as {name}_decoded differs only in the last digits of a large \
                     integer, which tools such as jq round; remove the bytes to write it"
                );
                self.warn("rounded", &text);
            }
            (Likeness::Different, _) => return self.encode(Some(&decoded)).await.map(Some),
        }
        self.check_description(&decoded);
        Ok(Some(bytes.clone()))
    }

    /// Encodes the edited text. `original` is the decoding of the line's bytes, if it has any.
    async fn encode(&self, original: Option<&Decoded>) -> Result<Bytes, InvalidRecord> {
        let name = self.part.name;
        self.check_framing()?;

        let plain = self.edited("decoded", original.map(|it| it.text.as_str()));
        let branches = self.edited("branches", original.map(text_with_branches));
        if branches.is_none() && original.is_some_and(|it| it.with_needed_branches.is_some()) {
            return Err(InvalidRecord::NeedsBranches(name));
        }

        let json = branches.or(plain).unwrap_or_default();
        let bytes = self.encoder.encode_json(json).map_err(|error| InvalidRecord::Encoding(name, error))?;

        if let Some(written) = self.decode(&bytes).await {
            let are_both_edited = plain.is_some() && branches.is_some();
            if are_both_edited && self.compare("decoded", &written.text) == Likeness::Different {
                return Err(InvalidRecord::Disagreement(
                    format!("{name}_decoded"),
                    format!("{name}_branches"),
                ));
            }
            if let Some(message) = self.edited("message", Some(&json!(written.message).to_string())) {
                return Err(InvalidRecord::OtherMessage(name, message.to_owned()));
            }
            self.check_description(&written);
        }

        if let Some(original) = original {
            let suffix = if branches.is_some() { "branches" } else { "decoded" };
            self.print_once(
                "encoded",
                "note",
                &format!("{name}_{suffix} differs from the bytes, and replaces them"),
            );
            if let Some(warning) = &original.warning {
                self.warn("uncertain", &format!("the edited {name} was uncertain: {warning}"));
            }
        }
        Ok(bytes)
    }

    async fn decode(&self, bytes: &[u8]) -> Option<Decoded> {
        self.codec.decode_from(self.origin, self.format, bytes).await.ok().flatten()
    }

    /// Compares a field of the line with what `consume` prints there. An absent field is no edit.
    fn compare(&self, suffix: &str, printed: &str) -> Likeness {
        self.part.field(suffix).map_or(Likeness::Same, |json| Likeness::of(printed, json))
    }

    /// Returns a field of the line, unless it is what `consume` has printed.
    fn edited(&self, suffix: &str, printed: Option<&str>) -> Option<&str> {
        let is_edited = printed.is_none_or(|printed| self.compare(suffix, printed) == Likeness::Different);
        if is_edited { self.part.field(suffix) } else { None }
    }

    /// A header that names the schema would contradict the framing that the encoder adds.
    fn check_framing(&self) -> Result<(), InvalidRecord> {
        if self.encoder.is_framed() && self.origin.schema_header().is_some() {
            return Err(InvalidRecord::FramedTwice(self.part.name));
        }
        Ok(())
    }

    /// Warns of the fields that only describe the bytes, if they do not fit those that are written.
    fn check_description(&self, written: &Decoded) {
        let name = self.part.name;
        let description = [
            ("format", json!(written.format)),
            ("schema_id", json!(written.schema_id)),
            ("message", json!(written.message)),
        ];
        for (suffix, actual) in description {
            if self.compare(suffix, &actual.to_string()) != Likeness::Same {
                self.warn(suffix, &format!("{name}_{suffix} is ignored; the written {name} has {actual}"));
            }
        }

        let long = self.part.bytes.as_deref().and_then(|it| it.try_into().ok()).map(i64::from_be_bytes);
        if self.compare("as_long", &json!(long).to_string()) == Likeness::Different {
            self.warn(
                "as_long",
                &format!("{name}_as_long is ignored; write a number with --{name}-format long"),
            );
        }
    }

    fn warn(&self, kind: &'static str, text: &str) {
        self.print_once(kind, "warning", text);
    }

    fn print_once(&self, kind: &'static str, level: &str, text: &str) {
        if self.warnings.0.borrow_mut().insert((self.part.name, kind)) {
            errln!("{level}: line {} and any like it: {text}", self.line_number);
        }
    }
}

fn text_with_branches(decoded: &Decoded) -> &str {
    decoded.with_branches.as_ref().unwrap_or(&decoded.text)
}
