//! Creates and deletes ACLs. All changes of a request form one log entry, so brokers apply them together.

use minikafka_metadata::Record;
use minikafka_model::ErrorCode;
use minikafka_model::acl::{Acl, AclFilter, InvalidAcl, PatternFilter, RawAcl};

use crate::draft::Draft;
use crate::response::{Refusal, Response};
use crate::size_limits::MAX_ENTRY_BYTES;

/// The maximum number of ACLs that one request deletes.
const MAX_DELETIONS: usize = 10_000;
/// The maximum number of ACLs that one request examines for filters without an exact name. Such a scan blocks
/// all other work of the controller.
const MAX_SCANNED: usize = 5_000_000;

/// What the remaining filters of one DeleteAcls request may use.
struct DeletionBudget {
    /// How many more ACLs may match.
    acls_left: usize,
    /// How many more bytes their names, principals and hosts may have.
    bytes_left: usize,
    /// How many more filters may search all ACLs.
    scans_left: usize,
    /// The initial value of `scans_left`, for the error message.
    max_scans: usize,
}

impl From<InvalidAcl> for Refusal {
    fn from(error: InvalidAcl) -> Refusal {
        Refusal::new(ErrorCode::InvalidRequest, error.to_string())
    }
}

impl Draft<'_> {
    /// Validates and creates each ACL on its own. Creating an existing ACL succeeds and changes nothing.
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

    /// Deletes the ACLs that match each filter. All filters are evaluated first, so an ACL that matches
    /// several is reported for each of them, and deleted once.
    pub(crate) fn delete_acls(&mut self, filters: Vec<RawAcl>) -> Response {
        // A filter without an exact name scans all ACLs. The first `max` avoids a division by zero, and the
        // second allows one scan however many ACLs there are.
        let acls_per_scan = self.image.acls().iter().count().max(1);
        let max_scans = (MAX_SCANNED / acls_per_scan).max(1);
        let mut budget = DeletionBudget {
            acls_left: MAX_DELETIONS,
            bytes_left: MAX_ENTRY_BYTES,
            scans_left: max_scans,
            max_scans,
        };
        let results: Vec<_> =
            filters.into_iter().map(|filter| self.select_acls(filter, &mut budget)).collect();

        for selected in results.iter().flatten() {
            for acl in selected {
                if self.image.acls().contains(acl) {
                    self.put(Record::RemoveAcl(acl.clone()));
                }
            }
        }
        Response::DeletedAcls(results)
    }

    /// Returns the ACLs that match a filter, and charges them to `budget`. Fails if they exceed the budget.
    fn select_acls(&self, filter: RawAcl, budget: &mut DeletionBudget) -> Result<Vec<Acl>, Refusal> {
        let filter = AclFilter::try_from(filter)?;
        let needs_scan = filter.name.is_none() || filter.pattern_type == Some(PatternFilter::Match);
        if needs_scan {
            if budget.scans_left == 0 {
                let max_scans = budget.max_scans;
                let message = format!("One request searches the ACLs at most {max_scans} times. Split it.");
                return Err(Refusal::new(ErrorCode::InvalidRequest, message));
            }
            budget.scans_left -= 1;
        }

        // One match beyond the budget is enough to show that there are too many.
        let found: Vec<&Acl> = self.image.acls().matching(&filter).take(budget.acls_left + 1).collect();
        let too_much = |limit: String| {
            let message = format!("One request deletes at most {limit} ACLs. Narrow the filter.");
            Refusal::new(ErrorCode::InvalidRequest, message)
        };
        if found.len() > budget.acls_left {
            return Err(too_much(MAX_DELETIONS.to_string()));
        }
        budget.acls_left -= found.len();

        let bytes: usize =
            found.iter().map(|acl| acl.name.len() + acl.principal.len() + acl.host.len()).sum();
        if bytes > budget.bytes_left {
            return Err(too_much(format!("{MAX_ENTRY_BYTES} bytes of")));
        }
        budget.bytes_left -= bytes;

        Ok(found.into_iter().cloned().collect())
    }
}
