//! Incremental fetch sessions for consumers (KIP-227), in which requests and responses list only changes. The
//! cache is bounded, and a client without a session sends full requests.
//!
//! ```text
//! Request                                   Response
//! id 0, epoch 0:  partitions A, B and C     id 7: A with records, B, C
//! id 7, epoch 1:  A, at its new offset      id 7: only B, which has new records
//! id 7, epoch 2:  B, and forget C           id 7: no partition, because none has changed
//! id 7, epoch -1                            id 0: the session is closed
//! ```
//!
//! The Fetch handler calls [`FetchSessions::enter`] before it reads. Afterwards it calls
//! [`FetchSessions::open`] for a full request, or [`Session::record_response`] for an incremental one.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;
use std::time::Duration;

use foldhash::{HashMap, HashMapExt};
use minikafka_model::{ErrorCode, Mono, Uuid};
use minikafka_wire::fetch::{FetchPartition, FetchRequest, PartitionResponse, TopicResponse};
use parking_lot::Mutex;
use rand::RngExt;

use super::cluster_view::{TopicKey, topic_key};
use super::item_limit::{Items, weight};

/// First version of Fetch that identifies topics by id (KIP-516).
pub(super) const TOPIC_IDS: i16 = 13;
/// The session id of a request or response without a session.
pub(super) const NO_SESSION: i32 = 0;
/// The epoch of a full request that wants a new session.
const INITIAL_EPOCH: i32 = 0;
/// The epoch of the first incremental request of a session.
const FIRST_INCREMENTAL_EPOCH: i32 = 1;
/// The epoch of a full request that wants no session.
const FINAL_EPOCH: i32 = -1;
/// A session idle for this long may be evicted. This is a constant in Kafka too.
const EVICTABLE_AFTER: Duration = Duration::from_secs(120);
/// The most partitions in a session. Even a tiny incremental request makes a network thread go through all of
/// them, so a fetch with more partitions gets no session.
const MAX_PARTITIONS: usize = 20_000;

/// One partition of a Fetch request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RequestedPartition {
    pub(crate) topic: TopicKey,
    pub(crate) params: FetchPartition,
    /// The offsets in the session's last response for this partition. `None` without a session, before the
    /// first response, and after an error.
    pub(crate) sent_offsets: Option<SentOffsets>,
}

/// The offsets whose change puts a partition into an incremental response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SentOffsets {
    pub(crate) high_watermark: i64,
    pub(crate) log_start: i64,
}

/// The partitions of a Fetch request, merged with its session.
#[derive(Debug)]
pub(crate) enum Context {
    /// A full request without a session.
    Sessionless(Vec<RequestedPartition>),
    /// A full request that may open a session.
    Full(Vec<RequestedPartition>),
    /// An incremental request. The session supplies the partitions that it omits.
    Incremental { id: i32, session: Arc<Mutex<Session>>, wanted: Vec<RequestedPartition> },
    /// A session error that fails the entire request.
    Refused(ErrorCode),
}

impl Context {
    /// The partitions to be read.
    pub(crate) fn wanted(&self) -> &[RequestedPartition] {
        match self {
            Context::Sessionless(wanted) | Context::Full(wanted) | Context::Incremental { wanted, .. } => {
                wanted
            }
            Context::Refused(_) => &[],
        }
    }

    /// Rotates the partitions of a full request so that this one is read first. An incremental request keeps
    /// the order of its session.
    pub(crate) fn start_at(&mut self, topic: &TopicKey, partition: i32) {
        let is_first =
            |wanted: &RequestedPartition| wanted.params.partition == partition && wanted.topic == *topic;
        if let Context::Sessionless(wanted) | Context::Full(wanted) = self
            && let Some(first) = wanted.iter().position(is_first)
        {
            wanted.rotate_left(first);
        }
    }
}

/// The sessions of this broker.
#[derive(Debug)]
pub(crate) struct FetchSessions {
    /// The maximum number of sessions.
    slots: usize,
    /// The sessions by id. Lock order: this lock first, then a session's.
    sessions: Mutex<BTreeMap<i32, Slot>>,
}

/// A session, with the fields that eviction reads without locking the session.
#[derive(Debug)]
struct Slot {
    created: Mono,
    /// When its last valid request arrived.
    used: Mono,
    /// Its number of partitions.
    size: usize,
    session: Arc<Mutex<Session>>,
}

/// The partitions that one consumer fetches, and what it has been sent about each.
#[derive(Debug, Clone)]
pub(crate) struct Session {
    /// The epoch that the next request must have.
    epoch: i32,
    /// Whether its requests identify topics by id. A session cannot change between ids and names.
    by_id: bool,
    /// The place of each partition in `order`.
    partitions: BTreeMap<(TopicKey, i32), u64>,
    /// The read order. A partition that returned records moves to the end, for fairness.
    order: BTreeMap<u64, RequestedPartition>,
    /// The next key for `order`. It is greater than all keys in use.
    next_place: u64,
}

impl FetchSessions {
    /// Creates a cache of at most `slots` sessions (`max.incremental.fetch.session.cache.slots`).
    pub(crate) fn new(slots: usize) -> FetchSessions {
        FetchSessions { slots, sessions: Mutex::default() }
    }

    /// Resolves the request's session. A full request closes the session that it names. An incremental one
    /// updates its session's partitions and advances the epoch.
    ///
    /// A session that grows too large is dropped. FETCH_SESSION_ID_NOT_FOUND then makes the client send a
    /// full request.
    pub(crate) fn enter(&self, now: Mono, version: i16, request: &FetchRequest) -> Context {
        let by_id = version >= TOPIC_IDS;
        let is_full = matches!(request.session_epoch, INITIAL_EPOCH | FINAL_EPOCH);
        if is_full && request.session_id != NO_SESSION {
            self.sessions.lock().remove(&request.session_id);
        }

        match request.session_epoch {
            INITIAL_EPOCH => Context::Full(listed(request, by_id)),
            FINAL_EPOCH => Context::Sessionless(listed(request, by_id)),
            _ => self.enter_incremental(now, by_id, request),
        }
    }

    fn enter_incremental(&self, now: Mono, by_id: bool, request: &FetchRequest) -> Context {
        let id = request.session_id;
        let mut sessions = self.sessions.lock();
        // Drop the session of an oversized request. Merging it would hold the cache's lock for too long.
        if request.items() > MAX_PARTITIONS {
            sessions.remove(&id);
        }
        let Some(slot) = sessions.get_mut(&id) else {
            return Context::Refused(ErrorCode::FetchSessionIdNotFound);
        };

        let shared = Arc::clone(&slot.session);
        let mut session = shared.lock();
        if session.epoch != request.session_epoch {
            return Context::Refused(ErrorCode::InvalidFetchSessionEpoch);
        }
        if session.by_id != by_id {
            return Context::Refused(ErrorCode::FetchSessionTopicIdError);
        }

        session.update(request);
        if session.partitions.is_empty() {
            // As in Kafka, forgetting the last partition closes the session.
            drop(session);
            sessions.remove(&id);
            return Context::Sessionless(listed(request, by_id));
        }

        slot.used = now;
        slot.size = session.partitions.len();
        // The epoch wraps around to 1, because 0 and -1 mean a full request.
        session.epoch = session.epoch.checked_add(1).unwrap_or(FIRST_INCREMENTAL_EPOCH);
        let wanted = session.wanted();
        drop(session);

        if is_too_large(&wanted) {
            sessions.remove(&id);
            return Context::Refused(ErrorCode::FetchSessionIdNotFound);
        }
        Context::Incremental { id, session: shared, wanted }
    }

    /// Opens a session after a full response, which has one entry for each of `wanted`. Returns the session's
    /// id, or [`NO_SESSION`] if the session would be too large or the cache is full.
    pub(crate) fn open<'a>(
        &self,
        now: Mono,
        by_id: bool,
        wanted: &[RequestedPartition],
        responses: impl IntoIterator<Item = &'a PartitionResponse>,
    ) -> i32 {
        if is_too_large(wanted) {
            return NO_SESSION;
        }

        let mut session = Session {
            epoch: FIRST_INCREMENTAL_EPOCH,
            by_id,
            partitions: BTreeMap::new(),
            order: BTreeMap::new(),
            next_place: 0,
        };
        for (wanted, response) in wanted.iter().zip(responses) {
            debug_assert_eq!(
                wanted.params.partition, response.partition_index,
                "a full response has every partition, in order"
            );
            session.insert(wanted.clone());
            session.record_response(&wanted.topic, response);
        }

        let mut sessions = self.sessions.lock();
        let size = session.partitions.len();
        if sessions.len() >= self.slots && !evict(&mut sessions, now, size) {
            return NO_SESSION;
        }
        debug_assert!(sessions.len() < self.slots, "a new session takes a free slot");

        let id = unused_id(&sessions);
        sessions.insert(id, Slot { created: now, used: now, size, session: Arc::new(Mutex::new(session)) });
        id
    }

    /// Returns the partitions that a request would read, without changing its session. Fault injection
    /// matches its rules against them.
    pub(crate) fn peek(&self, version: i16, request: &FetchRequest) -> Vec<RequestedPartition> {
        let session = if request.session_epoch > INITIAL_EPOCH {
            self.sessions.lock().get(&request.session_id).map(|slot| Arc::clone(&slot.session))
        } else {
            None
        };
        let Some(session) = session else { return listed(request, version >= TOPIC_IDS) };

        let mut session = session.lock().clone();
        session.update(request);
        session.wanted()
    }

    /// Returns the number of sessions and their total number of partitions.
    pub(crate) fn size(&self) -> (usize, usize) {
        let sessions = self.sessions.lock();
        (sessions.len(), sessions.values().map(|slot| slot.size).sum())
    }

    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.sessions.lock().len()
    }
}

/// Picks an unused session id. As in Kafka, ids are random, so that a client cannot guess another client's.
fn unused_id(sessions: &BTreeMap<i32, Slot>) -> i32 {
    let mut random = rand::rng();
    loop {
        let id = random.random_range(1..i32::MAX);
        if !sessions.contains_key(&id) {
            return id;
        }
    }
}

/// Whether these partitions are too many for a session. Those with an overlong topic name count extra.
fn is_too_large(wanted: &[RequestedPartition]) -> bool {
    let weights = wanted.iter().map(|partition| match &partition.topic {
        TopicKey::Name(name) => weight(name, 1),
        TopicKey::Id(_) => 1,
    });
    weights.sum::<usize>() > MAX_PARTITIONS
}

/// Frees a slot for a new session with `size` partitions, and returns whether it could.
///
/// It evicts the least recently used session if that has been idle for `EVICTABLE_AFTER`. Otherwise it evicts
/// the smallest session with fewer than `size` partitions, because a larger session saves more. Sessions
/// younger than `EVICTABLE_AFTER` are spared, or clients would keep evicting each other.
fn evict(sessions: &mut BTreeMap<i32, Slot>, now: Mono, size: usize) -> bool {
    let idle = sessions
        .iter()
        .min_by_key(|(_, slot)| slot.used)
        .filter(|(_, slot)| now.since(slot.used) > EVICTABLE_AFTER);
    let smaller = || {
        sessions
            .iter()
            .filter(|(_, slot)| slot.size < size && now.since(slot.created) > EVICTABLE_AFTER)
            .min_by_key(|(_, slot)| slot.size)
    };

    match idle.or_else(smaller).map(|(id, _)| *id) {
        Some(id) => sessions.remove(&id).is_some(),
        None => false,
    }
}

/// Returns the request's partitions in order. For a repeated partition, the last parameters win.
fn listed(request: &FetchRequest, by_id: bool) -> Vec<RequestedPartition> {
    let count = request.topics.iter().map(|topic| topic.partitions.len()).sum();
    let mut wanted: Vec<RequestedPartition> = Vec::with_capacity(count);
    // Numbering the topics saves hashing a name for each partition.
    let mut topic_numbers = HashMap::new();
    // The position in `wanted`, by topic number and partition.
    let mut places: HashMap<(usize, i32), usize> = HashMap::with_capacity(count);

    for topic in &request.topics {
        let key = topic_key(by_id, &topic.topic, topic.topic_id);
        let next_number = topic_numbers.len();
        let topic_number = *topic_numbers.entry(key.clone()).or_insert(next_number);

        for params in &topic.partitions {
            match places.entry((topic_number, params.partition)) {
                Entry::Occupied(place) => wanted[*place.get()].params = params.clone(),
                Entry::Vacant(place) => {
                    place.insert(wanted.len());
                    wanted.push(RequestedPartition {
                        topic: key.clone(),
                        params: params.clone(),
                        sent_offsets: None,
                    });
                }
            }
        }
    }
    wanted
}

impl Session {
    /// Adds or updates the partitions that an incremental request lists, and removes those that it forgets.
    fn update(&mut self, request: &FetchRequest) {
        for wanted in listed(request, self.by_id) {
            match self.get_mut(&wanted.topic, wanted.params.partition) {
                Some(known) => known.params = wanted.params,
                None => self.insert(wanted),
            }
        }

        for topic in &request.forgotten_topics_data {
            let key = topic_key(self.by_id, &topic.topic, topic.topic_id);
            for partition in &topic.partitions {
                if let Some(place) = self.partitions.remove(&(key.clone(), *partition)) {
                    self.order.remove(&place);
                }
            }
        }
        self.assert_one_place_each();
    }

    /// Checks that `partitions` and `order` agree. A partition without a place would never be read, and one
    /// with two would be delivered twice.
    fn assert_one_place_each(&self) {
        debug_assert_eq!(
            self.partitions.len(),
            self.order.len(),
            "each partition has one place in the order"
        );
    }

    fn get_mut(&mut self, topic: &TopicKey, partition: i32) -> Option<&mut RequestedPartition> {
        self.order.get_mut(self.partitions.get(&(topic.clone(), partition))?)
    }

    /// Adds a partition at the end of the order, or moves it there.
    fn insert(&mut self, wanted: RequestedPartition) {
        let place = self.next_place;
        self.next_place += 1;

        let key = (wanted.topic.clone(), wanted.params.partition);
        if let Some(previous) = self.partitions.insert(key, place) {
            self.order.remove(&previous);
        }
        self.order.insert(place, wanted);
        self.assert_one_place_each();
    }

    /// The partitions in read order.
    fn wanted(&self) -> Vec<RequestedPartition> {
        self.order.values().cloned().collect()
    }

    /// Records a partition's response. Returns whether it must be sent, because it has records, an error, a
    /// new high watermark or log start offset, a diverging epoch or a preferred replica.
    pub(crate) fn record_response(&mut self, topic: &TopicKey, response: &PartitionResponse) -> bool {
        // An overlapping request may have forgotten the partition meanwhile.
        let Some(known) = self.get_mut(topic, response.partition_index) else { return true };

        let has_records = !response.records.is_empty();
        let has_failed = response.error_code != ErrorCode::None.code();
        let offsets =
            SentOffsets { high_watermark: response.high_watermark, log_start: response.log_start_offset };
        // These fields are -1 unless they are set.
        let has_preferred_replica = response.preferred_read_replica != -1;
        let has_diverged = response.diverging_epoch.end_offset != -1 || response.diverging_epoch.epoch != -1;
        let must_send = has_records
            || has_failed
            || known.sent_offsets != Some(offsets)
            || has_preferred_replica
            || has_diverged;

        // The partition is sent again once its error clears.
        known.sent_offsets = if has_failed { None } else { Some(offsets) };
        if has_records {
            // It is read last next time, so that it cannot use up `max_bytes` in every response.
            let known = known.clone();
            self.insert(known);
        }
        must_send
    }
}

/// Groups consecutive partition responses by topic, preserving their order.
pub(crate) fn by_topic(
    responses: impl IntoIterator<Item = (impl Borrow<TopicKey>, PartitionResponse)>,
) -> Vec<TopicResponse> {
    let mut topics: Vec<TopicResponse> = Vec::new();
    let mut responses = responses.into_iter();
    while let Some((key, response)) = responses.next() {
        let (name, id) = match key.borrow() {
            TopicKey::Name(name) => (&**name, Uuid::ZERO),
            TopicKey::Id(id) => ("", *id),
        };

        match topics.last_mut() {
            Some(last) if last.topic == name && last.topic_id == id => last.partitions.push(response),
            _ => {
                // Often all partitions are of one topic, so the first gets capacity for all.
                let expected_others = if topics.is_empty() { responses.size_hint().0 } else { 0 };
                let mut partitions = Vec::with_capacity(1 + expected_others);
                partitions.push(response);
                topics.push(TopicResponse { topic: name.to_owned(), topic_id: id, partitions });
            }
        }
    }
    topics
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use minikafka_wire::fetch::{FetchTopic, ForgottenTopic};

    use super::*;

    const T: Uuid = Uuid(7);

    fn fetch_request(id: i32, epoch: i32, partitions: &[(i32, i64)]) -> FetchRequest {
        let partitions: Vec<_> = partitions
            .iter()
            .map(|(p, offset)| FetchPartition {
                partition: *p,
                fetch_offset: *offset,
                ..FetchPartition::default()
            })
            .collect();
        let topics = if partitions.is_empty() {
            vec![]
        } else {
            vec![FetchTopic { topic_id: T, partitions, ..FetchTopic::default() }]
        };
        FetchRequest { session_id: id, session_epoch: epoch, topics, ..FetchRequest::default() }
    }

    fn response(partition: i32, high_watermark: i64, records: &'static [u8]) -> PartitionResponse {
        PartitionResponse {
            partition_index: partition,
            high_watermark,
            log_start_offset: 0,
            records: Bytes::from_static(records).into(),
            ..PartitionResponse::default()
        }
    }

    fn opened(sessions: &FetchSessions, partitions: &[(i32, i64)]) -> i32 {
        let Context::Full(wanted) = sessions.enter(Mono(0), 16, &fetch_request(0, 0, partitions)) else {
            panic!("full")
        };
        let responses: Vec<_> = partitions.iter().map(|(p, _)| response(*p, 3, b"data")).collect();
        sessions.open(Mono(0), true, &wanted, &responses)
    }

    fn refusal(context: &Context) -> Option<ErrorCode> {
        match context {
            Context::Refused(code) => Some(*code),
            _ => None,
        }
    }

    #[test]
    fn incremental_responses_contain_only_changes() {
        let sessions = FetchSessions::new(10);
        let id = opened(&sessions, &[(0, 0), (1, 0)]);
        assert_ne!(id, 0);
        let context = sessions.enter(Mono(0), 16, &fetch_request(id, 1, &[(0, 3)]));
        let Context::Incremental { session, wanted, .. } = context else { panic!("{context:?}") };
        assert_eq!(
            wanted.iter().map(|w| (w.params.partition, w.params.fetch_offset)).collect::<Vec<_>>(),
            [(0, 3), (1, 0)]
        );
        let mut session = session.lock();
        let topic = TopicKey::Id(T);
        assert!(!session.record_response(&topic, &response(0, 3, b"")), "nothing new");
        assert!(session.record_response(&topic, &response(0, 4, b"")), "another high watermark");
        assert!(session.record_response(&topic, &response(0, 4, b"more")), "records");
        let failed = PartitionResponse { error_code: 6, high_watermark: -1, ..response(1, -1, b"") };
        assert!(session.record_response(&topic, &failed));
        assert!(session.record_response(&topic, &failed), "an error is always included");
        assert_eq!(
            session.wanted().iter().map(|w| w.params.partition).collect::<Vec<_>>(),
            [1, 0],
            "a partition that returned records is read last"
        );
    }

    #[test]
    fn invalid_requests_leave_the_session_unchanged() {
        let sessions = FetchSessions::new(10);
        let id = opened(&sessions, &[(0, 0)]);
        let enter = |version, request: FetchRequest| sessions.enter(Mono(0), version, &request);
        assert_eq!(
            refusal(&enter(16, fetch_request(id ^ 1, 1, &[]))),
            Some(ErrorCode::FetchSessionIdNotFound)
        );
        assert_eq!(refusal(&enter(16, fetch_request(id, 5, &[]))), Some(ErrorCode::InvalidFetchSessionEpoch));
        assert_eq!(refusal(&enter(12, fetch_request(id, 1, &[]))), Some(ErrorCode::FetchSessionTopicIdError));
        assert_eq!(refusal(&enter(16, fetch_request(id, 1, &[]))), None);
        assert_eq!(
            refusal(&enter(16, fetch_request(id, 1, &[]))),
            Some(ErrorCode::InvalidFetchSessionEpoch),
            "an epoch is valid once"
        );
        assert!(
            matches!(enter(16, fetch_request(id, -1, &[(0, 0)])), Context::Sessionless(w) if w.len() == 1)
        );
        assert_eq!(
            refusal(&enter(16, fetch_request(id, 2, &[]))),
            Some(ErrorCode::FetchSessionIdNotFound),
            "closed"
        );
    }

    #[test]
    fn forgetting_the_last_partition_closes_the_session() {
        let sessions = FetchSessions::new(10);
        let id = opened(&sessions, &[(0, 0)]);
        let mut request = fetch_request(id, 1, &[]);
        request.forgotten_topics_data =
            vec![ForgottenTopic { topic_id: T, partitions: vec![0], ..ForgottenTopic::default() }];
        assert!(matches!(sessions.enter(Mono(0), 16, &request), Context::Sessionless(w) if w.is_empty()));
        assert_eq!(sessions.len(), 0);
    }

    #[test]
    #[cfg(debug_assertions)]
    #[should_panic(expected = "one place in the order")]
    fn a_partition_may_not_lose_its_place() {
        let sessions = FetchSessions::new(10);
        let id = opened(&sessions, &[(0, 0), (1, 0)]);
        sessions.sessions.lock()[&id].session.lock().order.pop_first();
        sessions.enter(Mono(0), 16, &fetch_request(id, 1, &[]));
    }

    #[test]
    fn the_cache_is_bounded() {
        let sessions = FetchSessions::new(2);
        let (first, second) = (opened(&sessions, &[(0, 0)]), opened(&sessions, &[(0, 0)]));
        assert!(first != 0 && second != 0);
        assert_eq!(opened(&sessions, &[(0, 0), (1, 0)]), 0, "both are young");
        let late = Mono(0).after(EVICTABLE_AFTER + Duration::from_secs(1));
        assert!(matches!(
            sessions.enter(late, 16, &fetch_request(first, 1, &[])),
            Context::Incremental { .. }
        ));
        let Context::Full(wanted) = sessions.enter(late, 16, &fetch_request(0, 0, &[(0, 0)])) else {
            panic!("full")
        };
        assert_ne!(sessions.open(late, true, &wanted, &[response(0, 3, b"")]), 0);
        assert_eq!(sessions.len(), 2);
        assert_eq!(
            refusal(&sessions.enter(late, 16, &fetch_request(second, 1, &[]))),
            Some(ErrorCode::FetchSessionIdNotFound),
            "the idle session was evicted"
        );
    }
}
