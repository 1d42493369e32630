//! Decides which bytes `produce --input json` writes for a line that `consume -o json` printed, and that the
//! user may have edited since.
//!
//! Such a line gives a value twice: as the stored bytes (`value` or `value_base64`), and as their *decoding*
//! (`value_decoded`, plus `value_branches`, which also names the branch of each union). The same goes for the
//! key. `value_checksum` has a hash of each of these fields as printed, and so shows which were edited:
//!
//! - If the decoding is unchanged, the bytes are written, whether or not they were edited.
//! - If only the decoding was edited, it is encoded and replaces the bytes.
//! - If both were edited, they must agree, and the bytes are written.
//!
//! An edit that cannot be applied is never dropped without a warning.

use std::cell::RefCell;
use std::collections::BTreeSet;

use bytes::Bytes;
use minikafka_codec::{
    Codec, Decoded, Encoder, Fingerprint, Format, Likeness, Origin, lost_to_rounding, possibly_rounded,
    respell,
};
use serde_json::json;

use super::checksum::Checksum;
use super::json::{Given, InvalidRecord, Part};
use crate::errln;

/// The warnings printed so far, as pairs such as `("value", "rounded")`. Each pair is printed only once.
#[derive(Default)]
pub(super) struct Warnings(RefCell<BTreeSet<(&'static str, &'static str)>>);

/// The key or value of one line, and how to write it.
pub(super) struct Edit<'a> {
    pub(super) part: &'a Part<'a>,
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
        let Part { bytes, given, .. } = self.part;
        if matches!(given, Given::Text(_)) {
            self.check_framing()?;
        }
        if self.part.field("decoded").is_none() && self.part.field("branches").is_none() {
            return Ok(bytes.clone());
        }
        // Boxed, because every line would otherwise copy the state of this large future.
        Box::pin(self.apply_decoded()).await
    }

    /// Returns the bytes to write for a line that has a decoding.
    async fn apply_decoded(&self) -> Result<Option<Bytes>, InvalidRecord> {
        let Part { name, bytes, given, .. } = self.part;
        let Some(bytes) = bytes else {
            return match given {
                Given::Null => Err(InvalidRecord::DecodedNull(name)),
                _ if self.encoder.is_raw() => Err(InvalidRecord::NoFormat(name)),
                _ => {
                    self.encode(self.part.field("decoded"), self.part.field("branches"), None).await.map(Some)
                }
            };
        };

        let decoded = self.decode(bytes).await;
        match self.part.field("checksum").and_then(Checksum::parse) {
            Some(checksum) => self.choose(bytes, decoded, checksum).await.map(Some),
            None => {
                self.warn_if_decoding_differs(bytes, decoded.as_ref());
                Ok(Some(bytes.clone()))
            }
        }
    }

    /// Uses the checksum to choose between the line's `bytes` and its decoded fields. `decoded` is the result
    /// of decoding `bytes` now, with the format given to `produce`.
    async fn choose(
        &self,
        bytes: &Bytes,
        decoded: Option<Decoded>,
        checksum: Checksum,
    ) -> Result<Bytes, InvalidRecord> {
        let name = self.part.name;
        let plain = self.edited_field("decoded", checksum.decoded);
        let branches = self.edited_field("branches", checksum.branches);
        let is_decoding_edited = plain.is_some() || branches.is_some();

        let as_given = match &self.part.given {
            Given::Text(text) => text.as_bytes(),
            _ => bytes,
        };
        // The bytes were edited. If a decoded field was edited too, it must match the new bytes, taken
        // either as plain text or as decoded with or without branch names.
        if !checksum.matches_bytes(as_given) {
            let readings = [
                str::from_utf8(as_given).ok(),
                decoded.as_ref().map(|it| it.text.as_str()),
                decoded.as_ref().map(text_with_branches),
            ];
            for (suffix, edit) in [("decoded", plain), ("branches", branches)] {
                let agrees = |text: &&str| self.compare(suffix, text) == Likeness::Same;
                if edit.is_some() && !readings.iter().flatten().any(agrees) {
                    return Err(InvalidRecord::Disagreement(
                        format!("the {name}"),
                        format!("{name}_{suffix}"),
                    ));
                }
            }
            return Ok(bytes.clone());
        }

        // The bytes are unchanged. An edit is encoded only if the format still decodes them as `consume` did,
        // because another format or schema would give the edit another meaning.
        let original = decoded.filter(|it| Fingerprint::of(&it.text) == checksum.decoded);
        match (&original, is_decoding_edited) {
            (Some(original), true) => return self.encode(plain, branches, Some(original)).await,
            (Some(original), false) => self.warn_if_description_differs(original),
            (None, true) => {
                let reason = if self.encoder.is_raw() { "there is no" } else { "they do not fit" };
                let text = format!(
                    "the edited {name}_decoded is ignored and the bytes are written, as {reason} --{name}-format; \
                     give the format that consume has read"
                );
                self.warn("unchecked", &text);
            }
            (None, false) => {}
        }
        Ok(bytes.clone())
    }

    /// Returns the field with this suffix if it differs from what `consume` printed. A number that has only
    /// lost its last digits does not count as an edit, because tools such as jq round large numbers.
    fn edited_field(&self, suffix: &str, printed: Fingerprint) -> Option<&str> {
        let json = self.part.field(suffix)?;
        let likeness = printed.compare(json);
        if likeness == Likeness::Rounded {
            let name = self.part.name;
            let text = format!(
                "{name}_{suffix} is ignored, as it has only lost the last digits of a number, which tools such as \
                 jq round; remove {name} and {name}_base64 to write it"
            );
            self.warn("rounded", &text);
        }
        (likeness == Likeness::Different).then_some(json)
    }

    /// Warns if a line without a checksum may have an edited decoding.
    fn warn_if_decoding_differs(&self, bytes: &[u8], decoded: Option<&Decoded>) {
        let name = self.part.name;
        let as_text = String::from_utf8_lossy(bytes);
        let (plain, branches) =
            decoded.map_or((&*as_text, &*as_text), |it| (it.text.as_str(), text_with_branches(it)));
        for (suffix, text) in [("decoded", plain), ("branches", branches)] {
            if self.compare(suffix, text) != Likeness::Same {
                let text = format!(
                    "{name}_{suffix} is ignored, as no {name}_checksum shows whether it was edited; to write it, \
                     remove {name} and {name}_base64, and give --{name}-format"
                );
                return self.warn("no checksum", &text);
            }
        }
        if let Some(decoded) = decoded {
            self.warn_if_description_differs(decoded);
        }
    }

    /// Encodes the JSON of `_branches` if it is given, and otherwise that of `_decoded` (`plain`). The result
    /// is decoded again to check it against the line's other fields. `original` is the decoding of the line's
    /// bytes, if the line has any.
    async fn encode(
        &self,
        plain: Option<&str>,
        branches: Option<&str>,
        original: Option<&Decoded>,
    ) -> Result<Bytes, InvalidRecord> {
        let name = self.part.name;
        self.check_framing()?;
        if branches.is_none() && original.is_some_and(|it| it.with_needed_branches.is_some()) {
            return Err(InvalidRecord::NeedsBranches(name));
        }

        let before =
            original.map(|it| if branches.is_some() { text_with_branches(it) } else { it.text.as_str() });
        let json = self.restore_number_spelling(before, branches.or(plain).unwrap_or_default())?;
        let bytes = self.encoder.encode_json(&json).map_err(|error| InvalidRecord::Encoding(name, error))?;

        if let Some(written) = self.decode(&bytes).await {
            let are_both_edited = plain.is_some() && branches.is_some();
            if are_both_edited && self.compare("decoded", &written.text) == Likeness::Different {
                return Err(InvalidRecord::Disagreement(
                    format!("{name}_decoded"),
                    format!("{name}_branches"),
                ));
            }
            if let Some(message) = self.part.field("message")
                && self.compare("message", &json!(written.message).to_string()) != Likeness::Same
            {
                return Err(InvalidRecord::OtherMessage(name, message.to_owned()));
            }
            self.warn_if_description_differs(&written);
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

    /// Returns `edited` with its unchanged numbers spelled as in `original`. Fails if a number was rounded. A
    /// tool such as jq may rewrite every number, even in fields that the user did not edit.
    fn restore_number_spelling(&self, original: Option<&str>, edited: &str) -> Result<String, InvalidRecord> {
        let Some(original) = original else {
            if let Some(number) = possibly_rounded(edited) {
                self.warn(
                    "large",
                    &format!("{number} is written, but a tool such as jq may have rounded it"),
                );
            }
            return Ok(edited.to_owned());
        };
        match lost_to_rounding(original, edited) {
            Some(number) => Err(InvalidRecord::Rounded(self.part.name, number.to_owned())),
            None => Ok(respell(original, edited)),
        }
    }

    async fn decode(&self, bytes: &[u8]) -> Option<Decoded> {
        self.codec.decode(self.origin, self.format, bytes).await.ok().flatten()
    }

    /// Compares a field of the line with what `consume` prints there. An absent field counts as the same.
    fn compare(&self, suffix: &str, printed: &str) -> Likeness {
        self.part.field(suffix).map_or(Likeness::Same, |json| Fingerprint::of(printed).compare(json))
    }

    /// Fails if a record header names the schema and the encoder would also put a schema id before the bytes
    /// (framing), because the two could contradict each other.
    fn check_framing(&self) -> Result<(), InvalidRecord> {
        if self.encoder.is_framed() && self.origin.schema_header().is_some() {
            return Err(InvalidRecord::FramedTwice(self.part.name));
        }
        Ok(())
    }

    /// Warns if a descriptive field, such as `value_format`, does not match the bytes that are written.
    fn warn_if_description_differs(&self, written: &Decoded) {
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

/// Returns the decoded text that names the branches of unions, or the plain text if there is none.
fn text_with_branches(decoded: &Decoded) -> &str {
    decoded.with_branches.as_ref().unwrap_or(&decoded.text)
}
