//! Remembers the first and the latest offset that each connection of a client has fetched from a partition.
//! Such a pair is a *reading*. It distinguishes a consumer that has skipped records from one that has read
//! them, although both commit the same offset.

use std::collections::VecDeque;

use minikafka_model::Mono;
use minikafka_report::Reading;

/// How many connections of a client are tracked. The oldest is dropped first.
const MAX_CONNECTIONS: usize = 8;
/// How many partitions of a connection are tracked. Further ones are ignored: if a partition were evicted,
/// its next fetch would look like its first.
const MAX_PARTITIONS: usize = 16;

#[derive(Debug, Default)]
pub(super) struct Readings {
    /// Each connection's number and readings, oldest connection first. Each reading is paired with the time
    /// of its first fetch.
    connections: VecDeque<(u64, Vec<(Reading, Mono)>)>,
}

impl Readings {
    /// Records the positions of one Fetch request, each as a topic, a partition and an offset.
    pub(super) fn record<'a>(
        &mut self,
        now: Mono,
        connection: u64,
        fetches: impl Iterator<Item = (&'a str, i32, i64)>,
    ) {
        let index = match self.connections.binary_search_by_key(&connection, |(number, _)| *number) {
            Ok(index) => index,
            // This connection is older than all tracked ones. It may have been evicted, so its first offsets
            // are unknown.
            Err(0) if self.connections.len() == MAX_CONNECTIONS => return,
            Err(index) => {
                self.connections.insert(index, (connection, Vec::new()));
                index
            }
        };

        let (_, readings) = &mut self.connections[index];
        for (topic, partition, offset) in fetches.take(MAX_PARTITIONS) {
            let has_space = readings.len() < MAX_PARTITIONS;
            match readings.iter_mut().find(|(it, _)| it.partition == partition && it.topic == topic) {
                Some((reading, _)) => reading.latest_offset = offset,
                None if has_space => {
                    let topic = topic.to_owned();
                    let reading = Reading {
                        topic,
                        partition,
                        first_offset: offset,
                        started_ms_ago: 0,
                        latest_offset: offset,
                    };
                    readings.push((reading, now));
                }
                None => {}
            }
        }

        if self.connections.len() > MAX_CONNECTIONS {
            self.connections.pop_front();
        }
    }

    /// Returns the readings of the wanted topics, over all connections.
    pub(super) fn list(&self, now: Mono, is_wanted: impl Fn(&str) -> bool) -> Vec<Reading> {
        let all = self.connections.iter().flat_map(|(_, readings)| readings);
        let wanted = all.filter(|(reading, _)| is_wanted(&reading.topic));
        wanted
            .map(|(it, at)| Reading { started_ms_ago: now.since(*at).as_millis() as u64, ..it.clone() })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_that_was_dropped_does_not_start_again() {
        let mut readings = Readings::default();
        for offset in [0, 50] {
            for connection in 0..20 {
                readings.record(Mono(0), connection, (0..100).map(|partition| ("t", partition, offset)));
            }
        }
        let list = readings.list(Mono(0), |_| true);
        assert_eq!(list.len(), MAX_CONNECTIONS * MAX_PARTITIONS);
        assert!(list.iter().all(|it| (it.first_offset, it.latest_offset) == (0, 50)));
    }
}
