//! Lists the clients of all brokers with their warnings and failed writes.

use minikafka_explain::{ClientList, ListedClient};
use minikafka_lab_engine::{Error, Hub};
use minikafka_request_rules::LAB_CLIENT_ID;
use serde_json::{Value, json};

use super::{Listing, query_cluster};

/// The client ids of minikafka's commands and of this server, which lists hide by default.
pub const OWN_CLIENTS: [&str; 3] = [LAB_CLIENT_ID, "minikafka-ui", "minikafka-cli"];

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
        "problems" => Some(it.activity.rejected_writes as f64 * 100.0 + it.warnings.len() as f64),
        _ => None,
    });
    let mut page = listing.page(clients, |client| json!(client));
    page["silent_brokers"] = json!(silent_brokers);
    page["failed_writes"] = json!(hub.lock().view.health.failed_writes);
    Ok(page)
}
