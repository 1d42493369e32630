//! Sets and deletes SCRAM credentials (KIP-554).

use std::collections::BTreeMap;

use minikafka_metadata::Record;
use minikafka_model::ErrorCode;
use minikafka_model::scram::ITERATIONS;

use crate::command::ScramChange;
use crate::draft::Draft;
use crate::response::{Refusal, Response};

/// The longest user name and salt. Both must fit in a frame that is sent before authentication.
const MAX_FIELD_BYTES: usize = 4096;

impl Draft<'_> {
    /// Applies at most one change for each user, and returns the results in request order.
    pub(crate) fn alter_scram_credentials(&mut self, changes: Vec<ScramChange>) -> Response {
        let users: Vec<String> = changes.iter().map(|change| change.user.clone()).collect();

        // If a user has several changes, none is applied. All get the first change's error, or
        // DUPLICATE_RESOURCE if that change is valid.
        let mut by_user: BTreeMap<String, Result<Record, Refusal>> = BTreeMap::new();
        for change in changes {
            let user = change.user.clone();
            let outcome = match by_user.get(&user) {
                None => self.scram_record(change),
                Some(Ok(_)) => {
                    let message = "A user credential cannot be altered twice in the same request";
                    Err(Refusal::new(ErrorCode::DuplicateResource, message))
                }
                Some(Err(_)) => continue,
            };
            by_user.insert(user, outcome);
        }

        let mut results = Vec::with_capacity(users.len());
        for user in &users {
            match by_user[user].clone() {
                Ok(record) => {
                    self.put(record);
                    results.push(Ok(()));
                }
                Err(refusal) => results.push(Err(refusal)),
            }
        }
        Response::AlteredScramCredentials(results)
    }

    /// Validates a change, and returns the record that would set or delete the credential.
    fn scram_record(&self, change: ScramChange) -> Result<Record, Refusal> {
        let ScramChange { user, mechanism, credential } = change;
        let unacceptable = |message: &str| Err(Refusal::new(ErrorCode::UnacceptableCredential, message));
        if user.is_empty() {
            return unacceptable("Username must not be empty");
        }
        let Some(mechanism) = mechanism else {
            return Err(Refusal::new(ErrorCode::UnsupportedSaslMechanism, "Unknown SCRAM mechanism"));
        };

        match credential {
            Some(new) if new.iterations < *ITERATIONS.start() => unacceptable("Too few iterations"),
            Some(new) if new.iterations > *ITERATIONS.end() => unacceptable("Too many iterations"),
            Some(new) if new.salt.len() > MAX_FIELD_BYTES || user.len() > MAX_FIELD_BYTES => {
                unacceptable(&format!("The username and salt may each have at most {MAX_FIELD_BYTES} bytes"))
            }
            Some(new) if new.salt.is_empty() => unacceptable("Salt must not be empty"),
            Some(credential) => Ok(Record::ScramCredential { user, mechanism, credential }),
            None if self.image.scram_credential(&user, mechanism).is_some() => {
                Ok(Record::RemoveScramCredential { user, mechanism })
            }
            None => {
                let message = "Attempt to delete a user credential that does not exist";
                Err(Refusal::new(ErrorCode::ResourceNotFound, message))
            }
        }
    }
}
