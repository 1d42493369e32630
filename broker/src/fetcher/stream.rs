//! The loop of a fetcher thread: send the follower's log ends, wait for records, append them, repeat.
//!
//! A broker has `num.replica.fetchers` such threads for each leader, and `pool.rs` assigns their partitions.
//! One request covers all partitions of the thread. The thread appends the records of the response and only
//! then sends the next request, which also acknowledges them. With `minikafka.replica.fetch.max.in.flight`,
//! several such cycles overlap.

use minikafka_model::{Offset, TopicPartition};
use minikafka_node::platform::current_thread_cpu;
use minikafka_proto::replica::{FetchResponse, PartitionData};
use minikafka_replication::Next;

use super::append::Appender;
use super::connection::{Event, LeaderConnection, StreamEnd};
use super::inbox::Command;
use super::received::ReceivedPartitions;
use super::session::FetchSession;
use super::state::Fetcher;

/// An open stream to a leader.
pub(super) struct LeaderStream {
    connection: LeaderConnection,
    session: FetchSession,
    /// How many complete responses have arrived.
    response_count: u64,
    /// What has arrived of the next one.
    received: ReceivedPartitions,
}

impl LeaderStream {
    /// Connects and opens a stream whose first request lists all of the fetcher's partitions.
    pub(super) async fn open(fetcher: &Fetcher) -> Result<LeaderStream, StreamEnd> {
        let mut session = FetchSession::new(fetcher);
        let connection = LeaderConnection::open(fetcher, || {
            for partition in &fetcher.partitions {
                session.add(*partition);
            }
            session.next_request(fetcher.context.clock.mono())
        })
        .await?;
        Ok(LeaderStream { connection, session, response_count: 0, received: ReceivedPartitions::default() })
    }

    /// Fetches until the stream ends or the thread stops. Also returns the number of responses received.
    pub(super) async fn run(mut self, fetcher: &mut Fetcher) -> (StreamEnd, u64) {
        loop {
            if let Err(end) = self.step(fetcher).await {
                return (end, self.response_count);
            }
        }
    }

    /// Sends the requests that are due, then waits for one event and handles it.
    async fn step(&mut self, fetcher: &mut Fetcher) -> Result<(), StreamEnd> {
        self.connection.check(fetcher)?;

        let now = fetcher.context.clock.mono();
        self.session.poll(now);
        while let Some(request) = self.session.next_request(now) {
            self.connection.send(fetcher, &request);
        }
        fetcher.traffic.times.lock().enter(fetcher.context.clock.mono(), self.session.state());
        match self.connection.next_event(fetcher, self.session.next_wake(now)).await? {
            Event::Response(response) => self.handle_response(fetcher, response)?,
            Event::Bounds { partition, generation, bounds } => {
                if let Some(next) = Appender::new(fetcher).apply_bounds(partition, generation, bounds) {
                    self.advance(partition, next, None);
                }
            }
            Event::Commands => self.handle_commands(fetcher)?,
            Event::Timer => {}
        }
        Ok(())
    }

    /// Appends the records in one message. A large response has several messages, and `last` marks its end.
    fn handle_response(&mut self, fetcher: &Fetcher, response: FetchResponse) -> Result<(), StreamEnd> {
        let is_last = response.last;
        if is_last {
            self.session.response_complete();
            self.response_count += 1;
        } else {
            self.session.response_continues();
        }

        let mut appender = Appender::new(fetcher);
        let result =
            response.partitions.into_iter().try_for_each(|data| self.handle_partition(&mut appender, data));

        // Even if a partition was malformed, the held batches of the earlier partitions must be appended.
        self.append_held(&mut appender);

        if is_last {
            let fetch = std::mem::take(&mut self.received).summary(self.session.is_throttle_used_up());
            fetcher.traffic.times.lock().record_fetch(
                fetcher.context.clock.mono(),
                fetch,
                current_thread_cpu,
            );
        }
        result
    }

    /// Appends one partition's data, unless it responds to an outdated fetch.
    fn handle_partition(
        &mut self,
        appender: &mut Appender<'_>,
        data: PartitionData,
    ) -> Result<(), StreamEnd> {
        let partition = data.key()?;
        let leader_end = Offset(data.log_end_offset);

        // If a message lists a partition twice, the earlier batches go first.
        if appender.holds(partition) {
            self.append_held(appender);
        }

        let is_current = self.session.receive(partition, &data);
        if !is_current {
            return Ok(());
        }
        let has_records = !data.batches.is_empty();
        let next = appender.append(partition, data)?;
        if has_records {
            self.received
                .add(partition, matches!(next, Some(Next::Fetch(fetch)) if fetch.position < leader_end));
        }
        if let Some(next) = next {
            self.advance(partition, next, Some(leader_end));
        }
        Ok(())
    }

    /// Appends the batches that were held until their new leader epoch is checkpointed.
    fn append_held(&mut self, appender: &mut Appender<'_>) {
        for (partition, next, leader_end) in appender.append_held() {
            self.advance(partition, next, Some(leader_end));
        }
    }

    /// Passes the replica's next step to the session, and requests the leader's log bounds if it needs them.
    fn advance(&mut self, partition: TopicPartition, next: Next, leader_end: Option<Offset>) {
        self.session.advance(partition, next, leader_end);
        if let Next::RequestBounds { leader_epoch, generation, .. } = next {
            self.connection.request_bounds(partition, leader_epoch, generation);
        }
    }

    /// Adds and removes partitions as the manager has ordered. Ends the stream if the thread must stop or has
    /// no partitions left.
    fn handle_commands(&mut self, fetcher: &mut Fetcher) -> Result<(), StreamEnd> {
        let Some(commands) = fetcher.inbox.take() else { return Err(StreamEnd::Stop) };

        fetcher.apply_commands(&commands);
        for command in commands {
            match command {
                Command::Fetch(partition) => self.session.add(partition),
                Command::Remove(partition) => self.session.remove(partition),
                Command::Stop => {}
            }
        }

        if fetcher.partitions.is_empty() { Err(StreamEnd::Stop) } else { Ok(()) }
    }
}
