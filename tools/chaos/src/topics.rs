//! The topics of the workload.

use std::time::Duration;

use minikafka_client::NewTopic;

/// Has no retention, and records older than the default retention, which a broker must never apply to it.
pub(crate) const ARCHIVE: &str = "archive";
/// Has two replicas, so one fault takes it below `min.insync.replicas` with batches in flight.
pub(crate) const PAIR: &str = "pair";
/// Is reassigned again and again.
pub(crate) const MOVING: &str = "moving";
/// Has a retention of a few seconds.
pub(crate) const EXPIRING: &str = "expiring";
/// Is written in transactions, which also commit offsets to a group of this name.
pub(crate) const TRANSACTIONAL: &str = "transactional";
pub(crate) const TRANSACTIONAL_PARTITIONS: i32 = SPREAD.len() as i32;
/// Is left to the user's own clients.
pub(crate) const EXTERNAL: &str = "external";

const SPREAD: &[&[i32]] = &[&[1, 2, 3], &[2, 3, 1], &[3, 1, 2]];

#[derive(Debug, Clone)]
pub(crate) struct TopicSpec {
    pub(crate) name: String,
    /// The initial replicas of each partition.
    pub(crate) assignment: &'static [&'static [i32]],
    pub(crate) producers: u16,
    pub(crate) retention: Option<Duration>,
    /// How far in the past the records' timestamps are.
    pub(crate) record_age: Duration,
}

impl TopicSpec {
    fn new(name: &str, assignment: &'static [&'static [i32]]) -> Self {
        Self { name: name.to_owned(), assignment, producers: 1, retention: None, record_age: Duration::ZERO }
    }

    /// The topics that exist when the faults begin.
    pub(crate) fn initial() -> [Self; 6] {
        [
            Self { producers: 2, record_age: Duration::from_hours(8 * 24), ..Self::new(ARCHIVE, SPREAD) },
            Self::new(PAIR, &[&[1, 2]]),
            Self::new(MOVING, &[&[2, 3]]),
            Self { retention: Some(Duration::from_secs(10)), ..Self::new(EXPIRING, &[&[3, 2, 1]]) },
            Self { producers: 0, ..Self::new(EXTERNAL, SPREAD) },
            Self::temporary(0),
        ]
    }

    pub(crate) fn transactional() -> Self {
        Self { producers: 0, ..Self::new(TRANSACTIONAL, SPREAD) }
    }

    /// A topic that is deleted under load. Names are not reused, because a delayed request that names the
    /// old topic would legitimately reach the new one.
    pub(crate) fn temporary(generation: u32) -> Self {
        Self::new(&format!("temporary-{generation}"), &[&[3, 1, 2]])
    }

    pub(crate) fn request(&self) -> NewTopic {
        let topic = NewTopic::new(&self.name);
        let topic = match self.retention {
            Some(time) => {
                topic.config("retention.ms", time.as_millis().to_string()).config("segment.ms", "2000")
            }
            None => topic.config("retention.ms", "-1").config("segment.ms", "20000"),
        };
        (0..).zip(self.assignment).fold(topic, |topic, (index, ids)| topic.assign(index, ids.iter().copied()))
    }
}
