//! Formats the answer of `explain`. The first lines give the worst problem and its fix, or say what was checked.

use std::collections::{BTreeMap, BTreeSet};

use minikafka_command::printable;
use minikafka_explain::{Elapsed, Finding, Findings, Stage};
use minikafka_model::ErrorCode;
use serde::Deserialize;

/// The JSON has all findings.
const MAX_LISTED: usize = 8;

/// The fields of `/v1/explain` that every release has.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Answer {
    cause: String,
    text: String,
    code: Option<i16>,
    error: Option<String>,
    clients: Vec<(String, String)>,
    problems: Vec<Text>,
    read_committed: Option<Text>,
    details: Vec<String>,
    commands: Vec<String>,
    #[serde(rename = "facts")]
    sources: Vec<Source>,
}

#[derive(Debug, Deserialize)]
struct Text {
    text: String,
}

#[derive(Debug, Deserialize)]
struct Source {
    node: String,
    age_ms: Option<u64>,
    silent_because: Option<String>,
}

/// Lines for a terminal. Clients and nodes choose much of their content, so it is escaped.
#[derive(Default)]
struct Page(Vec<String>);

impl Page {
    fn line(&mut self, text: &str) {
        self.0.push(printable(text));
    }

    fn section(&mut self, title: &str, entries: impl IntoIterator<Item = String>) {
        let entries = Vec::from_iter(entries);
        if !entries.is_empty() {
            self.0.push(format!("\n{title}"));
            self.0.extend(entries.iter().map(|entry| format!("  {}", printable(entry))));
        }
    }

    fn has(&self, text: &str) -> bool {
        let text = printable(text);
        self.0.iter().any(|line| line.contains(&text))
    }
}

impl Answer {
    pub(super) fn has_responded(&self, node: &str) -> bool {
        self.sources.iter().any(|source| source.node == node && source.age_ms.is_some())
    }

    pub(super) fn to_text(&self, findings: Option<&Findings>) -> String {
        let mut page = Page::default();
        match findings {
            Some(findings) => self.write_findings(&mut page, findings),
            None => {
                self.write_verdict(&mut page);
                self.write_client_errors(&mut page);
                let others = self.problems.iter().filter(|problem| !self.text.contains(&problem.text));
                page.section("Problems", others.map(|problem| problem.text.clone()));
            }
        }

        let transactions = self.read_committed.as_ref().filter(|it| !page.has(&it.text));
        page.section("Transactions", transactions.map(|it| it.text.clone()));
        page.section("Details", self.details.iter().cloned());
        page.section("Related commands", self.commands.iter().cloned());
        page.section("Sources", self.sources.iter().map(Source::describe));
        page.0.join("\n")
    }

    fn write_verdict(&self, page: &mut Page) {
        page.line(&self.text);
        self.write_error(page);
    }

    fn write_error(&self, page: &mut Page) {
        if let Some((code, error)) = self.code.zip(self.error.as_ref()) {
            let opening = if self.predicts_timeout() { "On a timeout, the" } else { "The" };
            page.line(&format!("{opening} response is error {code}, {error}."));
        }
    }

    /// A timeout is also predicted for a write that may just succeed.
    fn predicts_timeout(&self) -> bool {
        self.code == Some(ErrorCode::RequestTimedOut.code())
    }

    fn write_client_errors(&self, page: &mut Page) {
        page.section(
            if self.predicts_timeout() {
                "Your client will print on a timeout"
            } else {
                "Your client will print"
            },
            self.clients.iter().map(|(client, text)| format!("{client}: {text}")),
        );
    }

    /// Beside a problem, a verdict that all is well is left out. It holds only for one step, and would reassure falsely.
    fn write_findings(&self, page: &mut Page, findings: &Findings) {
        let mut problems = findings.problems();
        match problems.next() {
            Some(worst) if worst.code == self.cause => {
                page.line(&worst.seen);
                self.write_error(page);
                fix(worst).for_each(|line| page.line(&line));
                self.write_client_errors(page);
            }
            Some(worst) => {
                page.line(&format!("{}. {}", worst.summary, worst.seen));
                page.line(&worst.effect);
                fix(worst).for_each(|line| page.line(&line));
                if self.cause == "not_checked" {
                    page.line(&self.text);
                }
            }
            None => self.write_verdict(page),
        }

        page.section("Other problems", list(problems, findings.omitted_findings));
        let notes = list(findings.notes().filter(|note| !page.has(&note.seen)), 0);
        let has_notes = !notes.is_empty();
        page.section("Notes", notes);

        // A note may be the answer. So it comes before the words at which a reader stops, and they leave out its step.
        let clean = Vec::from_iter(
            findings.checked.iter().filter(|step| findings.notes().all(|it| it.step != **step)),
        );
        if findings.problems().next().is_none() && !clean.is_empty() && self.cause != "not_checked" {
            if has_notes {
                page.line("");
            }
            page.line(&format!("No problem found in: {}.", nouns(clean.into_iter())));
            page.line(
                "Brokers do not see what fails inside a client: check its log and its delivery results.",
            );
        }

        let mut steps_by_reason = BTreeMap::<&str, BTreeSet<Stage>>::new();
        for gap in &findings.not_checked {
            steps_by_reason.entry(&gap.reason).or_default().extend(&gap.steps);
        }
        let gaps = steps_by_reason.iter().map(|(reason, steps)| format!("{}: {reason}", nouns(steps.iter())));
        page.section("Not checked, or only in part", gaps);
    }
}

fn nouns<'a>(steps: impl Iterator<Item = &'a Stage>) -> String {
    Vec::from_iter(steps.map(|step| step.noun())).join(", ")
}

fn fix(finding: &Finding) -> impl Iterator<Item = String> {
    let command = finding.command.iter().map(|command| format!("  {command}"));
    [format!("Fix: {}", finding.fix)].into_iter().chain(command)
}

fn list<'a>(findings: impl Iterator<Item = &'a Finding>, omitted: usize) -> Vec<String> {
    let findings = Vec::from_iter(findings);
    let mut lines = Vec::new();
    for finding in findings.iter().take(MAX_LISTED) {
        lines.push(format!("{}. {}", finding.summary, finding.seen));
        lines.push(format!("  {} {}", finding.effect, finding.fix));
        lines.extend(finding.command.iter().map(|command| format!("  {command}")));
    }

    let more = findings.len().saturating_sub(MAX_LISTED) + omitted;
    if more > 0 {
        lines.push(format!("{more} more. Ask about one topic or group, or use -o json."));
    }
    lines
}

impl Source {
    fn describe(&self) -> String {
        match (self.age_ms, &self.silent_because) {
            (Some(age), _) => format!("{}, {} old", self.node, Elapsed(age)),
            (None, why) => {
                format!("{} did not respond: {}", self.node, why.as_deref().unwrap_or("unknown reason"))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn to_text(response: &Value) -> String {
        Answer::deserialize(response)
            .expect("an answer")
            .to_text(Findings::deserialize(response).ok().as_ref())
    }

    #[test]
    fn a_name_cannot_add_a_line() {
        assert_eq!(to_text(&json!({"text": "Transaction a\nb is open."})), r"Transaction a\nb is open.");
    }

    #[test]
    fn a_timeout_is_not_called_certain() {
        let response = json!({
            "text": "It may fail.", "code": 7, "error": "REQUEST_TIMED_OUT", "clients": [["Java", "Expiring"]]
        });
        assert_eq!(
            to_text(&response),
            "It may fail.\nOn a timeout, the response is error 7, REQUEST_TIMED_OUT.\n\n\
             Your client will print on a timeout\n  Java: Expiring"
        );
    }

    #[test]
    fn the_prediction_of_an_older_node_is_formatted() {
        let response = json!({
            "text": "No.",
            "code": 19,
            "error": "NOT_ENOUGH_REPLICAS",
            "clients": [["Java", "Expiring"]],
            "details": [],
            "facts": [
                {"node": "broker 1", "age_ms": 3},
                {"node": "broker 2", "age_ms": null, "silent_because": "dead"}
            ]
        });
        assert_eq!(
            to_text(&response),
            "No.\nThe response is error 19, NOT_ENOUGH_REPLICAS.\n\n\
             Your client will print\n  Java: Expiring\n\n\
             Sources\n  broker 1, 3 ms old\n  broker 2 did not respond: dead"
        );
    }

    #[test]
    fn a_problem_of_a_later_release_replaces_a_reassuring_verdict() {
        let finding = json!({
            "code": "new", "severity": "problem", "step": "new", "summary": "Bad", "seen": "Seen.", "effect": "Effect.",
            "fix": "Do.", "command": "run", "partitions": 0, "zh": {"summary": "", "fix": ""}
        });
        let response = json!({
            "cause": "nothing",
            "text": "A write succeeds.",
            "findings": [finding],
            "omitted_findings": 0,
            "checked": ["write"],
            "not_checked": [{"evidence": "groups", "steps": ["be_assigned", "be_consumed"], "reason": "it loads"}]
        });
        assert_eq!(
            to_text(&response),
            "Bad. Seen.\nEffect.\nFix: Do.\n  run\n\n\
             Not checked, or only in part\n  group membership, consumption: it loads"
        );
    }
}
