//! Detects an application that still commits or acknowledges its input, but no longer produces output for it.
//!
//! Its offsets look healthy, so this module watches the output instead. It also watches the *inner topics*,
//! which the application writes and consumes itself, because a later stage may be the one that has stopped.

use std::ops::Range;
use std::time::Duration;

use minikafka_history::Outputs;

use super::Trial;
use crate::error::Error;
use crate::observation::{Stall, Symptom};
use crate::wait::{wait_while_advancing, wait_within};

/// With `--filter`, output is overdue once the current run of dropped records is more than this many times as
/// long as the longest earlier one.
const SUSPICIOUS_GAP: u32 = 10;
/// A producer has recovered when it acknowledges this many rounds (one record for each key) in a row.
const ACKNOWLEDGED_ROUNDS: u32 = 4;

impl Trial<'_> {
    /// Whether a producer that acknowledged everything in the baseline still refuses some records after
    /// `--drain`. A client that is broken for one partition refuses only some records, so this does not show
    /// as a stall.
    pub(super) async fn keeps_refusing(&self) -> bool {
        let round = self.options.keys();
        let first = self.context.next_number();
        // The last round may still wait for its responses.
        let answered = || first..self.context.next_number() - round;
        let has_refusal = || {
            let recent =
                first.max(answered().end.saturating_sub(ACKNOWLEDGED_ROUNDS * round))..answered().end;
            self.context.records().history.acknowledged_in(recent.clone()).count() < recent.len()
        };
        let has_recovered = async || answered().len() as u32 >= ACKNOWLEDGED_ROUNDS * round && !has_refusal();
        self.profile.acknowledges_all
            && !wait_within(self.options.drain, has_recovered).await
            && has_refusal()
    }

    /// Like [`Trial::find_halt`], but after a stall it restarts the application to see whether that helps.
    pub(super) async fn watch_output(&self, first: u32, judged: &Range<u32>) -> Result<Option<Stall>, Error> {
        let Some(stall) = self.find_halt(first, judged).await else { return Ok(None) };
        self.restart_stuck(stall.duration).await?;
        let cured_by_restart = self.find_halt(first, judged).await.is_none();
        Ok(Some(Stall { cured_by_restart, ..stall }))
    }

    /// Waits until the later stages have finished the judged records, and a record from `first` on is
    /// delivered. Returns the stall if that does not happen.
    pub(super) async fn find_halt(&self, first: u32, judged: &Range<u32>) -> Option<Stall> {
        let limit = self.stall_limit(self.missing(judged).len() as u32);
        let crashes = self.supervisor.crashes.get();

        // The order of the stages is unknown, so one pass over the inner topics may follow the records
        // through only one stage. With n topics, n passes cover any order.
        let inner_topics: Vec<_> = self.profile.targets.inner_topics().collect();
        for topic in inner_topics.repeat(inner_topics.len()) {
            if let Some(stall) = self.find_stall_in(topic, judged, limit).await {
                return Some(stall);
            }
        }

        // A task that sends stored records may be backing off after the fault. Give it at least `--drain`, as
        // for any other missing output.
        let limit = limit.max(self.options.drain);
        let unfinished = || self.owes_output(first).then(|| self.replayed(first));
        if wait_while_advancing(limit, unfinished).await {
            return None;
        }
        let symptom =
            if self.makes_only_dead_letters(first) { Symptom::OnlyDeadLetters } else { Symptom::OutputEnded };
        let waiting = self.context.records().history.acknowledged_in(first..u32::MAX).count() as u32;
        Some(Stall { symptom, waiting, ..self.stall(limit, crashes) })
    }

    /// Waits for the consumers of an inner topic while judged records lack output, and returns the stall if
    /// they stop. A missing record is not lost while a group has yet to commit it.
    pub(super) async fn find_stall_in(
        &self,
        topic: &str,
        judged: &Range<u32>,
        limit: Duration,
    ) -> Option<Stall> {
        let crashes = self.supervisor.crashes.get();
        let _ = self.read_ends().await;
        let ends = self.ends_of(topic);
        let unfinished = || {
            let behind = self.behind(topic, &ends);
            let missing = self.missing(judged).len();
            let may_lack_output = missing > 0 || self.lacks_reference(judged);
            (may_lack_output && !behind.is_empty()).then_some((behind, missing))
        };
        if wait_while_advancing(limit, unfinished).await {
            return None;
        }
        Some(Stall {
            symptom: Symptom::InnerTopicWaits(topic.to_owned()),
            waiting: self.lag(topic, &ends),
            partitions: self.behind(topic, &ends).into_keys().collect(),
            ..self.stall(limit, crashes)
        })
    }

    /// The records that have all their output, and no more dead letters than without a fault.
    pub(super) fn delivered(&self) -> Vec<u32> {
        let dead_letters = |outputs: &Outputs| outputs.total() - outputs.copies();
        let history = &self.context.records().history;
        let delivered = history.acknowledged_in(0..u32::MAX).filter(|(number, found)| {
            let is_usual = |usual| found.fulfil(usual) && dead_letters(found) <= dead_letters(usual);
            found.copies() > 0 && self.plan.reference.expected(*number).is_none_or(is_usual)
        });
        delivered.map(|(number, _)| number).collect()
    }

    /// Whether output is overdue: earlier records were delivered, but none from `first` on, although at least
    /// one of those should have output. The runs without faults say which should. For a record that they did
    /// not cover, output is expected unless `--filter` is set and the gap is still plausible.
    fn owes_output(&self, first: u32) -> bool {
        let delivered = self.delivered();
        let Some(last) = delivered.last().filter(|last| **last < first) else { return false };

        let longest_gap = delivered.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or(u32::MAX);
        let is_due = |number: u32| match self.plan.reference.expected(number) {
            Some(usual) => usual.copies() > 0,
            None if self.options.filter => (number - last) / SUSPICIOUS_GAP > longest_gap,
            None => true,
        };
        self.context.records().history.acknowledged_in(first..u32::MAX).any(|(number, _)| is_due(number))
    }

    /// Whether records from `first` on have become dead letters, while none is delivered although one should
    /// be.
    pub(super) fn makes_only_dead_letters(&self, first: u32) -> bool {
        let history = &self.context.records().history;
        self.owes_output(first)
            && history.acknowledged_in(first..u32::MAX).any(|(_, it)| it.total() > it.copies())
    }
}
