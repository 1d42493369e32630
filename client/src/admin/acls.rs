//! Creates, lists and deletes ACLs.

use minikafka_model::ErrorCode;
use minikafka_model::acl::{Acl, AclFilter, RawAcl};
use minikafka_wire::create_acls::{AclCreation, CreateAclsRequest};
use minikafka_wire::delete_acls::{DeleteAclsFilter, DeleteAclsMatchingAcl, DeleteAclsRequest};
use minikafka_wire::describe_acls::DescribeAclsRequest;

use super::handle::{Admin, RetryPolicy};
use crate::error::{BrokerError, Error};

/// The subject that error messages name when a request fails.
const SUBJECT: &str = "the ACLs";

impl Admin {
    /// Creates ACLs and returns one result for each, in order. Creating an existing ACL succeeds.
    ///
    /// # Errors
    /// The request fails.
    pub async fn create_acls(&self, acls: &[Acl]) -> Result<Vec<Result<(), Error>>, Error> {
        let creations = acls.iter().cloned().map(|acl| AclCreation {
            resource_type: acl.resource_type.code(),
            resource_name: acl.name,
            resource_pattern_type: acl.pattern_type.code(),
            principal: acl.principal,
            host: acl.host,
            operation: acl.operation.code(),
            permission_type: acl.permission.code(),
        });
        let request = CreateAclsRequest { creations: creations.collect() };
        let response = self.call_any("creating ACLs", RetryPolicy::Mutating, &request).await?;
        Ok(response.results.into_iter().map(|it| check(it.error_code, it.error_message)).collect())
    }

    /// Lists the ACLs that a filter selects.
    ///
    /// # Errors
    /// The request fails or is rejected, for example because the broker has no authorizer.
    pub async fn describe_acls(&self, filter: &AclFilter) -> Result<Vec<Acl>, Error> {
        let filter = RawAcl::from(filter.clone());
        let request = DescribeAclsRequest {
            resource_type_filter: filter.resource_type,
            resource_name_filter: filter.name,
            pattern_type_filter: filter.pattern_type,
            principal_filter: filter.principal,
            host_filter: filter.host,
            operation: filter.operation,
            permission_type: filter.permission,
        };
        let response = self.call_any("describing ACLs", RetryPolicy::ReadOnly, &request).await?;
        check(response.error_code, response.error_message)?;
        let found = response.resources.into_iter().flat_map(|resource| {
            resource.acls.into_iter().map(move |entry| RawAcl {
                resource_type: resource.resource_type,
                pattern_type: resource.pattern_type,
                name: Some(resource.resource_name.clone()),
                principal: Some(entry.principal),
                host: Some(entry.host),
                operation: entry.operation,
                permission: entry.permission_type,
            })
        });
        found.map(decode).collect()
    }

    /// Deletes the ACLs that the filters select, and returns the deleted ACLs of each filter, in order.
    ///
    /// # Errors
    /// The request fails.
    pub async fn delete_acls(&self, filters: &[AclFilter]) -> Result<Vec<Result<Vec<Acl>, Error>>, Error> {
        let filters = filters.iter().cloned().map(RawAcl::from).map(|filter| DeleteAclsFilter {
            resource_type_filter: filter.resource_type,
            resource_name_filter: filter.name,
            pattern_type_filter: filter.pattern_type,
            principal_filter: filter.principal,
            host_filter: filter.host,
            operation: filter.operation,
            permission_type: filter.permission,
        });
        let request = DeleteAclsRequest { filters: filters.collect() };
        let response = self.call_any("deleting ACLs", RetryPolicy::Mutating, &request).await?;
        let results = response.filter_results.into_iter().map(|result| {
            check(result.error_code, result.error_message)?;
            result.matching_acls.into_iter().map(deleted).collect()
        });
        Ok(results.collect())
    }
}

fn check(code: i16, message: Option<String>) -> Result<(), Error> {
    BrokerError::check(code, message).map_err(|error| Error::broker(SUBJECT, error))
}

/// The ACL in one entry of a DeleteAcls response, or the error that kept it from being deleted.
fn deleted(acl: DeleteAclsMatchingAcl) -> Result<Acl, Error> {
    check(acl.error_code, acl.error_message)?;
    decode(RawAcl {
        resource_type: acl.resource_type,
        pattern_type: acl.pattern_type,
        name: Some(acl.resource_name),
        principal: Some(acl.principal),
        host: Some(acl.host),
        operation: acl.operation,
        permission: acl.permission_type,
    })
}

fn decode(raw: RawAcl) -> Result<Acl, Error> {
    Acl::try_from(raw).map_err(|error| {
        let message = format!("the broker returned an ACL that this client does not know: {error}");
        Error::local(SUBJECT, ErrorCode::UnsupportedVersion, message)
    })
}
