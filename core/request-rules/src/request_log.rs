//! A broker's log of client requests, which `minikafka check` uses as evidence.

use minikafka_model::batch::Header;
use serde::{Deserialize, Serialize};

use crate::rule::RuleAction;

/// A request that has ended.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct LoggedRequest {
    pub seq: u64,
    /// The Unix time at which it arrived.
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
    pub fault: Option<RuleAction>,
    /// False if a fault kept it from its handler.
    pub executed: bool,
    /// For Produce.
    pub acks: Option<i16>,
    pub idempotent: bool,
    /// For Produce: the numbers of the [`RecordIds`] in its records.
    pub records: Vec<u32>,
    /// For OffsetCommit and TxnOffsetCommit.
    pub commits: Vec<Commit>,
    /// For EndTxn.
    pub aborts: bool,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Commit {
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
}

/// The ids of one test's records: a tag of nine digits, then the record's number in six.
///
/// Digits survive a change of case, and fifteen of them fit a JSON number exactly.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordIds {
    tag: u32,
}

impl RecordIds {
    /// The number of ids.
    pub const COUNT: u32 = 1_000_000;

    pub fn new(random: u32) -> Self {
        Self { tag: 100_000_000 + random % 800_000_000 }
    }

    pub fn id(self, number: u32) -> String {
        format!("{}{number:06}", self.tag)
    }

    /// Returns the numbers of the ids in `texts`, each once, in ascending order.
    pub fn find<'a>(self, texts: impl IntoIterator<Item = &'a [u8]>) -> Vec<u32> {
        let tag = self.tag.to_string();
        let windows = texts.into_iter().flat_map(|text| text.windows(tag.len() + 6));
        let digits = windows.filter_map(|window| window.strip_prefix(tag.as_bytes()));
        let mut numbers: Vec<u32> = digits
            .filter(|digits| digits.iter().all(u8::is_ascii_digit))
            .map(|digits| digits.iter().fold(0, |number, digit| 10 * number + u32::from(digit - b'0')))
            .collect();
        numbers.sort_unstable();
        numbers.dedup();
        numbers
    }

    /// Like [`RecordIds::find`], in a record's key, value and headers.
    pub fn find_in_record(self, key: Option<&[u8]>, value: Option<&[u8]>, headers: &[Header]) -> Vec<u32> {
        let headers = headers.iter().flat_map(|it| [Some(&*it.key), it.value.as_deref()]);
        self.find([key, value].into_iter().chain(headers).flatten())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_found_anywhere_and_counts_once() {
        let (ids, other) = (RecordIds::new(7), RecordIds::new(8));
        let value = format!("{{\"a\":{},\"b\":\"x{}\",\"c\":{}}}", ids.id(12), ids.id(3), other.id(4));
        let header = Header { key: "id".into(), value: Some(ids.id(999_999).into()) };
        let found = ids.find_in_record(Some(ids.id(12).as_bytes()), Some(value.as_bytes()), &[header]);
        assert_eq!(found, [3, 12, 999_999]);
        assert_eq!(ids.find([&ids.id(5).as_bytes()[..14], b"\xff"]), [0; 0]);
    }
}
