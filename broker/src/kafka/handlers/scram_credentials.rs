//! DescribeUserScramCredentials and AlterUserScramCredentials (KIP-554).

use std::collections::BTreeMap;

use minikafka_metadata::Image;
use minikafka_model::ErrorCode;
use minikafka_model::scram::ScramMechanism;
use minikafka_proto::cluster::{AlterScramCredentials, ScramChange, ScramCredential};
use minikafka_security::scram;
use minikafka_wire::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, AlterUserScramCredentialsResult,
    ScramCredentialUpsertion,
};
use minikafka_wire::describe_user_scram_credentials::{
    CredentialInfo, DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
    DescribeUserScramCredentialsResult,
};

use super::outcome::of_items;
use crate::controller_link::Forwarder;

const REPEATED: &str = "Cannot describe SCRAM credentials for the same user twice in a single request";
const MISSING: &str = "Attempt to describe a user credential that does not exist";

/// Returns each user's mechanisms and iteration counts. Salts and keys are never returned.
pub(crate) fn describe(
    request: DescribeUserScramCredentialsRequest,
    image: &Image,
) -> DescribeUserScramCredentialsResponse {
    // How often the request names each user. If it names none, all are described.
    let mut counts = BTreeMap::new();
    for user in request.users.into_iter().flatten() {
        *counts.entry(user.name).or_insert(0) += 1;
    }
    if counts.is_empty() {
        counts.extend(image.scram_users().keys().map(|user| (user.clone(), 1)));
    }

    let results = counts.into_iter().map(|(user, count)| describe_user(user, count > 1, image));
    DescribeUserScramCredentialsResponse {
        error_message: Some(String::new()),
        results: results.collect(),
        ..Default::default()
    }
}

fn describe_user(user: String, is_repeated: bool, image: &Image) -> DescribeUserScramCredentialsResult {
    let found = if is_repeated { None } else { image.scram_users().get(&user) };
    let (code, message) = match found {
        Some(_) => (ErrorCode::None, String::new()),
        None if is_repeated => (ErrorCode::DuplicateResource, format!("{REPEATED}: {user:.255}")),
        None => (ErrorCode::ResourceNotFound, format!("{MISSING}: {user:.255}")),
    };

    let infos = found.into_iter().flatten().map(|(mechanism, credential)| CredentialInfo {
        mechanism: mechanism.code(),
        iterations: credential.iterations.cast_signed(),
    });
    DescribeUserScramCredentialsResult {
        user,
        error_code: code.code(),
        error_message: Some(message),
        credential_infos: infos.collect(),
    }
}

/// Forwards the changes to the controller, which does all validation. The response has one result per user.
pub(crate) async fn alter(
    request: AlterUserScramCredentialsRequest,
    forwarder: Forwarder,
) -> AlterUserScramCredentialsResponse {
    let deletions = request.deletions.into_iter().map(|deletion| ScramChange {
        user: deletion.name,
        mechanism: deletion.mechanism.into(),
        credential: None,
    });
    let changes: Vec<_> = deletions.chain(request.upsertions.into_iter().map(upsertion)).collect();
    let users: Vec<String> = changes.iter().map(|change| change.user.clone()).collect();
    let outcomes =
        of_items(users.len(), forwarder.forward_with_max_timeout(AlterScramCredentials { changes }).await);

    let by_user: BTreeMap<_, _> = users.into_iter().zip(outcomes).collect();
    let results = by_user.into_iter().map(|(user, (code, error_message))| AlterUserScramCredentialsResult {
        user,
        error_code: code.code(),
        error_message,
    });
    AlterUserScramCredentialsResponse { results: results.collect(), ..Default::default() }
}

/// Derives the stored keys. The salted password is enough to log in, so it does not leave this broker.
fn upsertion(entry: ScramCredentialUpsertion) -> ScramChange {
    let iterations = u32::try_from(entry.iterations).unwrap_or(0);
    let credential = ScramMechanism::from_code(entry.mechanism).map(|mechanism| {
        let keys = scram::credential(mechanism, &entry.salted_password, entry.salt.to_vec(), iterations);
        ScramCredential {
            salt: keys.salt.into(),
            stored_key: keys.stored_key.into(),
            server_key: keys.server_key.into(),
            iterations,
        }
    });
    ScramChange { user: entry.name, mechanism: entry.mechanism.into(), credential }
}
