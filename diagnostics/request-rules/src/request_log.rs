//! A broker's log of client requests, which `minikafka check` uses as evidence.

use minikafka_model::batch::Header;
use serde::{Deserialize, Serialize};

use crate::rule::RuleAction;

/// The number of digits in a record's number. Every form of an id ends with these digits.
const NUMBER_DIGITS: usize = 6;

/// A request that has ended.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct LoggedRequest {
    /// The sequence number of this entry in the broker's log.
    pub seq: u64,
    /// The Unix time at which the request arrived.
    pub time_ms: u64,
    pub took_ms: u64,
    pub broker: i32,
    pub client_id: String,
    pub api: String,
    pub group: Option<String>,
    pub transactional_id: Option<String>,
    pub topics: Vec<String>,
    /// The first error in the response.
    pub error: Option<String>,
    /// The fault that a rule injected, if any.
    pub fault: Option<RuleAction>,
    /// Whether the request reached its handler. A fault can prevent that.
    pub executed: bool,
    /// For Produce: the requested `acks`.
    pub acks: Option<i16>,
    /// For Produce: whether a batch carries a producer id.
    pub idempotent: bool,
    /// For Produce: the numbers of the [`RecordIds`] in its records.
    pub records: Vec<u32>,
    /// For OffsetCommit and TxnOffsetCommit: the offsets. A share consumer's acknowledgements count as
    /// commits too.
    pub commits: Vec<Commit>,
    /// For EndTxn: whether the transaction aborts.
    pub aborts: bool,
    /// The session timeout of a JoinGroup, or the transaction timeout of a transactional InitProducerId.
    pub timeout_ms: Option<u64>,
    /// The rebalance timeout of a request that joins a group. Clients send their `max.poll.interval.ms`.
    pub rebalance_timeout_ms: Option<u64>,
    /// Whether a member leaves its group.
    pub leaves: bool,
}

/// An offset that a request commits in one partition.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Commit {
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
}

/// The ids of one test's records. An id is a nine-digit tag followed by a six-digit record number.
///
/// Digits survive a change of case, and fifteen of them fit a JSON number exactly. Each id can also be
/// written as a UUID and as a 32-bit integer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordIds {
    tag: u32,
    /// Whether [`RecordIds::find`] also looks for the 32-bit form.
    #[serde(default)]
    finds_int32: bool,
}

impl RecordIds {
    /// The number of ids.
    pub const COUNT: u32 = 1_000_000;

    /// Derives a tag of nine digits from a random number.
    pub fn new(random: u32) -> Self {
        Self { tag: 100_000_000 + random % 800_000_000, finds_int32: false }
    }

    /// Also finds the form of [`RecordIds::int32`], which is short enough to occur by chance.
    pub fn with_int32(self) -> Self {
        Self { finds_int32: true, ..self }
    }

    /// The id of record `number` in its plain form. Tag 123456789 and record 42 give `123456789000042`.
    pub fn id(self, number: u32) -> String {
        format!("{}{number:06}", self.tag)
    }

    /// The id as a valid UUID of version 4, such as `12345678-0000-4000-8000-000000000042`. The ninth digit
    /// is changed from the tag's. Otherwise the UUID without its dashes would begin with a plain id.
    pub fn uuid(self, number: u32) -> String {
        format!("{}-{}000-4000-8000-{number:012}", self.tag / 10, 9 - self.tag % 10)
    }

    /// The id as a 32-bit integer of ten digits. It starts with 1001 to 1499, so it is below any recent Unix
    /// time in seconds and cannot be confused with one.
    pub fn int32(self, number: u32) -> String {
        format!("{}{number:06}", 1001 + self.tag % 499)
    }

    /// Returns the numbers of the ids in `texts`, each once, in ascending order.
    pub fn find<'a>(self, texts: impl IntoIterator<Item = &'a [u8]>) -> Vec<u32> {
        let forms = [self.id(0), self.uuid(0), self.uuid(0).replace('-', "")];
        let int32 = self.finds_int32.then(|| self.int32(0));
        let mut numbers = Vec::new();
        for text in texts {
            numbers.extend(forms.iter().flat_map(|form| numbers_like(form, text)));
            if let Some(form) = &int32 {
                // This short form counts only as an entire number, and not as a part of a longer one.
                let integers =
                    text.split(|byte| !byte.is_ascii_digit()).filter(|digits| digits.len() == form.len());
                numbers.extend(integers.flat_map(|integer| numbers_like(form, integer)));
            }
        }
        numbers.sort_unstable();
        numbers.dedup();
        numbers
    }

    /// Like [`RecordIds::find`], in a record's key, value and headers.
    pub fn find_in_record(self, key: Option<&[u8]>, value: Option<&[u8]>, headers: &[Header]) -> Vec<u32> {
        let headers = headers.iter().flat_map(|header| [Some(&*header.key), header.value.as_deref()]);
        self.find([key, value].into_iter().chain(headers).flatten())
    }
}

/// The numbers of the ids in `text` that have the same form as `example`.
fn numbers_like(example: &str, text: &[u8]) -> impl Iterator<Item = u32> {
    let prefix = &example.as_bytes()[..example.len() - NUMBER_DIGITS];
    text.windows(example.len())
        .filter_map(move |window| window.strip_prefix(prefix))
        .filter(|digits| digits.iter().all(u8::is_ascii_digit))
        .map(|digits| digits.iter().fold(0, |number, digit| 10 * number + u32::from(digit - b'0')))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_found_as_a_uuid_and_on_request_as_a_whole_integer() {
        let ids = RecordIds::new(799_999_999);
        let int32 = ids.int32(999_999);
        assert!(int32.parse::<i32>().is_ok());
        assert_eq!(ids.uuid(1), "89999999-0000-4000-8000-000000000001");
        let compact = ids.uuid(2).replace('-', "");
        let text = format!("{} {compact} 7{longer} {longer}7 {int32}", ids.uuid(1), longer = ids.int32(3));
        assert_eq!(ids.find([text.as_bytes()]), [1, 2]);
        assert_eq!(ids.with_int32().find([text.as_bytes()]), [1, 2, 999_999]);
    }

    #[test]
    fn an_id_is_found_anywhere_and_counts_once() {
        let ids = RecordIds::new(7);
        let other = RecordIds::new(8);
        let value = format!("{{\"a\":{},\"b\":\"x{}\",\"c\":{}}}", ids.id(12), ids.id(3), other.id(4));
        let header = Header { key: "id".into(), value: Some(ids.id(999_999).into()) };
        let found = ids.find_in_record(Some(ids.id(12).as_bytes()), Some(value.as_bytes()), &[header]);
        assert_eq!(found, [3, 12, 999_999]);
        assert_eq!(ids.find([&ids.id(5).as_bytes()[..14], b"\xff"]), [0; 0]);
    }
}
