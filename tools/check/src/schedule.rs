//! A *schedule* lists the faults of one run, with their targets and timing. `--schedule` has this syntax:
//!
//! ```text
//! commit-failed:group=billing,outage:topic=out:after=300ms:for=4000ms:with=sigterm
//! ```

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde::{Deserialize, Serialize};

use crate::fault_target::Target;
use crate::scenario::Scenario;

pub(crate) const MAX_OUTAGE: Duration = Duration::from_secs(30 * 60);
/// The characters that are percent-encoded in a target's name, because a group's name may contain the
/// separators.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'*');

/// Faults that follow each other. The cluster is healed after each.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Schedule {
    /// The faults in their order. There is at least one.
    pub(crate) steps: Vec<Step>,
}

/// One fault, with its target and its timing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Step {
    pub(crate) fault: Scenario,
    /// `None` for a fault of the entire cluster, the process or the destination.
    pub(crate) target: Option<Target>,
    /// For `fallback-rejected`: the topic that the application writes to after the target has failed.
    pub(crate) fallback: Option<String>,
    /// How long the input flows before the fault. With `None`, the application is idle when it begins.
    pub(crate) after: Option<Duration>,
    /// How long the fault lasts after it has hit. `None` selects the fault's default.
    pub(crate) duration: Option<Duration>,
    pub(crate) interruption: Option<Interruption>,
}

/// What happens to the application before a fault ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Interruption {
    /// SIGKILL. It comes early if the application commits or acknowledges more than it has stored.
    Kill,
    Sigterm,
    /// A rebalance. A kill follows if it makes the application commit more than it has stored.
    Rebalance,
    /// The application is stopped before the fault, and started again while the fault lasts.
    Start,
}

impl Interruption {
    fn name(self) -> &'static str {
        match self {
            Self::Kill => "kill",
            Self::Sigterm => "sigterm",
            Self::Rebalance => "rebalance",
            Self::Start => "start",
        }
    }
}

impl Scenario {
    /// The interruptions that this fault allows. There are none unless it holds or fails the output, and
    /// leaves the application running.
    pub(crate) fn interruptions(self) -> &'static [Interruption] {
        match self {
            Self::WriteRejected | Self::TooFewReplicas | Self::Outage | Self::DestinationFailed => {
                &[Interruption::Kill, Interruption::Sigterm, Interruption::Rebalance]
            }
            Self::ClusterOutage => &[Interruption::Kill, Interruption::Sigterm, Interruption::Start],
            Self::FallbackRejected => &[Interruption::Kill, Interruption::Sigterm],
            Self::WriteRetried
            | Self::LeaderKilled
            | Self::Throttled
            | Self::Rebalance
            | Self::TokenExpired => &[Interruption::Kill],
            _ => &[],
        }
    }

    /// Whether a schedule may say how long it lasts.
    pub(crate) fn has_duration(self) -> bool {
        matches!(
            self,
            Self::WriteRejected
                | Self::TooFewReplicas
                | Self::Outage
                | Self::ClusterOutage
                | Self::DestinationFailed
                | Self::FallbackRejected
                | Self::KillBeforeWrite
                | Self::KillWhileBlocked
                | Self::WriteHeld
        )
    }

    /// Whether the fault may occur twice in a schedule, because healing undoes all that it has changed.
    pub(crate) fn is_repeatable(self) -> bool {
        !matches!(self, Self::Zombie | Self::AbortedInput | Self::PartitionsAdded | Self::Throttled)
    }

    /// Whether the fault must be the only one of its schedule. An application may halt at bad input, and
    /// tokens that expire within seconds would disturb every other fault.
    pub(crate) fn runs_alone(self) -> bool {
        self.has_bad_input() || self == Self::TokenExpired
    }
}

impl Step {
    pub(crate) fn new(fault: Scenario, target: Option<Target>) -> Self {
        Self { fault, target, fallback: None, after: None, duration: None, interruption: None }
    }

    pub(crate) fn lasting(&self, duration: Duration) -> Self {
        Self { duration: Some(duration), ..self.clone() }
    }

    pub(crate) fn with(&self, interruption: Interruption) -> Self {
        Self { interruption: Some(interruption), ..self.clone() }
    }

    pub(crate) fn topic(&self) -> Option<&String> {
        match &self.target {
            Some(Target::Topic(name)) => Some(name),
            _ => None,
        }
    }
}

impl Schedule {
    pub(crate) fn faults(&self) -> impl Iterator<Item = Scenario> {
        self.steps.iter().map(|step| step.fault)
    }

    /// Returns a schedule of the first `count` steps, but at least one.
    pub(crate) fn truncated(&self, count: usize) -> Self {
        Self { steps: self.steps[..count.max(1)].to_vec() }
    }
}

impl From<Step> for Schedule {
    fn from(step: Step) -> Self {
        Self { steps: vec![step] }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.fault.name())?;
        if let Some(target) = &self.target {
            write!(f, ":{}={}", target.kind(), utf8_percent_encode(target.name(), ESCAPED))?;
        }
        if let Some(topic) = &self.fallback {
            write!(f, ":fallback={topic}")?;
        }
        if let Some(after) = self.after {
            write!(f, ":after={}ms", after.as_millis())?;
        }
        if let Some(duration) = self.duration {
            write!(f, ":for={}ms", duration.as_millis())?;
        }
        if let Some(interruption) = self.interruption {
            write!(f, ":with={}", interruption.name())?;
        }
        Ok(())
    }
}

impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.steps.iter().map(Step::to_string).collect::<Vec<_>>().join(","))
    }
}

/// Why a value of `--schedule` cannot be parsed.
#[derive(Debug, thiserror::Error)]
pub enum InvalidSchedule {
    #[error("{0:?} is no fault; use one of {names}", names = Scenario::names())]
    Fault(String),
    #[error("{0:?} is none of topic=, group=, transactional-id=, fallback=, after=, for= and with=")]
    Key(String),
    #[error("{0:?} needs a time of at most 30m, such as 500ms or 10s")]
    Time(String),
    #[error("{0} does not take {1:?}; remove it")]
    Unsupported(&'static str, String),
    #[error("{0} has two targets; give each a step of its own, after a comma")]
    TwoTargets(&'static str),
    #[error("{0} can occur only once in a schedule")]
    Repeated(&'static str),
    #[error("{0} must be the only fault of its schedule")]
    NotAlone(&'static str),
}

impl FromStr for Step {
    type Err = InvalidSchedule;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut parts = text.split(':').map(str::trim);
        let name = parts.next().unwrap_or_default();
        let fault = Scenario::named(name).ok_or_else(|| InvalidSchedule::Fault(name.to_owned()))?;

        let mut step = Self::new(fault, None);
        for part in parts {
            let (key, value) = part.split_once('=').unwrap_or_default();
            let value = percent_decode_str(value).decode_utf8_lossy().into_owned();
            let unsupported = || InvalidSchedule::Unsupported(fault.name(), part.to_owned());
            let time = || match minikafka_command::duration(&value) {
                Ok(time) if time <= MAX_OUTAGE => Ok(time),
                _ => Err(InvalidSchedule::Time(part.to_owned())),
            };
            match key {
                "topic" | "group" | "transactional-id" if step.target.is_some() => {
                    return Err(InvalidSchedule::TwoTargets(fault.name()));
                }
                "topic" => step.target = Some(Target::Topic(value)),
                "group" => step.target = Some(Target::Group(value)),
                "transactional-id" => step.target = Some(Target::TransactionalId(value)),
                "fallback" if fault == Scenario::FallbackRejected => step.fallback = Some(value),
                "after" => step.after = Some(time()?),
                "for" if fault.has_duration() => step.duration = Some(time()?),
                "with" => {
                    let interruption = fault.interruptions().iter().find(|it| it.name() == value);
                    step.interruption = Some(*interruption.ok_or_else(unsupported)?);
                }
                "fallback" | "for" => return Err(unsupported()),
                _ => return Err(InvalidSchedule::Key(part.to_owned())),
            }
        }
        Ok(step)
    }
}

impl FromStr for Schedule {
    type Err = InvalidSchedule;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let schedule = Self { steps: text.split(',').map(str::parse).collect::<Result<_, _>>()? };
        for fault in schedule.faults() {
            if fault.runs_alone() && schedule.steps.len() > 1 {
                return Err(InvalidSchedule::NotAlone(fault.name()));
            }
            if !fault.is_repeatable() && schedule.faults().filter(|it| *it == fault).count() > 1 {
                return Err(InvalidSchedule::Repeated(fault.name()));
            }
        }
        Ok(schedule)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_name_of_a_group_survives_its_text() {
        let group = Target::Group("a,b:c=d %41 $(x) 'é'\n".to_owned());
        let schedule = Schedule::from(Step::new(Scenario::Rebalance, Some(group)));
        assert_eq!(schedule.to_string().parse::<Schedule>().unwrap(), schedule);
    }

    #[test]
    fn a_schedule_that_cannot_run_is_refused() {
        for (text, problem) in [
            ("", "is no fault"),
            ("outage,", "is no fault"),
            ("outage:out", "none of topic="),
            ("outage:for=soon", "needs a time"),
            ("outage:after=2h", "at most 30m"),
            ("outage:topic=a:topic=b", "two targets"),
            ("zombie:for=1s", "does not take"),
            ("cluster-outage:with=rebalance", "does not take"),
            ("outage:with=start", "does not take"),
            ("zombie,outage,zombie", "only once"),
            ("outage,tombstone", "the only fault"),
        ] {
            let error = text.parse::<Schedule>().unwrap_err().to_string();
            assert!(error.contains(problem), "{text}: {error}");
        }
    }
}
