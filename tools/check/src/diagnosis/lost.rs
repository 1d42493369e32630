//! Works out which mistake of the application has lost a record.
//!
//! A record is lost if the application has moved past it, usually by committing a later offset, although
//! some of its output is missing. [`Loss`] collects the record's writes and that commit from the brokers'
//! request logs. Each of its rules recognises one mistake, and returns `None` if the evidence does not fit.
//! [`Evidence::lost`] tries the rules from the most specific to the most general, and takes the first match.
//!
//! An *instance* is one start of the application's process. Instances are numbered from 0.

use minikafka_model::Offset;
use minikafka_request_rules::LoggedRequest;

use super::advice::{
    ACKNOWLEDGE_AFTER_WRITE, CHECK_RESULTS, COMMIT_AFTER_WRITE, COMMIT_BY_HAND, COMMIT_WRITTEN_ON_REVOKE,
    FINISH_ON_REVOKE, FINISH_ON_SIGTERM, KEEP_IN_OUTBOX, LATE_OUTBOX, MARK_AFTER_WRITE, RESET_TO_EARLIEST,
    RETRY_OR_EXIT, SEEK_BACK, SEND_EACH_PARTITION_ALONE, SET_ACKS_ALL,
};
use super::{Evidence, ended_ms, finding, has_succeeded, unproven};
use crate::observation::Ending;
use crate::profile::{ACKS_ALL, Tracking, is_commit, is_write};
use crate::reader::RESULTS_TOPIC;
use crate::report::Finding;
use crate::scenario::Scenario;

/// A commit less than this long before the application exits is taken to be part of its shutdown.
const EXIT_MS: u64 = 3000;

/// The first successful commit beyond a record.
struct Commit<'a> {
    request: &'a LoggedRequest,
    offset: i64,
}

/// The evidence about one lost record.
struct Loss<'a> {
    evidence: &'a Evidence<'a>,
    number: u32,
    partition: i32,
    offset: Offset,
    /// A description of the record, such as "record 7 (offset 3 of in-0)".
    record: String,
    /// How the application moved past the record, such as "group g committed offset 5".
    moved_past: String,
    commit: Option<Commit<'a>>,
    /// The writes of the missing output, oldest first.
    writes: Vec<&'a LoggedRequest>,
}

impl Evidence<'_> {
    /// Names the mistake that has lost record `number`. Returns `None` if the cluster acknowledged the
    /// record's write with `acks=all`, in which case the application is not to blame.
    pub(crate) fn lost(&self, number: u32) -> Option<Finding> {
        let loss = self.loss(number);
        if let Some(finding) =
            loss.vanished().or_else(|| loss.started_elsewhere()).or_else(|| loss.unreplicated())
        {
            return Some(finding);
        }
        if loss.writes.last().is_some_and(|it| has_succeeded(it) && it.transactional_id.is_none()) {
            return None;
        }
        let specific = loss
            .unreadable_writes()
            .or_else(|| {
                self.lost_in_later_stage(number, &loss.describe_last_write(), loss.writes.last().copied())
            })
            .or_else(|| loss.without_offsets())
            .or_else(|| loss.left_in_outbox())
            .or_else(|| loss.skipped_after_restart())
            .or_else(|| loss.aborted())
            .or_else(|| loss.committed_on_exit())
            .or_else(|| loss.committed_on_revocation())
            .or_else(|| loss.failed_write());
        let finding = specific.unwrap_or_else(|| loss.never_written());
        Some(self.suspect_client_library(finding, &loss.writes, &loss.summary()))
    }

    /// Reports records that reached another output than in the baseline. That output may be where the
    /// application puts its failures, so this is only a warning.
    pub(crate) fn diverted(&self) -> Option<Finding> {
        let records = self.observation.history.acknowledged_in(self.observation.judged.clone());
        let mut diverted =
            records.filter(|(_, found)| found.total() == found.copies()).filter_map(|(number, found)| {
                let expected = self.reference.expected(number).filter(|it| found.fulfil(it))?;
                found
                    .shortfalls(expected)
                    .next()
                    .map(|_| format!("{} has {found} instead of {expected}", self.record(number)))
            });
        let evidence = format!("{}, and so have {} more", diverted.next()?, diverted.count());
        Some(unproven(
            "sent-elsewhere",
            evidence,
            &["if that output is meant for failures, name it with --dead-letter", CHECK_RESULTS],
        ))
    }

    /// Collects the evidence about a lost record.
    fn loss(&self, number: u32) -> Loss<'_> {
        let history = &self.observation.history;
        let (partition, offset) = history.position(number).expect("a lost record was acknowledged");
        let (found, expected) =
            history.outputs(number).zip(self.reference.expected(number)).expect("it was compared");
        let lacking: Vec<&str> = found.shortfalls(expected).collect();
        // One input record may have several outputs in a topic. The loss is partial if only some are missing.
        let is_partial = lacking.iter().any(|it| history.is_in(number, it));

        // Keep only the writes that could have prevented the loss. A write to a dead-letter topic counts only
        // if the record has no dead letter. A record that is lost despite its dead letter would not have been
        // saved by such a write.
        let is_unused_dead_letter_topic =
            |topic| self.options.dead_letters.contains(topic) && found.total() == found.copies();
        let is_missing_from = |topic| {
            is_unused_dead_letter_topic(topic)
                || lacking.contains(&String::as_str(topic))
                || self.has_missed_stage(number, topic)
        };
        let mut writes = self.writes(number);
        writes.retain(|it| it.topics.iter().any(is_missing_from));
        if is_partial {
            // The successful writes carried the outputs that did arrive, so they are irrelevant. The
            // exception is a write without `acks=all`, which may have vanished with a killed leader.
            let may_be_gone =
                |it: &LoggedRequest| it.acks != Some(ACKS_ALL) && self.scenario == Scenario::LeaderKilled;
            writes.retain(|it| !has_succeeded(it) || may_be_gone(it));
        }

        // The description names the missing destination if that is not obvious.
        let other_topic = writes
            .last()
            .filter(|write| !is_write(write, self.options))
            .and_then(|write| write.topics.first());
        let record = match (self.record(number), other_topic, lacking.first()) {
            (record, Some(topic), _) => format!("{record} for {topic}"),
            (record, ..) if is_partial => format!("a part of {record}"),
            (record, _, Some(&RESULTS_TOPIC)) if found.total() > 0 => format!("{record} for the results"),
            (record, _, Some(topic)) if found.total() > 0 => format!("{record} for {topic}"),
            (record, ..) => record,
        };
        let commit = self.commit_beyond(partition, offset);
        let moved_past = match (self.profile().tracking, &commit) {
            (Tracking::Acknowledgements, _) => "the application acknowledged it".to_owned(),
            (Tracking::Output, _) => "the application went on with later records".to_owned(),
            (Tracking::ShareGroup, _) => "the share group has settled it".to_owned(),
            (Tracking::Offsets, Some(Commit { request, offset })) => {
                format!("group {} committed offset {offset}", request.group.as_deref().unwrap_or_default())
            }
            (Tracking::Offsets, None) => {
                format!("the application committed offset {}", self.observation.position[&partition])
            }
        };
        Loss { evidence: self, number, partition, offset, record, moved_past, commit, writes }
    }

    /// The earliest successful commit of an offset greater than `offset` in this input partition.
    fn commit_beyond(&self, partition: i32, offset: Offset) -> Option<Commit<'_>> {
        let beyond = self.observation.requests.iter().filter(|it| has_succeeded(it)).filter_map(|request| {
            let mut commits = request.commits.iter().filter(|it| it.topic == self.options.input);
            let offset = commits.find(|it| it.partition == partition && it.offset > offset.0)?.offset;
            Some(Commit { request, offset })
        });
        beyond.min_by_key(|it| it.request.time_ms)
    }
}

impl Loss<'_> {
    /// The index of the instance that last tried to write the record, or that ran when it was fed.
    fn owning_instance(&self) -> usize {
        let observation = self.evidence.observation;
        let fed_ms = observation.fed_ms.range(..=self.number).next_back().map_or(0, |(_, time)| *time);
        observation.instance_at(self.writes.last().map_or(fed_ms, |it| it.time_ms))
    }

    /// The index of the instance that committed past the record.
    fn committer(&self) -> Option<usize> {
        Some(self.evidence.observation.instance_at(self.commit.as_ref()?.request.time_ms))
    }

    /// How the instance that committed past the record ended, and at what Unix time.
    fn end_of_committer(&self) -> Option<(Ending, u64)> {
        self.evidence.observation.instances.get(self.committer()?)?.end
    }

    /// Whether a fault killed the instance that committed the record. The kill of a stuck instance does not
    /// count, because it came long after the commit.
    fn was_killed(&self) -> bool {
        matches!(self.end_of_committer(), Some((Ending::Killed, _)))
            && self.evidence.observation.stall.is_none()
    }

    /// Describes what happened to the record's last write.
    fn describe_last_write(&self) -> String {
        let record = &self.record;
        match self.writes.last() {
            None => format!("{record} was never written"),
            Some(LoggedRequest { error: Some(error), .. }) => {
                format!("the write of {record} was rejected with {error}")
            }
            Some(write) if write.executed => format!("the transaction of {record} was aborted"),
            Some(_) => format!("the write of {record} was in flight when its instance ended"),
        }
    }

    fn summary(&self) -> String {
        format!("{}, and {}", self.describe_last_write(), self.moved_past)
    }

    /// Matches a record that `--results` printed earlier, and no longer does.
    fn vanished(&self) -> Option<Finding> {
        let observation = self.evidence.observation;
        let is_gone = observation.ever_in_results.contains(&self.number)
            && !observation.history.is_in(self.number, RESULTS_TOPIC);
        let candidates = &[
            "after a restart, append to the results instead of overwriting or emptying them",
            "if --results prints what is not stored for good yet, commit only once it is",
        ];
        is_gone.then(|| {
            unproven(
                "results-vanished",
                format!("{} was in the results, and is gone", self.record),
                candidates,
            )
        })
    }

    /// Matches a record that was skipped because the group had no offset for its partition: either the group
    /// id changed with a restart, or the partition is new.
    fn started_elsewhere(&self) -> Option<Finding> {
        let Evidence { options, observation, .. } = self.evidence;
        if observation.profile.tracking != Tracking::Offsets {
            return None;
        }
        let commit = self.commit.as_ref()?;
        // Both cases need a restart, so the commit cannot come from the first instance.
        let committer = self.committer().filter(|it| *it > 0)?;

        // The group id changed if the earlier instances committed to or joined only other groups. (Only a
        // join has a rebalance timeout.) That explains the loss unless this instance or a later one tried to
        // write the record, or its last write succeeded.
        let earlier =
            observation.requests.iter().filter(|it| observation.instance_at(it.time_ms) < committer);
        let mut groups = earlier
            .filter(|it| is_commit(it, options) || it.rebalance_timeout_ms.is_some())
            .filter_map(|it| it.group.as_ref());
        if let Some(old) = groups.clone().min()
            && groups.all(|it| Some(it) != commit.request.group.as_ref())
            && self.writes.last().is_none_or(|it| !has_succeeded(it) && self.owning_instance() < committer)
        {
            let evidence = format!("{}; before its restart, the application had group {old}", self.summary());
            return Some(finding("group-id-changes", evidence, "use the same group.id at every start"));
        }

        // Otherwise the record may be in the added partition, whose index is `options.partitions`. The
        // consumer started after the record if nothing up to it in that partition has output.
        let history = &observation.history;
        let is_earlier = |number: &u32| {
            history
                .position(*number)
                .is_some_and(|(index, offset)| index == self.partition && offset <= self.offset)
        };
        let was_skipped =
            self.writes.is_empty() && !(0..=self.number).filter(is_earlier).any(|it| history.is_output(it));
        (self.partition == options.partitions && was_skipped).then(|| {
            let evidence = format!("the application began to read the added partition after {}", self.record);
            finding("reset-to-latest", evidence, RESET_TO_EARLIEST)
        })
    }

    /// Matches a record whose last write had `acks=0`, or succeeded with `acks=1`.
    fn unreplicated(&self) -> Option<Finding> {
        let Self { record, moved_past, .. } = self;
        let last = self.writes.last()?;
        match last.acks? {
            0 => Some(finding(
                "acks-0",
                format!("{record} was sent with acks=0 and not stored, and {moved_past}"),
                SET_ACKS_ALL,
            )),
            1 if has_succeeded(last) => {
                let broker = last.broker;
                let evidence = format!(
                    "broker {broker} alone acknowledged {record} (acks=1) and then failed, and {moved_past}"
                );
                Some(finding("acks-1", evidence, "set acks=all"))
            }
            _ => None,
        }
    }

    /// Matches if no logged write can be attributed to any record. The brokers look for record ids in the raw
    /// bytes, so they find none if the output has to be decoded first.
    fn unreadable_writes(&self) -> Option<Finding> {
        let Evidence { options, observation, .. } = self.evidence;
        let is_unreadable =
            options.decodes_output() && observation.requests.iter().all(|it| it.records.is_empty());
        let candidates: &[&str] = match observation.profile.acks.iter().all(|acks| *acks == ACKS_ALL) {
            true if self.evidence.scenario == Scenario::LeaderMoved => {
                &[SEND_EACH_PARTITION_ALONE, CHECK_RESULTS]
            }
            true => &[CHECK_RESULTS, SEEK_BACK, COMMIT_BY_HAND],
            false => &["set acks=all", CHECK_RESULTS, SEEK_BACK, COMMIT_BY_HAND],
        };
        let evidence = format!(
            "{} is missing, and {}; to trace its writes, the id must also be in the output's key or a header",
            self.record, self.moved_past
        );
        (is_unreadable && !observation.profile.written.is_empty())
            .then(|| unproven("output-missing", evidence, candidates))
    }

    /// Matches every loss of an application that is not judged by a consumer group's offsets.
    fn without_offsets(&self) -> Option<Finding> {
        let observation = self.evidence.observation;
        Some(match observation.profile.tracking {
            Tracking::Offsets => return None,
            // The application may keep the record in its own storage (an outbox) and send it later. Only the
            // command of `--pending` could rule that out.
            Tracking::Acknowledgements if self.evidence.options.pending.is_none() => unproven(
                "acknowledged-before-write",
                self.summary(),
                &[ACKNOWLEDGE_AFTER_WRITE, KEEP_IN_OUTBOX, LATE_OUTBOX],
            ),
            Tracking::Acknowledgements if observation.pending.is_empty() && observation.pending_lines > 0 => {
                unproven(
                    "acknowledged-before-write",
                    format!(
                        "{}; --pending printed {} lines, none with an id",
                        self.summary(),
                        observation.pending_lines
                    ),
                    &[
                        "let --pending print the ids as text, not as hex or base64",
                        ACKNOWLEDGE_AFTER_WRITE,
                        KEEP_IN_OUTBOX,
                    ],
                )
            }
            Tracking::Acknowledgements => finding(
                "acknowledged-before-write",
                format!("{}; --pending does not list it", self.summary()),
                "store each record before acknowledging it, and keep it until its write has succeeded with acks=all",
            ),
            Tracking::ShareGroup => unproven(
                "settled-without-output",
                self.summary(),
                &[
                    "check the delivery result before acknowledging; without explicit mode, the next poll acknowledges",
                    "release a record whose write has failed, instead of accepting or rejecting it",
                    "retry in place: a record that is released too often reaches share.delivery.count.limit",
                ],
            ),
            Tracking::Output if observation.instances.len() > 1 => unproven(
                "position-not-stored",
                format!("{} after a restart", self.summary()),
                &[
                    "use a group.id and commit after each write, instead of starting at the end of the input",
                    "if it stores its own offsets, do so after the write, and start an unknown partition at its beginning",
                ],
            ),
            Tracking::Output => finding(
                "delivery-error-ignored",
                self.summary(),
                "check each write's result, and retry or go back after a failure",
            ),
        })
    }

    /// Matches a record that may still wait in an outbox: storage in which the application keeps committed
    /// records until it has written them. An outbox is assumed if a later instance writes a record that an
    /// earlier one had already committed.
    fn left_in_outbox(&self) -> Option<Finding> {
        let Evidence { options, observation, .. } = self.evidence;
        let next_start_ms = observation.instances.get(self.committer()? + 1)?.started_ms;
        let (earlier, later): (Vec<_>, Vec<_>) = observation
            .requests
            .iter()
            .filter(|it| has_succeeded(it))
            .partition(|it| it.time_ms < next_start_ms);

        // Transactional commits are left out: after an abort, writing their records again is normal.
        let commits = earlier.iter().filter(|it| it.transactional_id.is_none()).flat_map(|it| &it.commits);
        let committed = commits
            .filter(|it| it.topic == options.input)
            .map(|it| (it.partition, Offset(it.offset)))
            .collect();
        let mut written_later = later.iter().flat_map(|it| &it.records);
        let has_outbox = written_later.any(|number| observation.history.is_committed(*number, &committed));

        let has_one_stage = observation.routes.consumed.is_empty();
        (has_outbox && has_one_stage && options.pending.is_none()).then(|| {
            unproven(
                "commit-before-write",
                self.summary(),
                &[COMMIT_AFTER_WRITE, KEEP_IN_OUTBOX, LATE_OUTBOX],
            )
        })
    }

    /// Matches if a later instance got the record again, and committed it without a write.
    fn skipped_after_restart(&self) -> Option<Finding> {
        // If there is no write at all, the committing instance may simply have ended before writing it.
        let may_have_died_with_it = self.writes.is_empty() && self.end_of_committer().is_some();
        // In the zombie scenario two instances run at once, so the time does not identify the committer.
        let is_ambiguous = self.evidence.scenario == Scenario::Zombie;
        (self.committer()? > self.owning_instance() && !may_have_died_with_it && !is_ambiguous).then(|| {
            unproven(
                "skipped-after-restart",
                format!("{}; the next instance did not write it, and {}", self.describe_last_write(), self.moved_past),
                &[
                    MARK_AFTER_WRITE,
                    "if it seeks at its start, go to the committed offset, or store that position after the write",
                    CHECK_RESULTS,
                ],
            )
        })
    }

    /// Matches a record whose last write was in a transaction, which must then have been aborted.
    fn aborted(&self) -> Option<Finding> {
        let Self { record, moved_past, .. } = self;
        self.writes.last()?.transactional_id.as_ref()?;
        Some(if self.evidence.profile().plain_commits {
            finding(
                "offsets-outside-transaction",
                format!("{moved_past} outside the transaction of {record}, which was aborted"),
                "commit offsets only with sendOffsetsToTransaction, and turn off automatic commits",
            )
        } else {
            finding(
                "no-rewind-after-abort",
                format!(
                    "the transaction of {record} was aborted, the record was not written again, and {moved_past}"
                ),
                "after an abort, seek back to the committed offsets or restart",
            )
        })
    }

    /// Matches a commit after SIGTERM, or between a failed write and the exit that soon followed.
    fn committed_on_exit(&self) -> Option<Finding> {
        let committed_ms = self.commit.as_ref()?.request.time_ms;
        let had_failed =
            self.writes.last().is_some_and(|it| it.error.is_some() && ended_ms(it) <= committed_ms);
        match self.end_of_committer()? {
            (Ending::Terminated, signal_ms) if signal_ms <= committed_ms => Some(finding(
                "commit-on-exit",
                format!("{} after SIGTERM", self.summary()),
                FINISH_ON_SIGTERM,
            )),
            (Ending::Exited, exit_ms) if had_failed && exit_ms < committed_ms + EXIT_MS => Some(finding(
                "commit-on-exit",
                format!("{} as the application exited", self.summary()),
                "commit manually, and not after a failed write: with automatic commits, closing the consumer commits too",
            )),
            _ => None,
        }
    }

    /// Matches if the commit was made during a rebalance in which the application began to commit records
    /// whose writes were still failing.
    fn committed_on_revocation(&self) -> Option<Finding> {
        let committed_ms = self.commit.as_ref()?.request.time_ms;
        let rebalances = &self.evidence.observation.rebalances_ahead_ms;
        rebalances.iter().any(|rebalance| rebalance.contains(&committed_ms)).then(|| {
            unproven(
                "dropped-in-rebalance",
                format!("{} in a rebalance, while the output was failing", self.summary()),
                &[COMMIT_WRITTEN_ON_REVOKE, COMMIT_AFTER_WRITE],
            )
        })
    }

    /// Matches a record that was sent, and whose last write has either failed or was still in flight.
    fn failed_write(&self) -> Option<Finding> {
        let Self { record, moved_past, .. } = self;
        let first = self.writes.first()?;
        let last = self.writes.last()?;
        let was_committed_early = self.commit.as_ref().is_some_and(|it| it.request.time_ms < ended_ms(first));

        Some(match &last.error {
            Some(_) if self.was_killed() => unproven(
                "commit-before-write",
                format!("{}; the application was killed before a retry had succeeded", self.summary()),
                &[COMMIT_AFTER_WRITE, CHECK_RESULTS, LATE_OUTBOX],
            ),
            Some(_) if was_committed_early => unproven(
                "delivery-error-ignored",
                format!("{moved_past} before {}", self.describe_last_write()),
                &[
                    "wait for each delivery result before committing or returning from the handler",
                    COMMIT_BY_HAND,
                ],
            ),
            Some(_) => unproven(
                "delivery-error-ignored",
                format!("{moved_past} after {}", self.describe_last_write()),
                &[CHECK_RESULTS, SEEK_BACK, COMMIT_BY_HAND],
            ),
            None if self.commit_follows_later_write() => finding(
                "commit-skips-unfinished",
                format!(
                    "{moved_past} when a later record had been written, while the write of {record} was still in flight"
                ),
                "commit by hand, and only up to the lowest offset whose write has not succeeded yet",
            ),
            None => {
                let evidence = format!(
                    "{moved_past} while the write of {record} was in flight, and the application died"
                );
                finding("commit-before-write", evidence, COMMIT_AFTER_WRITE)
            }
        })
    }

    /// Whether the commit was for a later record that had been written successfully. For example, offset 8 is
    /// committed once the record at 7 is written, although the lost record at 5 is still in flight.
    fn commit_follows_later_write(&self) -> bool {
        let Some(Commit { request, offset }) = &self.commit else { return false };
        let history = &self.evidence.observation.history;
        let position = Some((self.partition, Offset(offset - 1)));
        let last = (self.number + 1..history.next_number()).find(|it| history.position(*it) == position);
        last.into_iter()
            .flat_map(|it| self.evidence.writes(it))
            .any(|it| has_succeeded(it) && ended_ms(it) <= request.time_ms)
    }

    /// The finding for a record without any write. The injected fault decides which cause is likeliest.
    fn never_written(&self) -> Finding {
        let Self { record, moved_past, .. } = self;
        let profile = self.evidence.profile();
        let evidence = format!("{moved_past}, but {record} was never written");
        match self.evidence.scenario {
            Scenario::Tombstone | Scenario::MalformedInput => unproven(
                "bad-record-drops-others",
                format!("{evidence}, although only another record was bad"),
                &["catch the error for each record, and not around a batch or a worker", COMMIT_BY_HAND],
            ),
            Scenario::DestinationFailed if !self.was_killed() => unproven(
                "destination-error-ignored",
                format!("{evidence}: it came while the destination failed"),
                &[RETRY_OR_EXIT, SEEK_BACK, COMMIT_BY_HAND],
            ),
            Scenario::Rebalance if !self.was_killed() => unproven(
                "dropped-in-rebalance",
                format!("{evidence}: it came during a rebalance"),
                &[FINISH_ON_REVOKE, COMMIT_BY_HAND],
            ),
            // A broker does not read the writes that follow a failed one on its connection.
            _ if profile.acks.contains(&0) => unproven(
                "acks-0",
                format!(
                    "{moved_past}, but {record} never reached a broker, which a producer with acks=0 cannot notice"
                ),
                &[SET_ACKS_ALL, COMMIT_AFTER_WRITE],
            ),
            _ if self.end_of_committer().is_some() => {
                finding("commit-before-write", evidence, COMMIT_AFTER_WRITE)
            }
            Scenario::Throttled => unproven(
                "backpressure-ignored",
                format!("{moved_past}, but {record} was dropped while the producer was throttled"),
                &["wait when the producer's buffer is full", CHECK_RESULTS, SEEK_BACK],
            ),
            Scenario::Outage | Scenario::ClusterOutage | Scenario::TooFewReplicas
                if !profile.written.is_empty() =>
            {
                unproven(
                    "delivery-error-ignored",
                    format!("{evidence}: it came while writes failed"),
                    &[CHECK_RESULTS, SEEK_BACK, COMMIT_BY_HAND],
                )
            }
            _ => unproven(
                "commit-before-write",
                evidence,
                &[
                    COMMIT_AFTER_WRITE,
                    SEEK_BACK,
                    "wait when a queue is full, and exit when a worker has died",
                ],
            ),
        }
    }
}
