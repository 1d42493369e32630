//! Creates and deletes ACLs. All changes of a request form one log entry, so brokers apply them together.

use minikafka_metadata::Record;
use minikafka_model::ErrorCode;
use minikafka_model::acl::{Acl, AclFilter, InvalidAcl, RawAcl};

use crate::draft::Draft;
use crate::response::{Refusal, Response};

/// The maximum number of ACLs that one request deletes.
const MAX_DELETIONS: usize = 10_000;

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
        let select = |raw: RawAcl| {
            let filter = AclFilter::try_from(raw)?;
            let found: Vec<&Acl> = self.image.acls().matching(&filter).take(left + 1).collect();
            left = left.checked_sub(found.len()).ok_or_else(|| {
                let message = format!("One request deletes at most {MAX_DELETIONS} ACLs. Narrow the filter.");
                Refusal::new(ErrorCode::InvalidRequest, message)
            })?;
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
