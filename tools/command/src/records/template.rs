//! The output template of `consume -f`, which uses kcat's placeholders.

use minikafka_client::ConsumerRecord;

use super::LINE_CAPACITY;

/// A parsed template.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Template(Vec<Piece>);

/// A run of literal text, or one placeholder.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Piece {
    Text(Vec<u8>),
    Topic,
    Partition,
    Offset,
    Key,
    Value,
    KeyLength,
    ValueLength,
    Timestamp,
    LeaderEpoch,
    Headers,
}

impl Template {
    /// Parses a template. Unknown placeholders and escapes are errors.
    pub(super) fn parse(text: &str) -> Result<Template, String> {
        let mut pieces = Vec::new();
        let mut plain: Vec<u8> = Vec::new();
        let mut chars = text.chars();
        while let Some(c) = chars.next() {
            match c {
                '%' => match chars.next().ok_or("a template cannot end with %")? {
                    '%' => plain.push(b'%'),
                    letter => {
                        if !plain.is_empty() {
                            pieces.push(Piece::Text(std::mem::take(&mut plain)));
                        }
                        pieces.push(placeholder(letter)?);
                    }
                },
                '\\' => {
                    let letter = chars.next().ok_or("a template cannot end with \\")?;
                    plain.push(escaped(letter)?);
                }
                _ => plain.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes()),
            }
        }

        if !plain.is_empty() {
            pieces.push(Piece::Text(plain));
        }
        Ok(Template(pieces))
    }

    pub(super) fn has_key(&self) -> bool {
        self.0.contains(&Piece::Key)
    }

    pub(super) fn has_value(&self) -> bool {
        self.0.contains(&Piece::Value)
    }

    /// Formats one record. `key_text` and `value_text`, if given, are printed in place of the stored bytes.
    /// `%K` and `%S` are always the stored lengths. A null key or value prints as empty, with length -1.
    pub(super) fn fill(
        &self,
        record: &ConsumerRecord,
        key_text: Option<&str>,
        value_text: Option<&str>,
    ) -> Vec<u8> {
        let length =
            |bytes: Option<&[u8]>| bytes.map_or_else(|| "-1".to_owned(), |bytes| bytes.len().to_string());
        let key = record.key.as_deref();
        let value = record.value.as_deref();

        let mut out = Vec::with_capacity(LINE_CAPACITY + value.map_or(0, <[u8]>::len));
        for piece in &self.0 {
            match piece {
                Piece::Text(text) => out.extend_from_slice(text),
                Piece::Topic => out.extend_from_slice(record.topic.as_bytes()),
                Piece::Partition => out.extend_from_slice(record.partition.to_string().as_bytes()),
                Piece::Offset => out.extend_from_slice(record.offset.to_string().as_bytes()),
                Piece::Key => out.extend_from_slice(key_text.map(str::as_bytes).or(key).unwrap_or_default()),
                Piece::Value => {
                    out.extend_from_slice(value_text.map(str::as_bytes).or(value).unwrap_or_default());
                }
                Piece::KeyLength => out.extend_from_slice(length(key).as_bytes()),
                Piece::ValueLength => out.extend_from_slice(length(value).as_bytes()),
                Piece::Timestamp => out.extend_from_slice(record.timestamp.0.to_string().as_bytes()),
                Piece::LeaderEpoch => {
                    let epoch =
                        record.leader_epoch.map_or_else(|| "-1".to_owned(), |epoch| epoch.to_string());
                    out.extend_from_slice(epoch.as_bytes());
                }
                Piece::Headers => write_headers(record, &mut out),
            }
        }
        out
    }
}

/// Writes the headers as `a=1,b=NULL`.
fn write_headers(record: &ConsumerRecord, out: &mut Vec<u8>) {
    for (index, header) in record.headers.iter().enumerate() {
        if index > 0 {
            out.push(b',');
        }
        out.extend_from_slice(&header.key);
        out.push(b'=');
        out.extend_from_slice(header.value.as_deref().unwrap_or(b"NULL"));
    }
}

/// The byte that a backslash and this letter stand for.
fn escaped(letter: char) -> Result<u8, String> {
    match letter {
        'n' => Ok(b'\n'),
        't' => Ok(b'\t'),
        'r' => Ok(b'\r'),
        '0' => Ok(0),
        '\\' => Ok(b'\\'),
        _ => Err(format!("\\{letter} is not a valid escape in the template")),
    }
}

/// The piece that a percent sign and this letter stand for.
fn placeholder(letter: char) -> Result<Piece, String> {
    Ok(match letter {
        't' => Piece::Topic,
        'p' => Piece::Partition,
        'o' => Piece::Offset,
        'k' => Piece::Key,
        's' => Piece::Value,
        'K' => Piece::KeyLength,
        'S' => Piece::ValueLength,
        'T' => Piece::Timestamp,
        'e' => Piece::LeaderEpoch,
        'h' => Piece::Headers,
        _ => return Err(format!("unknown placeholder %{letter} in the template")),
    })
}

#[cfg(test)]
mod tests {
    use minikafka_client::Header;
    use minikafka_model::{LeaderEpoch, WallMs};

    use super::*;

    fn record() -> ConsumerRecord {
        let mut record = ConsumerRecord::new("orders", 2, 17);
        record.timestamp = WallMs(5);
        record.leader_epoch = Some(LeaderEpoch(3));
        record.value = Some("wörld".into());
        record.headers = vec![
            Header { key: "a".into(), value: Some("1".into()) },
            Header { key: "b".into(), value: None },
        ];
        record
    }

    fn filled(template: &str) -> String {
        String::from_utf8(Template::parse(template).expect("good").fill(&record(), None, None)).expect("text")
    }

    #[test]
    fn every_letter_has_its_meaning() {
        assert_eq!(filled("%t %p:%o %k|%s\\n"), "orders 2:17 |wörld\n");
        assert_eq!(filled("%K %S %T %e %h"), "-1 6 5 3 a=1,b=NULL");
        assert_eq!(filled("100%% \\\\ \\t."), "100% \\ \t.");
    }

    #[test]
    fn letters_without_meaning_are_refused() {
        for wrong in ["%q", "%", "\\q", "\\"] {
            assert!(Template::parse(wrong).is_err(), "{wrong}");
        }
    }
}
