//! Lists the clients of all brokers with their warnings and failed writes.

use minikafka_explain::{ClientList, ListedClient, StalledWrites};
use minikafka_lab_engine::{Error, Hub};
use minikafka_request_rules::LAB_CLIENT_ID;
use serde::Serialize;
use serde_json::{Value, json};

use super::{Listing, query_cluster};

/// The client ids of minikafka's commands and of this server, which lists hide by default.
pub const OWN_CLIENTS: [&str; 3] = [LAB_CLIENT_ID, "minikafka-ui", "minikafka-cli"];

/// The most clients whose stalled writes head the page.
const MAX_HEADLINES: usize = 3;

#[derive(Serialize)]
struct Headline<'a> {
    client_id: &'a str,
    #[serde(flatten)]
    writes: &'a StalledWrites,
}

pub(crate) async fn list(hub: &Hub, listing: &Listing) -> Result<Value, Error> {
    hub.ensure_view().await;
    let ClientList { mut clients, silent_brokers } = query_cluster(hub, "clients", &[]).await?;
    clients.retain(|ListedClient { identity, activity, .. }| {
        let names = [&identity.client_id, &identity.host, &identity.principal];
        let used = [&activity.produces_to, &activity.consumes_from, &activity.groups].into_iter().flatten();
        (listing.internal || !OWN_CLIENTS.contains(&&*identity.client_id))
            && names.into_iter().chain(used).any(|it| listing.matches(it))
    });
    listing.sort(&mut clients, |it, column| match column {
        "requests" => Some(it.activity.per_second.requests as f64),
        "problems" if !it.activity.stalled_writes.is_empty() => Some(f64::MAX),
        "problems" => Some(it.activity.rejected_writes as f64 * 100.0 + it.warnings.len() as f64),
        _ => None,
    });
    let headlines = clients.iter().filter_map(|it| {
        Some(Headline { client_id: &it.identity.client_id, writes: it.activity.stalled_writes.first()? })
    });
    let headlines = json!(headlines.take(MAX_HEADLINES).collect::<Vec<_>>());
    let mut page = listing.page(clients, |client| json!(client));
    page["silent_brokers"] = json!(silent_brokers);
    page["failed_writes"] = json!(hub.lock().view.health.failed_writes);
    page["stalled_writes"] = headlines;
    Ok(page)
}
