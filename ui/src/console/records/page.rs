//! Filters the batches of one page, and describes the records that match.

use std::collections::VecDeque;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use memchr::memmem::Finder;
use minikafka_model::batch::{BatchHeader, Header, Marker, Record, Records, TimestampType, split_batches};
use minikafka_watch::LogPage;
use serde_json::{Value, json};

use super::partition::{Match, Page, Read};
use super::{PREVIEW_BYTES, Request, internal};

/// A page ends after this much has been decompressed, so that the scan can check its limits.
const MAX_DECODED_BYTES: usize = 8 << 20;
/// The headers that a filter examines and a single record shows, and those in a list.
const MAX_HEADERS: usize = 1000;
const PREVIEW_HEADERS: usize = 4;

pub(super) struct Selection {
    pub(super) topic: String,
    key: Option<Finder<'static>>,
    /// Whether the key must equal its filter, which quotes request.
    is_exact: bool,
    value: Option<Finder<'static>>,
    header: Option<Finder<'static>>,
    field_bytes: usize,
}

fn contains(filter: Option<&Finder>, field: Option<&Bytes>) -> bool {
    filter.is_none_or(|filter| field.is_some_and(|bytes| filter.find(bytes).is_some()))
}

impl Selection {
    pub(super) fn new(request: &Request) -> Selection {
        let finder = |text: &str| (!text.is_empty()).then(|| Finder::new(text).into_owned());
        let quoted = request.key.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
        let quoted = quoted.filter(|it| !it.is_empty() && !internal::is_internal(&request.topic));
        Selection {
            is_exact: quoted.is_some(),
            topic: request.topic.clone(),
            key: finder(quoted.unwrap_or(&request.key)),
            value: finder(&request.value),
            header: finder(&request.header),
            field_bytes: request.field_bytes.unwrap_or(PREVIEW_BYTES),
        }
    }

    fn matches(&self, record: &Record) -> bool {
        let has = |filter: &Finder, Header { key, value }: &Header| {
            filter.find(&[key, &b"="[..], value.as_deref().unwrap_or_default()].concat()).is_some()
        };
        contains(self.key.as_ref(), record.key.as_ref())
            && (!self.is_exact || self.key.as_ref().map(Finder::needle) == record.key.as_deref())
            && contains(self.value.as_ref(), record.value.as_ref())
            && self.header.as_ref().is_none_or(|filter| record.headers.iter().any(|it| has(filter, it)))
    }

    /// Whether the bytes of a batch rule out a match, which is far cheaper to test than each record.
    fn rules_out(&self, plain: &Bytes) -> bool {
        !(contains(self.key.as_ref(), Some(plain)) && contains(self.value.as_ref(), Some(plain)))
    }

    pub(super) fn select(&self, read: &Read, log: &LogPage, batches: Bytes) -> Result<Page, String> {
        let end = read.offsets.end;
        let mut page = Page { next: log.next.map_or(end, |next| next.min(end)), ..Page::default() };
        let (mut found, is_internal) = (VecDeque::new(), internal::is_internal(&self.topic));
        'page: for batch in split_batches(batches) {
            let batch = batch.map_err(|error| error.to_string())?;
            let header = BatchHeader::parse(&batch).map_err(|error| error.to_string())?;
            if header.base_offset.0 >= end || page.bytes >= MAX_DECODED_BYTES {
                page.next = header.base_offset.0.min(end);
                break;
            }
            let unreadable = |error| format!("the batch at offset {}: {error}", header.base_offset);
            let records = Records::of(&batch).map_err(unreadable)?.with_first_headers(MAX_HEADERS);
            page.bytes += batch.len().max(records.plain().len());
            let first = page.timestamps.map_or(header.max_timestamp, |(first, _)| first);
            page.timestamps = Some((first, header.max_timestamp));
            if !is_internal && self.rules_out(records.plain()) {
                continue;
            }
            for record in records {
                let mut record = record.map_err(unreadable)?;
                if !read.offsets.contains(&record.offset.0) {
                    continue;
                }
                let decoded =
                    is_internal && !header.is_control() && internal::decode(&self.topic, &mut record);
                if !self.matches(&record) {
                    continue;
                }
                if found.len() == read.matches {
                    found.pop_front();
                }
                let (next, timestamp) = (record.offset.0 + 1, record.timestamp);
                found.push_back((header, record, decoded));
                if read.oldest_first && found.len() == read.matches {
                    (page.next, page.timestamps) = (next, Some((first, timestamp)));
                    break 'page;
                }
            }
        }
        let describe = |(header, record, decoded): (BatchHeader, Record, bool)| {
            let mut row = self.describe(log, &header, &record);
            (row["partition"], row["decoded"]) = (read.partition.into(), decoded.into());
            Match { offset: record.offset.0, timestamp: record.timestamp, line: format!("{row}\n") }
        };
        page.matches = found.into_iter().map(describe).collect();
        Ok(page)
    }

    fn describe(&self, log: &LogPage, batch: &BatchHeader, record: &Record) -> Value {
        let field = |bytes: Option<&Bytes>| {
            bytes.map(|it| json!({"size": it.len(), "base64": STANDARD.encode(&it[..it.len().min(self.field_bytes)])}))
        };
        let shown = if self.field_bytes > PREVIEW_BYTES { MAX_HEADERS } else { PREVIEW_HEADERS };
        let headers = record.headers.iter().take(shown);
        let offset = record.offset.0;
        let sequence =
            i32::try_from(offset - batch.base_offset.0).ok().filter(|_| batch.base_sequence.0 >= 0);
        let replicas =
            log.replicas.iter().map(|(id, end)| json!({"broker": id, "holds": end.map(|end| offset < end)}));
        let marker = batch.is_control().then(|| Marker::from_record(batch, record)).flatten();
        json!({
            "type": "record",
            "offset": offset,
            "timestamp": record.timestamp,
            "log_append_time": batch.timestamp_type() == TimestampType::LogAppendTime,
            "key": field(record.key.as_ref()),
            "value": field(record.value.as_ref()),
            "headers": headers.map(|it| [field(Some(&it.key)), field(it.value.as_ref())]).collect::<Vec<_>>(),
            "header_count": record.headers.len(),
            "compression": batch.compression().ok().map(|codec| codec.name()),
            "leader_epoch": batch.leader_epoch.map(|epoch| epoch.0),
            "producer": batch.producer_id.map(|id| json!({
                "id": id.0,
                "epoch": batch.producer_epoch.0,
                "sequence": sequence.map(|delta| batch.base_sequence.plus(delta).0),
            })),
            "replicas": replicas.collect::<Vec<_>>(),
            "above_high_watermark": offset >= log.high_watermark,
            "transaction": log.outcome(batch),
            "marker": marker.map(|it| if it.commit { "commit" } else { "abort" }),
        })
    }
}
