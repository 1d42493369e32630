//! Parses `--accept`, which excuses a known mistake of the application. `accepted.rs` applies it to a report.

use std::fmt;
use std::str::FromStr;

use crate::mistakes::MISTAKES;
use crate::scenario::Scenario;

/// A value of `--accept`: `[SCENARIO/]MISTAKE[@TARGET]=REASON`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Acceptance {
    pub(crate) scenario: Option<Scenario>,
    pub(crate) mistake: String,
    /// The name of a topic, a group or a transactional id.
    pub(crate) target: Option<String>,
    pub(crate) reason: String,
}

/// Why a value of `--accept` cannot be parsed.
#[derive(Debug, thiserror::Error)]
pub enum InvalidAcceptance {
    #[error("{0:?} needs a reason, as in 'leader-killed/acks-1=metrics may be lost'")]
    NoReason(String),
    #[error("{0:?} is no scenario; use one of {names}", names = Scenario::names())]
    Scenario(String),
    #[error(
        "{0:?} names no mistake; write [SCENARIO/]MISTAKE[@TARGET], with the name that the report has in brackets"
    )]
    Mistake(String),
}

impl FromStr for Acceptance {
    type Err = InvalidAcceptance;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (key, reason) = text.split_once('=').unwrap_or((text, ""));
        let key = key.trim();
        let (finding, target) = match key.split_once('@') {
            Some((finding, target)) => (finding, Some(target.to_owned())),
            None => (key, None),
        };
        let (scenario, mistake) = match finding.split_once('/') {
            Some((name, mistake)) => {
                let unknown = || InvalidAcceptance::Scenario(name.to_owned());
                (Some(Scenario::named(name).ok_or_else(unknown)?), mistake)
            }
            None => (None, finding),
        };

        if !MISTAKES.contains(&mistake) {
            return Err(InvalidAcceptance::Mistake(key.to_owned()));
        }
        if reason.trim().is_empty() {
            return Err(InvalidAcceptance::NoReason(key.to_owned()));
        }
        Ok(Self { scenario, mistake: mistake.to_owned(), target, reason: reason.trim().to_owned() })
    }
}

/// Writes `[SCENARIO/]MISTAKE[@TARGET]`, without the reason.
impl fmt::Display for Acceptance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(scenario) = self.scenario {
            write!(f, "{}/", scenario.name())?;
        }
        f.write_str(&self.mistake)?;
        if let Some(target) = &self.target {
            write!(f, "@{target}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_needs_a_mistake_and_a_reason() {
        for (text, problem) in [
            ("acks-0", "needs a reason"),
            ("acks-0= ", "needs a reason"),
            ("outage=why", "names no mistake"),
            ("outage:acks-0=why", "names no mistake"),
            ("quake/acks-0=why", "is no scenario"),
        ] {
            let error = text.parse::<Acceptance>().unwrap_err().to_string();
            assert!(error.contains(problem), "{text}: {error}");
        }
    }
}
