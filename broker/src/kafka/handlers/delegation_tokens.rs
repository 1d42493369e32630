//! The delegation token APIs (KIP-48) respond as in a Kafka cluster without `delegation.token.secret.key`.

use minikafka_model::ErrorCode;
use minikafka_wire::create_delegation_token::{CreateDelegationTokenRequest, CreateDelegationTokenResponse};
use minikafka_wire::describe_delegation_token::{
    DescribeDelegationTokenRequest, DescribeDelegationTokenResponse,
};
use minikafka_wire::expire_delegation_token::{ExpireDelegationTokenRequest, ExpireDelegationTokenResponse};
use minikafka_wire::renew_delegation_token::{RenewDelegationTokenRequest, RenewDelegationTokenResponse};

use crate::kafka::authorization::Access;
use crate::kafka::client::Client;

/// The only principal type that is accepted.
const USER: &str = "User";

// The timestamps in a failed response. As in Kafka, they are 0 only with DELEGATION_TOKEN_AUTH_DISABLED.
const TIMESTAMP_IF_DISABLED: i64 = 0;
const NO_TIMESTAMP: i64 = -1;

/// Returns the error for a token request. Anonymous clients may not send one. All other clients are told that
/// tokens are disabled.
fn refusal(client: &Client) -> ErrorCode {
    if client.is_anonymous() {
        ErrorCode::DelegationTokenRequestNotAllowed
    } else {
        ErrorCode::DelegationTokenAuthDisabled
    }
}

/// Always fails. A request that is unauthorized or invalid gets that error first.
pub(crate) fn create(
    request: CreateDelegationTokenRequest,
    client: &Client,
    access: Option<&Access>,
) -> CreateDelegationTokenResponse {
    // A principal is a pair of type and name.
    let requester = (USER.to_owned(), client.user().to_owned());
    let owner = match request.owner_principal_name.filter(|name| !name.is_empty()) {
        Some(name) => (request.owner_principal_type.unwrap_or_default(), name),
        None => requester.clone(),
    };

    let is_denied = |access: &Access| access.create_tokens(&format!("{}:{}", owner.0, owner.1)).is_err();
    let code = if client.is_anonymous() {
        refusal(client)
    } else if owner != requester && access.is_some_and(is_denied) {
        ErrorCode::DelegationTokenAuthorizationFailed
    } else if request.renewers.iter().any(|it| it.principal_type != USER) {
        ErrorCode::InvalidPrincipalType
    } else {
        refusal(client)
    };

    let timestamp =
        if code == ErrorCode::DelegationTokenAuthDisabled { TIMESTAMP_IF_DISABLED } else { NO_TIMESTAMP };
    CreateDelegationTokenResponse {
        error_code: code.code(),
        principal_type: owner.0,
        principal_name: owner.1,
        token_requester_principal_type: requester.0,
        token_requester_principal_name: requester.1,
        issue_timestamp_ms: timestamp,
        expiry_timestamp_ms: timestamp,
        max_timestamp_ms: timestamp,
        ..Default::default()
    }
}

pub(crate) fn renew(_: RenewDelegationTokenRequest, client: &Client) -> RenewDelegationTokenResponse {
    let expiry_timestamp_ms = if client.is_anonymous() { NO_TIMESTAMP } else { TIMESTAMP_IF_DISABLED };
    RenewDelegationTokenResponse {
        error_code: refusal(client).code(),
        expiry_timestamp_ms,
        ..Default::default()
    }
}

pub(crate) fn expire(_: ExpireDelegationTokenRequest, client: &Client) -> ExpireDelegationTokenResponse {
    let expiry_timestamp_ms = if client.is_anonymous() { NO_TIMESTAMP } else { TIMESTAMP_IF_DISABLED };
    ExpireDelegationTokenResponse {
        error_code: refusal(client).code(),
        expiry_timestamp_ms,
        ..Default::default()
    }
}

pub(crate) fn describe(
    _: DescribeDelegationTokenRequest,
    client: &Client,
) -> DescribeDelegationTokenResponse {
    DescribeDelegationTokenResponse { error_code: refusal(client).code(), ..Default::default() }
}
