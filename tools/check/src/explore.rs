//! Draws random schedules of faults for `--explore`. The same seed and targets give the same schedules.

use std::ops::Range;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use crate::aim::Aim;
use crate::scenario::Scenario;
use crate::schedule::{Interruption, Schedule, Step};

/// How many steps are drawn for one schedule.
const STEPS: Range<usize> = 2..4;
/// How long the input may flow before a fault.
const AFTER_MS: Range<u64> = 1..2500;
/// The shortest duration of a fault, which is long enough for a write to be tried.
const SHORTEST_MS: u64 = 500;

/// Yields random schedules without end, unless no fault applies to the application.
pub(crate) struct Explorer<'a> {
    aim: Aim<'a>,
    /// Each fault at each of its targets.
    choices: Vec<Step>,
    rng: StdRng,
}

impl<'a> Explorer<'a> {
    /// Creates an explorer that never draws `known_losses`. Those steps lose records by an accepted mistake,
    /// and would do so in any combination too.
    pub(crate) fn new(aim: Aim<'a>, known_losses: &[Step]) -> Self {
        let faults = aim.options.scenarios.iter().filter(|fault| !fault.runs_alone());
        let mut choices: Vec<_> = faults.flat_map(|fault| aim.steps(*fault).unwrap_or_default()).collect();
        choices.retain(|step| !known_losses.contains(step));
        Self { aim, choices, rng: StdRng::seed_from_u64(aim.options.seed) }
    }

    /// Draws a fault with its target, and then its delay, duration and interruption.
    fn draw_step(&mut self) -> Option<Step> {
        // Weight each fault by its variants: one without an interruption, and one for each interruption.
        let variants = |step: &Step| 1 + step.fault.interruptions().len();
        let mut step = self.choices.choose_weighted(&mut self.rng, variants).ok()?.clone();

        if self.rng.random_ratio(3, 4) {
            step.after = Some(Duration::from_millis(self.rng.random_range(AFTER_MS)));
        }

        let rejects_once =
            step.fault == Scenario::WriteRejected && (self.rng.random() || !self.aim.may_reject_for_long());
        if step.fault.has_duration() && !rejects_once {
            let longest_ms = SHORTEST_MS.max(self.aim.options.outage.as_millis() as u64);
            step.duration = Some(Duration::from_millis(self.rng.random_range(SHORTEST_MS..=longest_ms)));
        }

        if self.rng.random_ratio(2, 3) {
            let interruption = step.fault.interruptions().choose(&mut self.rng);
            step.interruption = interruption.copied().filter(|it| self.allows(*it));
        }
        Some(step)
    }

    /// Whether an interruption may be drawn. A user who skips the scenario of SIGTERM or of a rebalance does
    /// not want it inside another fault either.
    fn allows(&self, interruption: Interruption) -> bool {
        let is_drawn = |fault| self.choices.iter().any(|step| step.fault == fault);
        match interruption {
            Interruption::Kill | Interruption::Start => true,
            Interruption::Sigterm => is_drawn(Scenario::Sigterm),
            Interruption::Rebalance => is_drawn(Scenario::Rebalance),
        }
    }
}

impl Iterator for Explorer<'_> {
    type Item = Schedule;

    fn next(&mut self) -> Option<Schedule> {
        let mut steps: Vec<Step> = Vec::new();
        for _ in 0..self.rng.random_range(STEPS) {
            let step = self.draw_step()?;
            if step.fault.is_repeatable() || steps.iter().all(|earlier| earlier.fault != step.fault) {
                steps.push(step);
            }
        }
        Some(Schedule { steps })
    }
}
