//! Authorizes requests against the ACLs in the metadata image.
//!
//! Each request type declares its permissions by implementing [`Authorize`], in the module of its resource
//! type. None of this code runs on a broker without an authorizer.

mod access;
mod cluster;
mod configs;
mod denial_log;
mod groups;
mod records;
mod share_groups;
mod topics;
mod transactions;
mod verdict;

pub(crate) use access::{Access, Authorizer};
pub(super) use verdict::{Amendment, Authorize, Verdict};
