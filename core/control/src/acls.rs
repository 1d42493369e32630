//! Creates and deletes ACLs. All changes of a request form one log entry, so brokers apply them together.

use minikafka_metadata::Record;
use minikafka_model::ErrorCode;
use minikafka_model::acl::{Acl, AclFilter, InvalidAcl, PatternFilter, RawAcl};

use crate::draft::Draft;
use crate::response::{Refusal, Response};
use crate::size_limits::MAX_ENTRY_BYTES;

/// The maximum number of ACLs that one request deletes.
const MAX_DELETIONS: usize = 10_000;
/// The maximum number of ACLs that one request examines for filters without an exact name. The controller
/// does nothing else meanwhile.
const MAX_SCANNED: usize = 5_000_000;

impl From<InvalidAcl> for Refusal {
    fn from(error: InvalidAcl) -> Refusal {
        Refusal::new(ErrorCode::InvalidRequest, error.to_string())
    }
}

impl Draft<'_> {
    /// Creating an existing ACL succeeds and changes nothing.
    pub(crate) fn create_acls(&mut self, acls: Vec<RawAcl>) -> Response {
        let create = |raw: RawAcl| {
            let acl = Acl::try_from(raw)?;
            acl.validate()?;
            if !self.image.acls().contains(&acl) {
                self.put(Record::Acl(acl));
            }
            Ok(())
        };
        Response::CreatedAcls(acls.into_iter().map(create).collect())
    }

    /// An ACL that matches several filters is reported for each of them.
    pub(crate) fn delete_acls(&mut self, filters: Vec<RawAcl>) -> Response {
        let mut left = MAX_DELETIONS;
        let mut bytes_left = MAX_ENTRY_BYTES;
        let max_scans = (MAX_SCANNED / self.image.acls().iter().count().max(1)).max(1);
        let mut scans_left = max_scans;
        let select = |raw: RawAcl| {
            let filter = AclFilter::try_from(raw)?;
            if filter.name.is_none() || filter.pattern_type == Some(PatternFilter::Match) {
                scans_left = scans_left.checked_sub(1).ok_or_else(|| {
                    let message =
                        format!("One request searches the ACLs at most {max_scans} times. Split it.");
                    Refusal::new(ErrorCode::InvalidRequest, message)
                })?;
            }
            let found: Vec<&Acl> = self.image.acls().matching(&filter).take(left + 1).collect();
            let bytes = found.iter().map(|acl| acl.name.len() + acl.principal.len() + acl.host.len()).sum();
            let too_much = |limit: String| {
                let message = format!("One request deletes at most {limit} ACLs. Narrow the filter.");
                Refusal::new(ErrorCode::InvalidRequest, message)
            };
            left = left.checked_sub(found.len()).ok_or_else(|| too_much(MAX_DELETIONS.to_string()))?;
            bytes_left = bytes_left
                .checked_sub(bytes)
                .ok_or_else(|| too_much(format!("{MAX_ENTRY_BYTES} bytes of")))?;
            Ok(found.into_iter().cloned().collect())
        };
        let results: Vec<Result<Vec<Acl>, Refusal>> = filters.into_iter().map(select).collect();
        for acl in results.iter().flatten().flatten() {
            if self.image.acls().contains(acl) {
                self.put(Record::RemoveAcl(acl.clone()));
            }
        }
        Response::DeletedAcls(results)
    }
}
