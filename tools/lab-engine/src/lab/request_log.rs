//! Collects the brokers' logs of client requests, and puts them into the recording.

use minikafka_request_rules::{LoggedRequest, RecordIds, RuleAction};
use serde::Serialize;

use crate::hub::Hub;

/// The most requests that are kept as evidence. The older half is dropped at the limit.
const MAX_KEPT: usize = 100_000;
/// The most rows of the `requests` table at one time.
const MAX_ROWS: u64 = 200;
/// The most record numbers that the text of a row lists.
const MAX_LISTED_RECORDS: usize = 8;

#[derive(Default)]
pub(super) struct RequestLog {
    /// The ids by which brokers recognize a test's records. It is set only while requests are logged.
    pub(super) ids: Option<RecordIds>,
    pub(super) requests: Vec<LoggedRequest>,
    last_row: u64,
}

/// A row of the `requests` table. It is a request or, if it has no `api`, a step of a test.
#[derive(Default, Serialize)]
struct Row<'a> {
    time_ms: u64,
    api: Option<&'a str>,
    client_id: Option<&'a str>,
    broker: Option<i32>,
    text: String,
    error: Option<&'a str>,
    fault: Option<RuleAction>,
}

impl RequestLog {
    pub(super) fn add(&mut self, hub: &Hub, request: LoggedRequest) {
        let row = Row {
            time_ms: request.time_ms,
            api: Some(&request.api),
            client_id: Some(&request.client_id),
            broker: Some(request.broker),
            text: describe(&request),
            error: request.error.as_deref(),
            fault: request.fault,
        };
        self.publish(hub, &row);
        if self.requests.len() == MAX_KEPT {
            self.requests.drain(..MAX_KEPT / 2);
        }
        self.requests.push(request);
    }

    /// Adds a row for a step of a test.
    pub(super) fn note(&mut self, hub: &Hub, text: &str) {
        self.publish(hub, &Row { time_ms: hub.now(), text: text.to_owned(), ..Row::default() });
    }

    fn publish(&mut self, hub: &Hub, row: &Row<'_>) {
        self.last_row += 1;
        let recording = &mut hub.lock().recording;
        recording.set("requests", &self.last_row, row);
        recording.set("requests", &self.last_row.saturating_sub(MAX_ROWS), &());
    }
}

/// The text of a request's row, such as `billing orders-0@42`. It has only names and numbers, because the
/// page has two languages.
fn describe(request: &LoggedRequest) -> String {
    let commits = request.commits.iter().map(|it| format!("{}-{}@{}", it.topic, it.partition, it.offset));
    // Omit the topics if there are commits, because each commit names its topic.
    let topics = if request.commits.is_empty() { request.topics.clone() } else { Vec::new() };
    let records = request.records.iter().take(MAX_LISTED_RECORDS).map(|number| format!("#{number}"));
    let more = (request.records.len() > MAX_LISTED_RECORDS).then(|| "…".to_owned());
    let outcome =
        (request.api == "EndTxn").then(|| if request.aborts { "abort" } else { "commit" }.to_owned());
    let words = request.group.iter().cloned().chain(commits).chain(topics).chain(records).chain(more);
    words.chain(outcome).collect::<Vec<_>>().join(" ")
}
