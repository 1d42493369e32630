//! Polls each node in its own task, so that a node that hangs does not delay the others.
//!
//! Every poll returns the node's state and its new events. Less often, a poll also requests an *overview*
//! (`WatchRequest::led`): the offsets of all partitions that the broker leads, and of all groups that it
//! coordinates.

use std::sync::Arc;

use minikafka_lab::view::Role;
use minikafka_watch::{Report, WatchRequest};
use tokio::time::timeout;

use crate::agent::{POLL_TIMEOUT, Reply};
use crate::events;
use crate::hub::{Hub, State};
use crate::link::Link;

const MAX_NODES: usize = 128;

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

/// Polls node `id` whenever the hub wants reports, and stores each result in the hub.
async fn poll(hub: Arc<Hub>, id: i32, link: Link) {
    let mut request = WatchRequest::default();
    let mut overview_at = 0;
    let mut restarted = false;
    loop {
        hub.until_polling().await;
        let started = hub.now();
        // Create this future before the request, so that a `poll_now` during the request is not missed.
        let poll_now = hub.poll_now.notified();

        {
            let state = hub.lock();
            // Overviews are due at multiples of the interval, so that all nodes send theirs at about the same
            // time. A group's lag combines the overview of its coordinator with those of the leaders.
            let due_since = started - started % state.overview_interval_ms();
            request.led = overview_at < due_since.max(state.overview_wanted_at);
            // After a restart, request the metadata whatever its offset. The new process may belong to a new
            // cluster, whose offsets start again.
            request.metadata_offset = if restarted { None } else { state.observed.metadata.offset };
            request.questions = state.watched();
            request.trace = state.trace.map(|id| id.to_string());
        }
        let reply = link.watch(&request).await;
        let now = hub.now();
        reply.describe(hub.lock().observed.nodes.entry(id).or_default(), now);

        let Reply { process, result, .. } = reply;
        let mut result = result.and_then(|report| confirm_sender(id, report));
        let has_failed = result.is_err();
        if let Ok(report) = &mut result {
            restarted = request.incarnation != report.incarnation;
            record_events(&mut hub.lock(), id, report, &mut request);
            if request.led {
                overview_at = started;
            }
        }
        {
            let mut state = hub.lock();
            state.lag_is_outdated |= request.led;
            state.observed.update(now, id, process, result);
            if !has_failed {
                state.observed.nodes.entry(id).or_default().requested_at = Some(started);
            }
        }

        // `Hub::synchronize` waits until each node's entry in `polled` has reached the time of its call.
        // Normally the entry is the start of this poll. After a timeout it is set to a time in the future, so
        // that nobody waits for the next poll, which will probably time out too.
        let took_ms = now - started;
        let timed_out = has_failed && u128::from(took_ms) >= POLL_TIMEOUT.as_millis();
        let current_until = if timed_out { now + 2 * took_ms } else { started };
        hub.polled.send_modify(|polled| _ = polled.insert(id, current_until));

        let interval = hub.lock().poll_interval();
        let _ = timeout(interval, poll_now).await;
    }
}

/// Rejects a report that is not from node `id`. After a change of addresses, another node may respond in its
/// place.
fn confirm_sender(id: i32, report: Report) -> Result<Report, String> {
    let broker = report.roles.broker.as_ref().map(|it| it.id);
    match broker.or_else(|| Some(report.roles.controller.as_ref()?.id)) {
        Some(found) if found != id => {
            Err(format!("node {found} responds at the address of node {id}; check DNS and --node"))
        }
        _ => Ok(report),
    }
}

/// Records the report's events, and advances the cursor in `request`.
fn record_events(state: &mut State, node: i32, report: &mut Report, request: &mut WatchRequest) {
    if request.incarnation != report.incarnation {
        request.incarnation = report.incarnation;
        request.after = 0;
    }
    let last = report.events.last().and_then(|event| event.get("seq")?.as_u64());
    request.after = last.unwrap_or(request.after);
    events::record(state, node, std::mem::take(&mut report.events));
}
