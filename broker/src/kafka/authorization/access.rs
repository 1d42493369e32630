//! Checks one client's permissions and logs denials.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use minikafka_metadata::{Image, Requester};
use minikafka_model::acl::{CLUSTER_NAME, Operation, ResourceType};
use minikafka_model::config::{Resolved, keys};
use minikafka_model::{ErrorCode, TopicId};
use minikafka_node::Clock;
use minikafka_wire::{ApiKey, RequestFrame};

use super::denial_log::{DenialLog, Denied};
use crate::diagnostics::RefusedClients;
use crate::kafka::cluster_view::TopicKey;

/// The value of an authorized-operations field that the request did not ask for.
const OPERATIONS_OMITTED: i32 = i32::MIN;

/// The broker's authorization settings.
#[derive(Debug)]
pub(crate) struct Authorizer {
    /// The principals that may do everything (`super.users`).
    super_users: BTreeSet<String>,
    /// Whether a resource without any ACL is open to everyone.
    allow_if_no_acl: bool,
    /// Shared with the [`Access`] of every request.
    log: Arc<DenialLog>,
}

impl Authorizer {
    /// Returns `None` unless `authorizer.class.name` is set.
    pub(crate) fn new(config: &Resolved, clock: Clock, refused: &Arc<RefusedClients>) -> Option<Authorizer> {
        config.has_authorizer().then(|| Authorizer {
            super_users: config.super_users().into_iter().map(str::to_owned).collect(),
            allow_if_no_acl: config.get(keys::ALLOW_EVERYONE_IF_NO_ACL_FOUND),
            log: Arc::new(DenialLog::new(clock, Arc::clone(refused))),
        })
    }

    /// Returns the permissions of the sender of `frame`, according to the ACLs in `image`.
    pub(crate) fn access(
        &self,
        principal: &Arc<str>,
        address: IpAddr,
        frame: &RequestFrame,
        image: Arc<Image>,
    ) -> Access {
        let requester = Requester {
            principal: Arc::clone(principal),
            address,
            is_super_user: self.super_users.contains(&**principal),
            allow_if_no_acl: self.allow_if_no_acl,
        };
        let is_explain = frame.client_id.as_deref() == Some(minikafka_explain::CLIENT_ID);
        Access {
            requester,
            image,
            api: frame.key,
            version: frame.version,
            is_explain,
            log: Arc::clone(&self.log),
        }
    }
}

/// The permissions of a request's sender. Methods that return an error code log the denial.
#[derive(Debug, Clone)]
pub(crate) struct Access {
    pub(crate) requester: Requester,
    pub(super) image: Arc<Image>,
    /// The version of the request.
    pub(super) version: i16,
    api: ApiKey,
    /// Whether the request has the client id of `minikafka explain`. Any client can claim that id.
    is_explain: bool,
    log: Arc<DenialLog>,
}

impl Access {
    /// Returns the same client's permissions in a newer image.
    pub(crate) fn in_image(&self, image: &Arc<Image>) -> Access {
        Access { image: Arc::clone(image), ..self.clone() }
    }

    /// Checks a permission without logging, to filter a list or to try an alternative.
    pub(crate) fn allows(&self, operation: Operation, kind: ResourceType, name: &str) -> bool {
        self.image.acls().authorize(&self.requester, operation, kind, name).is_ok()
    }

    pub(super) fn allows_cluster(&self, operation: Operation) -> bool {
        self.allows(operation, ResourceType::Cluster, CLUSTER_NAME)
    }

    pub(crate) fn can_see_topic(&self, name: &str) -> bool {
        self.allows(Operation::Describe, ResourceType::Topic, name)
    }

    pub(crate) fn cluster(&self, operation: Operation) -> Result<(), ErrorCode> {
        self.check(operation, ResourceType::Cluster, CLUSTER_NAME, ErrorCode::ClusterAuthorizationFailed)
    }

    pub(super) fn group(&self, operation: Operation, id: &str) -> Result<(), ErrorCode> {
        self.check(operation, ResourceType::Group, id, ErrorCode::GroupAuthorizationFailed)
    }

    pub(super) fn transaction(&self, operation: Operation, id: &str) -> Result<(), ErrorCode> {
        self.check(
            operation,
            ResourceType::TransactionalId,
            id,
            ErrorCode::TransactionalIdAuthorizationFailed,
        )
    }

    pub(super) fn topic(&self, operation: Operation, name: &str) -> Result<(), ErrorCode> {
        self.check(operation, ResourceType::Topic, name, ErrorCode::TopicAuthorizationFailed)
    }

    /// Checks a permission on a topic that is given by name or id. An unknown id is an error: if it passed,
    /// the handler might find the topic in a newer image and serve it unchecked.
    pub(crate) fn topic_by_key(&self, operation: Operation, key: &TopicKey) -> Result<(), ErrorCode> {
        self.topic(operation, self.topic_name(key)?)
    }

    pub(super) fn topic_name<'a>(&'a self, key: &'a TopicKey) -> Result<&'a Arc<str>, ErrorCode> {
        match key {
            TopicKey::Name(name) => Ok(name),
            TopicKey::Id(id) => self.image.topic_name(TopicId(*id)).ok_or(ErrorCode::UnknownTopicId),
        }
    }

    /// Requires `Create` on the cluster or on the topic (KIP-277).
    pub(crate) fn create_topic(&self, name: &str) -> Result<(), ErrorCode> {
        if self.allows_cluster(Operation::Create) { Ok(()) } else { self.topic(Operation::Create, name) }
    }

    /// Requires `CreateTokens` on the principal that would own a delegation token.
    pub(crate) fn create_tokens(&self, owner: &str) -> Result<(), ErrorCode> {
        self.check(
            Operation::CreateTokens,
            ResourceType::User,
            owner,
            ErrorCode::DelegationTokenAuthorizationFailed,
        )
    }

    /// Reduces an authorized-operations field (KIP-430), which has one bit per operation, to what this client
    /// may do. Without `Describe`, it becomes 0. It is left alone if the request did not ask for it.
    pub(super) fn narrow(&self, field: &mut i32, kind: ResourceType, name: &str) {
        if *field != OPERATIONS_OMITTED {
            let visible = self.allows(Operation::Describe, kind, name);
            let allowed = kind.operations().iter().filter(|it| visible && self.allows(**it, kind, name));
            *field = allowed.map(|operation| 1_i32 << operation.code()).sum();
        }
    }

    /// Checks a permission. A denial is logged, and returned as `code`.
    fn check(
        &self,
        operation: Operation,
        kind: ResourceType,
        name: &str,
        code: ErrorCode,
    ) -> Result<(), ErrorCode> {
        let Access { requester, api, .. } = self;
        self.image.acls().authorize(requester, operation, kind, name).map_err(|denial| {
            self.log.record(&Denied { requester, api: *api, operation, kind, name, denial }, self.is_explain);
            code
        })
    }
}
