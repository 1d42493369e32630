//! Converts ACLs and filters to and from protobuf.

use minikafka_model::acl::RawAcl;

use crate::cluster::Acl;

impl From<RawAcl> for Acl {
    fn from(it: RawAcl) -> Acl {
        Acl {
            resource_type: it.resource_type.into(),
            pattern_type: it.pattern_type.into(),
            name: it.name,
            principal: it.principal,
            host: it.host,
            operation: it.operation.into(),
            permission: it.permission.into(),
        }
    }
}

impl From<Acl> for RawAcl {
    fn from(it: Acl) -> RawAcl {
        // 0 is Kafka's code for an unknown value.
        let code = |number| i8::try_from(number).unwrap_or(0);
        RawAcl {
            resource_type: code(it.resource_type),
            pattern_type: code(it.pattern_type),
            name: it.name,
            principal: it.principal,
            host: it.host,
            operation: code(it.operation),
            permission: code(it.permission),
        }
    }
}
