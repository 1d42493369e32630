//! Polls each node in its own task, so that a node that hangs does not delay the others.

use std::sync::Arc;

use minikafka_lab::view::Role;
use minikafka_watch::{Report, WatchRequest};
use serde_json::Value;
use tokio::time::timeout;

use crate::agent::{POLL_TIMEOUT, Reply};
use crate::hub::{Hub, INTERVAL, State};
use crate::link::Link;

const MAX_NODES: usize = 128;
const MAX_EVENTS: u64 = 300;
/// How often leaders report the offsets of the partitions that are not watched.
const OVERVIEW_INTERVAL_MS: u64 = 950;

/// Adds a node unless it is known, and returns its link. Returns `None` if there are too many nodes.
pub(crate) fn add_node(hub: &Arc<Hub>, id: i32, role: Role, link: Link) -> Option<Link> {
    let mut state = hub.lock();
    if !state.links.contains_key(&id) && state.links.len() < MAX_NODES {
        state.links.insert(id, link.clone());
        state.observed.nodes.entry(id).or_default().role = role;
        hub.polled.send_modify(|polled| _ = polled.insert(id, 0));
        hub.spawn(poll(Arc::clone(hub), id, link));
    }
    state.links.get(&id).cloned()
}

async fn poll(hub: Arc<Hub>, id: i32, link: Link) {
    let (mut request, mut overview_at, mut restarted) = (WatchRequest::default(), 0, false);
    loop {
        hub.until_polling().await;
        let (started, poll_now) = (hub.now(), hub.poll_now.notified());
        request.led = started >= overview_at + OVERVIEW_INTERVAL_MS;
        {
            let state = hub.lock();
            // A new process may belong to a new cluster, whose offsets start again.
            request.metadata_offset = state.observed.metadata.offset.filter(|_| !restarted);
            request.questions = state.watched();
            request.trace = state.trace.map(|id| id.to_string());
        }
        let Reply { process, mut result } = link.watch(&request).await;
        let now = hub.now();
        if let Ok(report) = &mut result {
            restarted = request.incarnation != report.incarnation;
            record_events(&mut hub.lock(), id, report, &mut request);
            overview_at = if request.led { started } else { overview_at };
        }
        hub.lock().observed.update(now, id, process, result);
        // After a timeout, nobody should wait for the next poll, which will probably time out too.
        let took = now - started;
        let current_until =
            if u128::from(took) >= POLL_TIMEOUT.as_millis() { now + 2 * took } else { started };
        hub.polled.send_modify(|polled| _ = polled.insert(id, current_until));
        let _ = timeout(INTERVAL, poll_now).await;
    }
}

/// Moves the report's events to the recording, and advances the cursor in `request`.
fn record_events(state: &mut State, node: i32, report: &mut Report, request: &mut WatchRequest) {
    if request.incarnation != report.incarnation {
        (request.incarnation, request.after) = (report.incarnation, 0);
    }
    for mut event in std::mem::take(&mut report.events) {
        request.after = event.get("seq").and_then(Value::as_u64).unwrap_or(request.after);
        // A single failure causes hundreds of events on the partitions of the internal topics.
        if event.get("topic").and_then(Value::as_str).is_some_and(|topic| topic.starts_with("__")) {
            continue;
        }
        event.insert("node".to_owned(), node.into());
        state.last_event += 1;
        state.recording.set("events", &state.last_event, &event);
        state.recording.set("events", &state.last_event.saturating_sub(MAX_EVENTS), &());
    }
}
