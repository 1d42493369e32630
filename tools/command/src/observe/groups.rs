//! Samples the members and the offsets of consumer groups, in three steps:
//!
//! 1. ListGroups on each broker finds the groups and their coordinators, which are cached in the collector's
//!    `directory`. FindCoordinator is not used, because it creates the offsets topic if that is missing.
//! 2. DescribeGroups or ConsumerGroupDescribe reads each group's state and members.
//! 3. OffsetFetch reads its committed offsets.
//!
//! A group that cannot be examined is reported to the user as a *gap* in the evidence, with the reason.

use std::collections::BTreeMap;

use minikafka_explain::EvidenceKind::Groups;
use minikafka_explain::observed::{Denial, GroupLookup, GroupSample, MemberSample};
use minikafka_explain::{Subject, some_names};
use minikafka_model::acl::quoted;
use minikafka_model::group::{GroupState, GroupType};
use minikafka_model::{BrokerId, ErrorCode};
use minikafka_wire::consumer_group_describe::{self, ConsumerGroupDescribeRequest};
use minikafka_wire::consumer_protocol::{Assignment, PROTOCOL_TYPE, Subscription};
use minikafka_wire::describe_groups::{self, DescribeGroupsRequest};
use minikafka_wire::list_groups::{ListGroupsRequest, ListedGroup};
use minikafka_wire::offset_fetch::{OffsetFetchRequest, OffsetFetchResponse, RequestGroup};
use minikafka_wire::{ApiKey, embedded};

use super::collector::Collector;
use super::requests::{DESCRIBE_CLUSTER, batches, error};

/// The maximum number of groups that are examined.
const MAX_GROUPS: usize = 5000;
/// Replaces [`MAX_GROUPS`] if each group needs an OffsetFetch request of its own.
const MAX_UNBATCHED_GROUPS: usize = 200;
const MAX_GROUPS_PER_REQUEST: usize = 100;
/// The first version of OffsetFetch that takes several groups.
const BATCHED_VERSION: i16 = 8;

const LIST: Denial = Denial { acl: DESCRIBE_CLUSTER, shows: "the list of groups", evidence: &[Groups] };
const GROUP: Denial =
    Denial { acl: "Describe on group", shows: "the members and offsets", evidence: &[Groups] };

/// Committed offsets, by topic and partition.
type Offsets = BTreeMap<(String, i32), i64>;

impl Collector {
    /// Takes one sample of the members and committed offsets of each relevant group.
    pub(super) async fn sample_groups(&mut self) {
        self.cluster.groups.values_mut().for_each(|group| group.is_current = false);
        if !matches!(self.cluster.group_lookup, GroupLookup::Failed(_)) {
            self.cluster.group_lookup = GroupLookup::NoCoordinator;
        }

        self.list_groups().await;
        let described = self.describe_groups().await;
        self.add_committed_offsets(described).await;
        self.forget_unrelated_groups();
        self.add_group_gaps();
    }

    /// Updates the directory from each responding broker whose list of groups is missing or out of date.
    async fn list_groups(&mut self) {
        let responding = self.links.responding();
        let directory = &mut self.directory;
        // When a broker fails, its groups move to other coordinators. So all cached lists are out of date if
        // a broker has left the metadata or does not respond.
        if directory.listed_by.iter().any(|id| !self.cluster.brokers.contains_key(id))
            || responding.len() < self.cluster.brokers.len()
        {
            directory.listed_by.clear();
        }
        let unlisted = responding.iter().filter(|id| !directory.listed_by.contains(id));
        let requests = unlisted.map(|id| (*id, ListGroupsRequest::default())).collect();

        let all_respond = responding.len() == self.cluster.brokers.len();
        for (id, response) in self.send_each(Groups, requests).await {
            if self.check_and_record(response.error_code, LIST, None) && all_respond {
                self.directory.listed_by.insert(id);
            }
            response.groups.into_iter().for_each(|group| self.add_listed(id, group));
        }
    }

    /// Adds a listed group to the directory, unless it is irrelevant, unsupported or beyond the limit.
    fn add_listed(&mut self, coordinator: BrokerId, group: ListedGroup) {
        let ListedGroup { group_id: id, group_type, .. } = group;
        let is_other = matches!(&self.cluster.subject, Subject::Group(subject) if *subject != id);
        if is_other || self.directory.skipped.contains_key(&id) {
            return;
        }
        let known_count = self.directory.coordinators.len() + self.directory.skipped.len();
        if known_count >= self.max_groups() && !self.directory.coordinators.contains_key(&id) {
            self.directory.is_truncated = true;
            return;
        }

        let group_type = match group_type.to_ascii_lowercase().as_str() {
            "" | "classic" => GroupType::Classic,
            "consumer" => GroupType::Consumer,
            _ => return self.skip_group(id, "share groups and streams groups are not examined"),
        };
        self.directory.coordinators.insert(id, (coordinator, group_type));
    }

    fn max_groups(&self) -> usize {
        if self.links.all_offer(ApiKey::OffsetFetch, BATCHED_VERSION) {
            MAX_GROUPS
        } else {
            MAX_UNBATCHED_GROUPS
        }
    }

    /// Leaves a group out of all further samples. `reason` is reported as a gap.
    fn skip_group(&mut self, id: String, reason: &'static str) {
        self.directory.coordinators.remove(&id);
        self.directory.skipped.insert(id, Some(reason));
        self.cluster.group_lookup = GroupLookup::Failed(reason.to_owned());
    }

    /// Returns the state and the members of each group, by group id. The offsets are still empty.
    async fn describe_groups(&mut self) -> BTreeMap<String, GroupSample> {
        let directory = &self.directory;
        let of_type = |wanted| {
            let groups = directory.coordinators.iter().filter(|(_, (_, group_type))| *group_type == wanted);
            Vec::from_iter(groups.map(|(id, (coordinator, _))| (*coordinator, id.clone())))
        };
        let mut classic = of_type(GroupType::Classic);
        let consumer = of_type(GroupType::Consumer);
        // A group that no broker lists is either missing or hidden by ACLs. Only its coordinator can tell
        // which, and the coordinator is unknown, so send the request to every broker.
        if let Subject::Group(id) = &self.cluster.subject
            && directory.coordinators.is_empty()
            && directory.skipped.is_empty()
        {
            classic.extend(self.links.responding().into_iter().map(|broker| (broker, id.clone())));
        }

        let mut results = Vec::new();
        let requests = batches(classic, MAX_GROUPS_PER_REQUEST, |groups| DescribeGroupsRequest {
            groups,
            ..Default::default()
        });
        for (broker, response) in self.send_each(Groups, requests).await {
            results.extend(
                response
                    .groups
                    .into_iter()
                    .map(|it| (broker, it.group_id.clone(), classic_sample(broker, it))),
            );
        }
        let requests = batches(consumer, MAX_GROUPS_PER_REQUEST, |group_ids| ConsumerGroupDescribeRequest {
            group_ids,
            ..Default::default()
        });
        for (broker, response) in self.send_each(Groups, requests).await {
            results.extend(
                response
                    .groups
                    .into_iter()
                    .map(|it| (broker, it.group_id.clone(), consumer_sample(broker, it))),
            );
        }

        let mut samples = BTreeMap::new();
        for (broker, id, result) in results {
            match result {
                Ok(sample) => samples.extend([(id, sample)]),
                Err(code) => self.record_group_error(broker, id, code),
            }
        }
        samples
    }

    /// Records an error about one group. A group that ACLs deny is left out of later samples. After any other
    /// error, the groups are listed again, because the coordinator may have changed.
    fn record_group_error(&mut self, broker: BrokerId, id: String, code: ErrorCode) {
        match code {
            ErrorCode::GroupAuthorizationFailed => {
                self.cluster.is_group_denied |= matches!(self.cluster.subject, Subject::Group(_));
                return self.skip_group(id, "this user lacks the ACL Describe on the group");
            }
            ErrorCode::TopicAuthorizationFailed => {
                return self.skip_group(id, "this user lacks the ACL Describe on one of the group's topics");
            }
            ErrorCode::GroupIdNotFound => self.cluster.record_missing_group(self.now(), &id, broker),
            ErrorCode::CoordinatorLoadInProgress => self.cluster.group_lookup = GroupLookup::Loading(broker),
            _ => {}
        }

        let was_listed = self.directory.coordinators.remove(&id).is_some();
        self.directory.listed_by.clear();
        if was_listed && code != ErrorCode::GroupIdNotFound {
            self.check_and_record(code.code(), GROUP, Some(&id));
        }
    }

    /// Fetches the committed offsets of the described groups, and records each group for which that succeeds.
    async fn add_committed_offsets(&mut self, mut samples: BTreeMap<String, GroupSample>) {
        let is_batched = self.links.all_offer(ApiKey::OffsetFetch, BATCHED_VERSION);
        let groups = Vec::from_iter(samples.iter().map(|(id, sample)| (sample.coordinator, id.clone())));
        let requests =
            batches(groups, if is_batched { MAX_GROUPS_PER_REQUEST } else { 1 }, |ids| OffsetFetchRequest {
                group_id: ids[0].clone(),
                topics: None,
                groups: ids
                    .into_iter()
                    .map(|group_id| RequestGroup { group_id, topics: None, ..Default::default() })
                    .collect(),
                require_stable: false,
            });

        let results = self.links.send_each(&requests).await;
        let now = self.now();
        for ((broker, request), result) in requests.into_iter().zip(results) {
            let fetched = result.map(|response| committed_offsets(request.group_id, response));
            let fetched =
                fetched.inspect_err(|error| self.add_failure(Groups, broker, error)).unwrap_or_default();
            for (id, error_code, mut offsets) in fetched {
                // A partition without a committed offset is reported as -1.
                offsets.retain(|_, offset| *offset >= 0);
                match (error(error_code), samples.remove(&id)) {
                    (Some(code), _) => self.record_group_error(broker, id, code),
                    (None, Some(sample)) => {
                        self.cluster.record_group(now, id, GroupSample { offsets, ..sample });
                    }
                    (None, None) => {}
                }
            }
        }
    }

    /// If the query is about a topic, drops the groups that do not read it, so that they are not described
    /// again.
    fn forget_unrelated_groups(&mut self) {
        let Subject::Topic(topic) = &self.cluster.subject else { return };
        self.cluster.groups.retain(|id, group| {
            let topics = group.topics();
            // A classic group does not show its subscriptions during a rebalance, so keep a group of
            // consumers whose topics are unknown.
            let may_read_it = topics.contains(topic) || (topics.is_empty() && group.latest.commits_offsets);
            if !may_read_it {
                self.directory.coordinators.remove(id);
                self.directory.skipped.insert(id.clone(), None);
            }
            may_read_it
        });
    }

    /// Records a gap for each reason why some groups, or their progress, could not be examined.
    fn add_group_gaps(&mut self) {
        let mut by_reason = BTreeMap::<&str, Vec<String>>::new();
        for (id, reason) in self.directory.skipped.iter().filter_map(|(id, reason)| Some((id, (*reason)?))) {
            by_reason.entry(reason).or_default().push(quoted(id));
        }
        for (reason, ids) in by_reason {
            self.cluster.add_gap(Groups, format!("{reason} ({})", some_names(&ids)));
        }
        if self.directory.is_truncated {
            self.cluster.add_gap(
                Groups,
                format!("only {} groups were examined; name one with --group", self.max_groups()),
            );
        }

        let is_about_group = matches!(self.cluster.subject, Subject::Group(_));
        let is_group_found = is_about_group && self.cluster.groups.values().any(|group| group.is_current);
        let silent =
            Vec::from_iter(self.cluster.brokers.iter().filter(|(_, it)| !it.responds()).map(|(id, _)| *id));
        if !silent.is_empty() && !is_group_found {
            self.cluster
                .add_gap(Groups, format!("the groups on broker {} could not be listed", some_names(&silent)));
        }
        if is_about_group && self.cluster.groups.values().any(|group| !group.latest.commits_offsets) {
            self.cluster
                .add_gap(Groups, "the group commits no offsets, so its progress is unknown".to_owned());
        }
    }
}

/// Parses the state of a described group. `Dead` is an error, because older brokers report it for a missing
/// group.
fn group_state(error_code: i16, name: &str) -> Result<GroupState, ErrorCode> {
    if let Some(code) = error(error_code) {
        return Err(code);
    }
    match name {
        "Empty" => Ok(GroupState::Empty),
        "PreparingRebalance" => Ok(GroupState::PreparingRebalance),
        "CompletingRebalance" | "AwaitingSync" => Ok(GroupState::CompletingRebalance),
        "Assigning" => Ok(GroupState::Assigning),
        "Reconciling" => Ok(GroupState::Reconciling),
        "Stable" => Ok(GroupState::Stable),
        "Dead" => Err(ErrorCode::GroupIdNotFound),
        _ => Err(ErrorCode::UnknownServerError),
    }
}

/// Converts a group of the classic protocol, without its offsets. Such a group reports no epoch.
fn classic_sample(
    coordinator: BrokerId,
    group: describe_groups::DescribedGroup,
) -> Result<GroupSample, ErrorCode> {
    let mut members = BTreeMap::new();
    for described in group.members {
        let mut member = MemberSample {
            instance_id: described.group_instance_id,
            client_id: described.client_id,
            client_host: described.client_host,
            ..MemberSample::default()
        };
        if group.protocol_type == PROTOCOL_TYPE {
            let subscription = embedded::decode::<Subscription>(&described.member_metadata, false);
            member.subscribed = subscription.ok().map(|it| it.topics.into_iter().collect());
            let assignment =
                embedded::decode::<Assignment>(&described.member_assignment, false).unwrap_or_default();
            for topic in assignment.assigned_partitions {
                member.assigned.extend(topic.partitions.iter().map(|index| (topic.topic.clone(), *index)));
            }
        }
        members.insert(described.member_id, member);
    }

    Ok(GroupSample {
        coordinator,
        group_type: GroupType::Classic,
        state: group_state(group.error_code, &group.group_state)?,
        epoch: -1,
        // A group that only stores offsets has no protocol type.
        commits_offsets: [PROTOCOL_TYPE, ""].contains(&group.protocol_type.as_str()),
        members,
        offsets: Offsets::new(),
    })
}

/// Converts a group of the consumer protocol (KIP-848), without its offsets.
fn consumer_sample(
    coordinator: BrokerId,
    group: consumer_group_describe::DescribedGroup,
) -> Result<GroupSample, ErrorCode> {
    let mut members = BTreeMap::new();
    for described in group.members {
        let has_pattern = described.subscribed_topic_regex.is_some_and(|pattern| !pattern.is_empty());
        let topics = described.assignment.topic_partitions.iter();
        let assigned =
            topics.flat_map(|it| it.partitions.iter().map(|index| (it.topic_name.clone(), *index))).collect();
        let member = MemberSample {
            instance_id: described.instance_id,
            client_id: described.client_id,
            client_host: described.client_host,
            subscribed: (!has_pattern).then(|| described.subscribed_topic_names.into_iter().collect()),
            // A member stays in an earlier epoch until it has given up its revoked partitions.
            is_revoking: (0..group.assignment_epoch).contains(&described.member_epoch),
            assigned,
        };
        members.insert(described.member_id, member);
    }

    Ok(GroupSample {
        coordinator,
        group_type: GroupType::Consumer,
        state: group_state(group.error_code, &group.group_state)?,
        epoch: group.group_epoch,
        commits_offsets: true,
        members,
        offsets: Offsets::new(),
    })
}

/// Returns the id, error code and offsets of each group in the response. Before [`BATCHED_VERSION`], a
/// response is about `first_group` alone, and does not name it.
fn committed_offsets(first_group: String, response: OffsetFetchResponse) -> Vec<(String, i16, Offsets)> {
    if response.groups.is_empty() {
        let offsets = response.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|it| ((topic.name.clone(), it.partition_index), it.committed_offset))
        });
        return vec![(first_group, response.error_code, offsets.collect())];
    }

    let groups = response.groups.into_iter().map(|group| {
        let offsets = group.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|it| ((topic.name.clone(), it.partition_index), it.committed_offset))
        });
        (group.group_id, group.error_code, offsets.collect())
    });
    groups.collect()
}
