//! Changes `num.replica.fetchers` by any factor. As in Kafka, one request can at most double or halve it.

use std::time::Duration;

use minikafka_client::{Admin, ConfigChange, ConfigResource, Error};
use minikafka_command::errln;
use minikafka_model::error_text::ThreadCountRefusal;
use tokio::time::{Instant, sleep};

use super::config_refusal::steps;

const KEY: &str = "num.replica.fetchers";
/// For how long a broker may still check a change against the step before.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// Like [`Admin::alter_configs`], but first sets the thread counts that lead to the wanted one.
pub(super) async fn alter(
    admin: &Admin,
    resource: &ConfigResource,
    changes: &[(String, ConfigChange)],
    validate_only: bool,
) -> Result<(), Error> {
    let result = admin.alter_configs(resource, changes, validate_only).await;
    let Some((current, wanted)) = refused_step(&result) else { return result };
    let mut between = steps(current, wanted);
    between.pop();
    let step = |count: &u32| (KEY.to_owned(), ConfigChange::Set(count.to_string()));

    // Take no step if another of the changes would fail at the end.
    let others = changes.iter().filter(|(key, _)| key != KEY).cloned();
    let with_first_step = Vec::from_iter(others.chain(between.first().map(step)));
    admin.alter_configs(resource, &with_first_step, /* validate_only */ true).await?;
    if validate_only {
        return Ok(());
    }

    for count in &between {
        alter_after_step(admin, resource, &[step(count)]).await?;
        errln!("{resource}: {KEY}={count}, on the way to {wanted}");
    }
    alter_after_step(admin, resource, changes).await
}

/// Makes a change, and repeats it while the broker that checks it has not received the previous step.
async fn alter_after_step(
    admin: &Admin,
    resource: &ConfigResource,
    changes: &[(String, ConfigChange)],
) -> Result<(), Error> {
    let deadline = Instant::now() + PROPAGATION_TIMEOUT;
    loop {
        let result = admin.alter_configs(resource, changes, /* validate_only */ false).await;
        if refused_step(&result).is_none() || Instant::now() >= deadline {
            return result;
        }
        sleep(RETRY_INTERVAL).await;
    }
}

/// The current and the wanted count, if a broker has found them too far apart.
fn refused_step(result: &Result<(), Error>) -> Option<(u32, u32)> {
    let Err(Error::Broker { error, .. }) = result else { return None };
    let refusal = ThreadCountRefusal::in_message(error.message.as_deref()?)?;
    // No number of steps leads to 0, which is invalid.
    (refusal.key == KEY && refusal.wanted > 0).then_some((refusal.current, refusal.wanted))
}
