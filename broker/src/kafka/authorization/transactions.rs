//! The permissions of requests about producer ids and transactions.

use minikafka_model::acl::Operation::{IdempotentWrite, Write};
use minikafka_model::acl::ResourceType;
use minikafka_wire::init_producer_id;

use super::access::Access;
use super::verdict::{Authorize, Verdict};

impl Authorize for init_producer_id::InitProducerIdRequest {
    fn authorize(&mut self, access: &Access) -> Verdict<Self::Response> {
        let check = match &self.transactional_id {
            Some(id) => access.transaction(Write, id),
            None if access.image.acls().allows_any(&access.requester, Write, ResourceType::Topic) => Ok(()),
            None => access.cluster(IdempotentWrite),
        };
        Verdict::require(check, |response: &mut Self::Response, code| {
            (response.error_code, response.producer_epoch) = (code, -1);
        })
    }
}
