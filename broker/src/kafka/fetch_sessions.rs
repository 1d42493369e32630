//! Incremental fetch sessions for consumers (KIP-227), in which requests and responses list only changes. The
//! cache is bounded, and a client without a session sends full requests.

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

use super::cluster_view::TopicKey;
use super::item_limit::{Items, weight};

/// A session idle for this long may be evicted. This is a constant in Kafka too.
const EVICTABLE_AFTER: Duration = Duration::from_secs(120);
/// The most partitions in a session. A tiny request reads them all on a network thread, so a larger fetch
/// goes without a session.
const MAX_PARTITIONS: usize = 20_000;

/// One partition of a Fetch request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RequestedPartition {
    pub(crate) topic: TopicKey,
    pub(crate) params: FetchPartition,
    /// The high watermark and log start offset that its session has sent last.
    pub(crate) sent_offsets: Option<(i64, i64)>,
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

    /// Reads this partition first, and the others in cyclic order. A session has its own order.
    pub(crate) fn start_at(&mut self, topic: &TopicKey, partition: i32) {
        if let Context::Sessionless(wanted) | Context::Full(wanted) = self
            && let Some(first) =
                wanted.iter().position(|it| it.params.partition == partition && it.topic == *topic)
        {
            wanted.rotate_left(first);
        }
    }
}

/// The sessions of this broker.
#[derive(Debug)]
pub(crate) struct FetchSessions {
    slots: usize,
    sessions: Mutex<BTreeMap<i32, Slot>>,
}

#[derive(Debug)]
struct Slot {
    created: Mono,
    used: Mono,
    size: usize,
    session: Arc<Mutex<Session>>,
}

#[derive(Debug, Clone)]
pub(crate) struct Session {
    epoch: i32,
    by_id: bool,
    /// The place of each partition in `order`.
    partitions: BTreeMap<(TopicKey, i32), u64>,
    /// The read order. A partition that returned records moves to the end, for fairness.
    order: BTreeMap<u64, RequestedPartition>,
    next_place: u64,
}

impl FetchSessions {
    /// Creates a cache of at most `slots` sessions (`max.incremental.fetch.session.cache.slots`).
    pub(crate) fn new(slots: usize) -> FetchSessions {
        FetchSessions { slots, sessions: Mutex::default() }
    }

    /// Resolves the request's session. Epoch 0 is a full request that may open a session, -1 is a full
    /// request that closes one, and any other epoch continues one.
    pub(crate) fn enter(&self, now: Mono, version: i16, request: &FetchRequest) -> Context {
        let by_id = version >= 13;
        if request.session_epoch == 0 || request.session_epoch == -1 {
            if request.session_id != 0 {
                self.sessions.lock().remove(&request.session_id);
            }
            let wanted = listed(request, by_id);
            return if request.session_epoch == 0 {
                Context::Full(wanted)
            } else {
                Context::Sessionless(wanted)
            };
        }
        let id = request.session_id;
        let mut sessions = self.sessions.lock();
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
            drop(session);
            sessions.remove(&id);
            return Context::Sessionless(listed(request, by_id));
        }
        slot.used = now;
        slot.size = session.partitions.len();
        session.epoch = session.epoch.checked_add(1).unwrap_or(1);
        let wanted = session.wanted();
        drop(session);
        if is_too_large(&wanted) {
            sessions.remove(&id);
            return Context::Refused(ErrorCode::FetchSessionIdNotFound);
        }
        Context::Incremental { id, session: shared, wanted }
    }

    /// Opens a session after a full response. Returns its id, or 0 if it is too large or the cache is full.
    pub(crate) fn open<'a>(
        &self,
        now: Mono,
        by_id: bool,
        wanted: &[RequestedPartition],
        responses: impl IntoIterator<Item = &'a PartitionResponse>,
    ) -> i32 {
        if is_too_large(wanted) {
            return 0;
        }
        let mut session =
            Session { epoch: 1, by_id, partitions: BTreeMap::new(), order: BTreeMap::new(), next_place: 0 };
        for (wanted, response) in wanted.iter().zip(responses) {
            session.insert(wanted.clone());
            session.record_response(&wanted.topic, response);
        }
        let mut sessions = self.sessions.lock();
        if sessions.len() >= self.slots && !evict(&mut sessions, now, session.partitions.len()) {
            return 0;
        }
        let mut random = rand::rng();
        let id = loop {
            let id = random.random_range(1..i32::MAX);
            if !sessions.contains_key(&id) {
                break id;
            }
        };
        let size = session.partitions.len();
        sessions.insert(id, Slot { created: now, used: now, size, session: Arc::new(Mutex::new(session)) });
        id
    }

    /// Returns the partitions that a request would read, without changing its session.
    pub(crate) fn peek(&self, version: i16, request: &FetchRequest) -> Vec<RequestedPartition> {
        let by_id = version >= 13;
        let slot = (request.session_epoch > 0).then(|| self.sessions.lock());
        let session = slot.and_then(|it| Some(Arc::clone(&it.get(&request.session_id)?.session)));
        let Some(session) = session else { return listed(request, by_id) };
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

fn is_too_large(wanted: &[RequestedPartition]) -> bool {
    let weights = wanted.iter().map(|it| match &it.topic {
        TopicKey::Name(name) => weight(name, 1),
        TopicKey::Id(_) => 1,
    });
    weights.sum::<usize>() > MAX_PARTITIONS
}

/// Evicts the least recently used session if it is stale, otherwise a smaller one that is old enough.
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
    let mut topics = HashMap::new();
    let mut places: HashMap<(usize, i32), usize> = HashMap::with_capacity(count);
    for topic in &request.topics {
        let key =
            if by_id { TopicKey::Id(topic.topic_id) } else { TopicKey::Name(topic.topic.as_str().into()) };
        let next = topics.len();
        let topic_number = *topics.entry(key.clone()).or_insert(next);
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
    fn update(&mut self, request: &FetchRequest) {
        for wanted in listed(request, self.by_id) {
            match self.get_mut(&wanted.topic, wanted.params.partition) {
                Some(known) => known.params = wanted.params,
                None => self.insert(wanted),
            }
        }
        for topic in &request.forgotten_topics_data {
            let key = if self.by_id {
                TopicKey::Id(topic.topic_id)
            } else {
                TopicKey::Name(topic.topic.as_str().into())
            };
            for partition in &topic.partitions {
                if let Some(gone) = self.partitions.remove(&(key.clone(), *partition)) {
                    self.order.remove(&gone);
                }
            }
        }
    }

    fn get_mut(&mut self, topic: &TopicKey, partition: i32) -> Option<&mut RequestedPartition> {
        self.order.get_mut(self.partitions.get(&(topic.clone(), partition))?)
    }

    /// Adds a partition at the end of the order, or moves it there.
    fn insert(&mut self, wanted: RequestedPartition) {
        let place = self.next_place;
        self.next_place += 1;
        if let Some(previous) = self.partitions.insert((wanted.topic.clone(), wanted.params.partition), place)
        {
            self.order.remove(&previous);
        }
        self.order.insert(place, wanted);
    }

    fn wanted(&self) -> Vec<RequestedPartition> {
        self.order.values().cloned().collect()
    }

    /// Records a partition's response. Returns whether it must be sent, because it has records, an error, a
    /// new high watermark or log start offset, a diverging epoch or a preferred replica.
    pub(crate) fn record_response(&mut self, topic: &TopicKey, response: &PartitionResponse) -> bool {
        let Some(known) = self.get_mut(topic, response.partition_index) else { return true };
        let has_records = !response.records.is_empty();
        let has_failed = response.error_code != ErrorCode::None.code();
        let offsets = (response.high_watermark, response.log_start_offset);
        let include = has_records
            || has_failed
            || known.sent_offsets != Some(offsets)
            || response.preferred_read_replica != -1
            || response.diverging_epoch.end_offset != -1
            || response.diverging_epoch.epoch != -1;
        // The partition is sent again once its error clears.
        known.sent_offsets = (!has_failed).then_some(offsets);
        if has_records {
            let known = known.clone();
            self.insert(known);
        }
        include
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
                // Often all partitions are of one topic.
                let mut partitions =
                    Vec::with_capacity(1 + if topics.is_empty() { responses.size_hint().0 } else { 0 });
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
