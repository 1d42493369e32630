//! Manages SCRAM credentials (KIP-554).

use minikafka_model::ErrorCode;
use minikafka_model::scram::ScramMechanism;
use minikafka_wire::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, ScramCredentialDeletion,
};
use minikafka_wire::describe_user_scram_credentials::{DescribeUserScramCredentialsRequest, UserName};

use super::handle::{Admin, RetryPolicy};
use crate::error::{BrokerError, Error};

/// The public part of a SCRAM credential.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ScramCredentialInfo {
    /// The user name, without `User:`.
    pub user: String,
    /// The mechanism that the credential is for.
    pub mechanism: ScramMechanism,
    /// The iteration count of the password hash.
    pub iterations: u32,
}

impl Admin {
    /// Lists the credentials of one user, or of all users. An unknown user has none.
    ///
    /// # Errors
    /// The request fails or is rejected.
    pub async fn describe_scram_credentials(
        &self,
        user: Option<&str>,
    ) -> Result<Vec<ScramCredentialInfo>, Error> {
        let users = user.map(|name| vec![UserName { name: name.to_owned() }]);
        let request = DescribeUserScramCredentialsRequest { users };
        let response = self.call_any("describing credentials", RetryPolicy::ReadOnly, &request).await?;
        BrokerError::check(response.error_code, response.error_message)
            .map_err(|error| Error::broker("the SCRAM credentials", error))?;

        let mut found = Vec::new();
        for result in response.results {
            if result.error_code != ErrorCode::ResourceNotFound.code() {
                check(&result.user, result.error_code, result.error_message)?;
            }
            found.extend(result.credential_infos.iter().filter_map(|info| {
                Some(ScramCredentialInfo {
                    user: result.user.clone(),
                    mechanism: ScramMechanism::from_code(info.mechanism)?,
                    iterations: info.iterations.cast_unsigned(),
                })
            }));
        }
        Ok(found)
    }

    /// Creates or replaces a user's credential. The password is hashed locally with a random salt.
    ///
    /// # Errors
    /// `iterations` is not from 4096 to 16384, the password is empty, or the request fails or is rejected.
    #[cfg(feature = "security")]
    pub async fn set_scram_credential(
        &self,
        user: &str,
        mechanism: ScramMechanism,
        password: &str,
        iterations: u32,
    ) -> Result<(), Error> {
        use minikafka_model::scram::{ITERATIONS, InvalidPasswordSpec};
        use minikafka_security::{random_token, scram};
        use minikafka_wire::alter_user_scram_credentials::ScramCredentialUpsertion;

        let invalid = |problem: InvalidPasswordSpec| {
            Err(Error::local(format!("user {user}"), ErrorCode::UnacceptableCredential, problem.to_string()))
        };
        if password.is_empty() {
            return invalid(InvalidPasswordSpec::NoPassword);
        }
        if !ITERATIONS.contains(&iterations) {
            return invalid(InvalidPasswordSpec::Iterations);
        }

        let salt = random_token().into_bytes();
        let upsertions = vec![ScramCredentialUpsertion {
            name: user.to_owned(),
            mechanism: mechanism.code(),
            iterations: iterations.cast_signed(),
            salted_password: scram::salted_password(mechanism, password.as_bytes(), &salt, iterations).into(),
            salt: salt.into(),
        }];
        self.alter_scram(AlterUserScramCredentialsRequest { upsertions, deletions: Vec::new() }).await
    }

    /// Deletes a user's credential. Connections that have already authenticated stay open.
    ///
    /// # Errors
    /// The credential does not exist, or the request fails or is rejected.
    pub async fn delete_scram_credential(&self, user: &str, mechanism: ScramMechanism) -> Result<(), Error> {
        let deletions = vec![ScramCredentialDeletion { name: user.to_owned(), mechanism: mechanism.code() }];
        self.alter_scram(AlterUserScramCredentialsRequest { deletions, upsertions: Vec::new() }).await
    }

    async fn alter_scram(&self, request: AlterUserScramCredentialsRequest) -> Result<(), Error> {
        let response = self.call_any("altering a credential", RetryPolicy::Mutating, &request).await?;
        response.results.into_iter().try_for_each(|it| check(&it.user, it.error_code, it.error_message))
    }
}

fn check(user: &str, code: i16, message: Option<String>) -> Result<(), Error> {
    BrokerError::check(code, message).map_err(|error| Error::broker(format!("user {user}"), error))
}
