//! Limits the rate at which a client creates and deletes partitions (KIP-599).

use std::time::Duration;

use minikafka_metadata::quota::{Buckets, QuotaType};
use minikafka_model::ErrorCode;

use crate::command::QuotaClient;
use crate::draft::{Draft, MutationQuota};
use crate::response::{Refusal, Response};

impl Draft<'_> {
    /// Runs `decide` with the client's quota, if it has one. If the client must wait, the response is wrapped
    /// in [`Response::Throttled`].
    pub(crate) fn within_quota(
        &mut self,
        client: &QuotaClient,
        buckets: &mut Buckets,
        decide: impl FnOnce(&mut Self, &mut Buckets) -> Response,
    ) -> Response {
        let quota = self.image.client_quotas().resolve(
            QuotaType::ControllerMutation,
            &client.user,
            &client.client_id,
        );
        let Some(quota) = quota else { return decide(self, buckets) };

        // `charge_mutations` works on a copy of the bucket in the draft, which is stored back afterwards.
        let bucket = *buckets.get(&quota, self.at.now.mono);
        self.mutation_quota =
            Some(MutationQuota { bucket, strict: client.strict, throttle_time: Duration::ZERO });
        let response = decide(self, buckets);

        let Some(MutationQuota { bucket, throttle_time: time, .. }) = self.mutation_quota.take() else {
            return response;
        };
        *buckets.get(&quota, self.at.now.mono) = bucket;
        if time.is_zero() { response } else { Response::Throttled { time, response: Box::new(response) } }
    }

    /// Charges the partitions of one topic to the client's quota. A topic of any size is accepted unless the
    /// quota is already exceeded. A client that is not `strict` is too old to know THROTTLING_QUOTA_EXCEEDED,
    /// so its topics are always accepted, and it is throttled afterwards.
    pub(crate) fn charge_mutations(&mut self, partitions: usize) -> Result<(), Refusal> {
        let Some(quota) = &mut self.mutation_quota else { return Ok(()) };
        if !quota.strict {
            quota.throttle_time = quota.bucket.charge(partitions as f64);
        } else if quota.bucket.throttle_time().is_zero() {
            quota.bucket.charge(partitions as f64);
        } else {
            quota.throttle_time = quota.bucket.throttle_time();
            return Err(Refusal::bare(ErrorCode::ThrottlingQuotaExceeded));
        }
        Ok(())
    }
}
