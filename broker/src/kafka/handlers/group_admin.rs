//! ListGroups, DescribeGroups, ConsumerGroupDescribe, ShareGroupDescribe and DeleteGroups.

use std::collections::BTreeSet;

use futures::FutureExt;
use futures::future::join_all;
use minikafka_group::{Body, Caller};
use minikafka_model::ErrorCode;
use minikafka_model::group::listing_order;
use minikafka_wire::consumer_group_describe::{
    self, ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse,
};
use minikafka_wire::delete_groups::{DeleteGroupsRequest, DeleteGroupsResponse, GroupResult};
use minikafka_wire::describe_groups::{DescribeGroupsRequest, DescribeGroupsResponse, DescribedGroup};
use minikafka_wire::list_groups::{ListGroupsRequest, ListGroupsResponse, ListedGroup};
use minikafka_wire::share_group_describe::{self, ShareGroupDescribeRequest, ShareGroupDescribeResponse};

use crate::coordinator::GroupCoordinator;

/// All operations on a group, with one bit for each code of Kafka's `AclOperation`: Read (3), Delete (6),
/// Describe (8), DescribeConfigs (10) and AlterConfigs (11). An authorizer removes the denied ones later.
const GROUP_OPERATIONS: i32 = 3400;

/// The first version of DescribeGroups in which a missing group is an error.
const DESCRIBE_NOT_FOUND: i16 = 6;

/// Drops repeated ids, and keeps the order.
fn distinct(ids: Vec<String>) -> impl Iterator<Item = String> {
    let mut seen = BTreeSet::new();
    ids.into_iter().filter(move |id| seen.insert(id.clone()))
}

/// ListGroups: lists this broker's groups that pass the state and type filters, which ignore case.
pub(crate) fn list(request: &ListGroupsRequest, groups: &GroupCoordinator) -> ListGroupsResponse {
    let words = |filter: &[String]| filter.iter().map(|it| it.trim().to_lowercase()).collect::<BTreeSet<_>>();
    let states = words(&request.states_filter);
    let types = words(&request.types_filter);
    let passes =
        |filter: &BTreeSet<String>, word: &str| filter.is_empty() || filter.contains(&word.to_lowercase());

    let mut listed: Vec<ListedGroup> = Vec::new();
    let visited = groups.list(|groups| {
        let all = groups.list().map(|(id, (kind, state, protocol_type))| ListedGroup {
            group_id: id.to_owned(),
            protocol_type: protocol_type.to_owned(),
            group_state: state.to_string(),
            group_type: kind.to_string(),
        });
        let first = listed.len();
        listed.extend(all.filter(|it| passes(&states, &it.group_state) && passes(&types, &it.group_type)));
        listed[first..].sort_by_cached_key(|it| listing_order(&it.group_id));
    });
    if let Err(code) = visited {
        return ListGroupsResponse { error_code: code.code(), ..Default::default() };
    }
    ListGroupsResponse { groups: listed, ..Default::default() }
}

/// DescribeGroups: describes groups of the classic protocol. A missing group has the state `Dead`.
pub(crate) fn describe_classic(
    request: DescribeGroupsRequest,
    version: i16,
    groups: &GroupCoordinator,
) -> DescribeGroupsResponse {
    let describe = |group_id: String| {
        let mut group = match groups.read(&group_id, |groups| groups.describe_classic(&group_id)) {
            Ok(Ok(group)) => group,
            Ok(Err((code, message))) => DescribedGroup {
                error_code: if version >= DESCRIBE_NOT_FOUND { code.code() } else { ErrorCode::None.code() },
                error_message: Some(message),
                group_state: "Dead".to_owned(),
                ..Default::default()
            },
            Err(code) => DescribedGroup { error_code: code.code(), ..Default::default() },
        };
        if request.include_authorized_operations && group.error_code == ErrorCode::None.code() {
            group.authorized_operations = GROUP_OPERATIONS;
        }
        DescribedGroup { group_id, ..group }
    };
    DescribeGroupsResponse { groups: distinct(request.groups).map(describe).collect(), ..Default::default() }
}

/// ConsumerGroupDescribe: describes groups of the consumer protocol (KIP-848).
pub(crate) fn describe_consumer(
    request: ConsumerGroupDescribeRequest,
    groups: &GroupCoordinator,
) -> ConsumerGroupDescribeResponse {
    use consumer_group_describe::DescribedGroup;
    let failed = |code: ErrorCode, error_message| DescribedGroup {
        error_code: code.code(),
        error_message,
        ..Default::default()
    };
    let describe = |group_id: String| {
        let group = match groups.read(&group_id, |groups| groups.describe_consumer(&group_id)) {
            _ if !groups.config().consumer_enabled() => failed(ErrorCode::UnsupportedVersion, None),
            _ if group_id.is_empty() => failed(ErrorCode::InvalidGroupId, None),
            Ok(Ok(group)) if request.include_authorized_operations => {
                DescribedGroup { authorized_operations: GROUP_OPERATIONS, ..group }
            }
            Ok(Ok(group)) => group,
            Ok(Err((code, message))) => failed(code, Some(message)),
            Err(code) => failed(code, None),
        };
        DescribedGroup { group_id, ..group }
    };
    ConsumerGroupDescribeResponse {
        groups: distinct(request.group_ids).map(describe).collect(),
        ..Default::default()
    }
}

/// ShareGroupDescribe: describes share groups (KIP-932).
pub(crate) fn describe_share(
    request: ShareGroupDescribeRequest,
    groups: &GroupCoordinator,
) -> ShareGroupDescribeResponse {
    use share_group_describe::DescribedGroup;
    let failed = |code: ErrorCode, error_message| DescribedGroup {
        error_code: code.code(),
        error_message,
        ..Default::default()
    };
    let describe = |group_id: String| {
        let group = match groups.read(&group_id, |groups| groups.describe_share(&group_id)) {
            _ if group_id.is_empty() => failed(ErrorCode::InvalidGroupId, None),
            Ok(Ok(group)) if request.include_authorized_operations => {
                DescribedGroup { authorized_operations: GROUP_OPERATIONS, ..group }
            }
            Ok(Ok(group)) => group,
            Ok(Err((code, message))) => failed(code, Some(message)),
            Err(code) => failed(code, None),
        };
        DescribedGroup { group_id, ..group }
    };
    ShareGroupDescribeResponse {
        groups: distinct(request.group_ids).map(describe).collect(),
        ..Default::default()
    }
}

/// DeleteGroups: submits each deletion immediately, and returns a future of all results.
pub(crate) fn delete(
    request: DeleteGroupsRequest,
    caller: &Caller,
    groups: &GroupCoordinator,
) -> impl Future<Output = DeleteGroupsResponse> + use<> {
    let delete_group = |group_id: String| {
        groups.submit::<()>(group_id.clone(), caller.clone(), Body::Delete).map(|result| GroupResult {
            group_id,
            error_code: result.err().unwrap_or(ErrorCode::None).code(),
            error_message: None,
        })
    };
    join_all(distinct(request.groups_names).map(delete_group))
        .map(|results| DeleteGroupsResponse { results, ..Default::default() })
}
