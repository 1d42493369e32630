//! Writes a report as JUnit XML, which CI servers display.

use std::time::Duration;

use quick_junit::{NonSuccessKind, TestCase, TestCaseStatus, TestSuite};

use crate::report::{Report, ScenarioReport, Status};

const SUITE: &str = "minikafka check";

fn test_case(guarantee: &str, scenario: &ScenarioReport, status: Status) -> TestCase {
    let details = scenario.details();
    let mut outcome = match status {
        Status::Held | Status::Accepted => TestCaseStatus::success(),
        Status::NotApplicable => TestCaseStatus::skipped(),
        Status::Inconclusive => TestCaseStatus::non_success(NonSuccessKind::Error),
        Status::Broken => TestCaseStatus::non_success(NonSuccessKind::Failure),
    };
    outcome.set_message(details.first().map_or("", String::as_str)).set_description(details.join("\n"));

    let mut case = TestCase::new(scenario.name, outcome);
    case.set_classname(format!("minikafka.{guarantee}"))
        .set_time(Duration::from_millis(scenario.duration_ms));
    if matches!(status, Status::Held | Status::Accepted) && !details.is_empty() {
        case.set_system_out(details.join("\n"));
    }
    case
}

impl Report {
    /// Renders the report as a test suite with one case for each scenario. An inconclusive scenario is an
    /// error.
    pub fn junit(&self) -> String {
        // An interrupted check gets this extra case. Otherwise its finished scenarios would look like a pass.
        let interruption = ScenarioReport {
            name: "interrupted",
            reason: Some("the check was interrupted".to_owned()),
            ..ScenarioReport::default()
        };
        let scenarios = self.scenarios.iter().chain(self.interrupted.then_some(&interruption));
        let cases =
            scenarios.map(|it| test_case(self.guarantee, it, it.effective_status(self.fail_on_warning)));

        let mut suite = TestSuite::new(SUITE);
        suite.add_test_cases(cases).set_time(Duration::from_millis(self.duration_ms));
        let mut report = quick_junit::Report::new(SUITE);
        let xml = report.add_test_suite(suite).to_string().expect("writing to a string cannot fail");
        // XML forbids these two like control characters, but the library removes only those.
        xml.replace(['\u{fffe}', '\u{ffff}'], "\u{fffd}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn characters_that_xml_forbids_are_not_written() {
        let reason = Some("it printed \0\u{1b}\u{fffe}\u{ffff}".to_owned());
        let scenario = ScenarioReport { name: "baseline", reason, ..ScenarioReport::default() };
        let xml = Report { scenarios: vec![scenario], ..Report::default() }.junit();
        assert!(xml.contains("it printed"), "{xml}");
        assert!(!xml.contains(['\0', '\u{1b}', '\u{fffe}', '\u{ffff}']), "{xml}");
    }
}
