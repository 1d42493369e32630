//! Request latency per API, split into Kafka's phases: queue, local, remote and response send time.

use std::time::Instant;

use minikafka_model::metric::broker;
use minikafka_node::{Count, Scrape, Times};
use minikafka_wire::{APIS, ApiKey};

/// The times of the requests of one API.
#[derive(Debug, Default)]
struct ApiTimes {
    requests: Count,
    queue: Times,
    local: Times,
    remote: Times,
    send: Times,
    total: Times,
}

/// The times of all requests, by API.
#[derive(Debug)]
pub(crate) struct RequestTimes {
    /// One entry for each of [`APIS`], in the same order.
    by_api: Vec<ApiTimes>,
}

impl Default for RequestTimes {
    fn default() -> RequestTimes {
        RequestTimes { by_api: APIS.iter().map(|_| ApiTimes::default()).collect() }
    }
}

impl RequestTimes {
    /// Starts timing a request that was fully received at `arrived`. Unknown APIs are not measured.
    pub(crate) fn watch(&self, frame: &[u8], arrived: Instant) -> Stopwatch<'_> {
        // A request begins with its API key.
        let code = frame.first_chunk().map(|code| i16::from_be_bytes(*code));
        let index = code.and_then(|code| APIS.binary_search_by_key(&code, |api| api.key.code()).ok());
        let times = index.map(|index| &self.by_api[index]);
        let started = Instant::now();
        if let Some(times) = times {
            times.requests.one();
            times.queue.took(started.saturating_duration_since(arrived));
        }
        Stopwatch { api: index.map(|index| APIS[index].key), times, arrived, last: started }
    }

    pub(super) fn scrape(&self, scrape: &mut Scrape) {
        for (api, times) in APIS.iter().zip(&self.by_api) {
            let name: ApiKey = api.key;
            if times.requests.get() == 0 {
                continue;
            }
            scrape.put(&broker::REQUESTS, &[&name], times.requests.get());
            for (metric, measured) in [
                (&broker::REQUEST_QUEUE, &times.queue),
                (&broker::REQUEST_LOCAL, &times.local),
                (&broker::REQUEST_REMOTE, &times.remote),
                (&broker::REQUEST_SEND, &times.send),
                (&broker::REQUEST_TOTAL, &times.total),
            ] {
                scrape.times(metric, &[&name], measured);
            }
        }
    }
}

/// Times the phases of one request.
#[derive(Debug)]
pub(crate) struct Stopwatch<'a> {
    api: Option<ApiKey>,
    /// Where the phases are recorded. `None` for an unknown API.
    times: Option<&'a ApiTimes>,
    arrived: Instant,
    /// When the last phase ended.
    last: Instant,
}

impl Stopwatch<'_> {
    /// Creates a stopwatch that records nothing.
    #[cfg(test)]
    pub(crate) fn none() -> Stopwatch<'static> {
        let now = Instant::now();
        Stopwatch { api: None, times: None, arrived: now, last: now }
    }

    pub(crate) fn api(&self) -> Option<ApiKey> {
        self.api
    }

    /// When the last phase ended.
    pub(crate) fn last(&self) -> Instant {
        self.last
    }

    /// Ends the local phase.
    pub(crate) fn end_local(&mut self, now: Instant) {
        self.lap(now, |times| &times.local);
    }

    /// Ends the remote (waiting) phase.
    pub(crate) fn end_remote(&mut self, now: Instant) {
        self.lap(now, |times| &times.remote);
    }

    /// Ends the send phase and the request.
    pub(crate) fn sent(mut self, now: Instant) {
        self.lap(now, |times| &times.send);
        self.finish();
    }

    /// Records the total time, whether or not a response was sent.
    pub(crate) fn finish(self) {
        if let Some(times) = self.times {
            times.total.took(self.last.saturating_duration_since(self.arrived));
        }
    }

    /// Ends a phase, and records its duration in the times that `phase` selects.
    fn lap(&mut self, now: Instant, phase: impl FnOnce(&ApiTimes) -> &Times) {
        if let Some(times) = self.times {
            phase(times).took(now.saturating_duration_since(self.last));
        }
        self.last = now;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_phase_is_recorded_under_its_api() {
        let times = RequestTimes::default();
        let mut watch = times.watch(&[0, 1, 0, 12], Instant::now());
        watch.end_local(Instant::now());
        watch.end_remote(Instant::now());
        watch.sent(Instant::now());
        let mut unanswered = times.watch(&[0, 0, 0, 3], Instant::now());
        unanswered.end_local(Instant::now());
        unanswered.finish();
        times.watch(&[9, 9], Instant::now()).sent(Instant::now());
        times.watch(&[], Instant::now()).finish();
        let mut scrape = Scrape::default();
        times.scrape(&mut scrape);
        let text = scrape.text();
        for (metric, request, there) in [
            ("requestqueuetimems", "Fetch", true),
            ("localtimems", "Fetch", true),
            ("remotetimems", "Fetch", true),
            ("responsesendtimems", "Fetch", true),
            ("totaltimems", "Fetch", true),
            ("localtimems", "Produce", true),
            ("totaltimems", "Produce", true),
            ("remotetimems", "Produce", false),
            ("responsesendtimems", "Produce", false),
        ] {
            let line = format!("kafka_network_requestmetrics_{metric}_count{{request=\"{request}\"}} 1");
            assert_eq!(text.contains(&line), there, "{line}\n{text}");
        }
        assert_eq!(text.matches("kafka_network_requestmetrics_requests_total{").count(), 2, "{text}");
    }
}
