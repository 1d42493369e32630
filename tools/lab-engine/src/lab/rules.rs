//! Keeps the lab's request rules in force on all brokers, and counts their hits over the cluster.
//!
//! A *request rule* injects a fault into the client requests that match it, for example by delaying or
//! holding them. Each such request is a *hit*. A rule's `count` limits its hits in the whole cluster, so the
//! lab divides it into *quotas*. A broker without quota makes matching requests wait and reports them, and
//! the lab then raises its quota while some of the count is left.
//!
//! In one *exchange*, the lab sends a broker its complete [`minikafka_request_rules::RuleSet`], and receives
//! the hits and the logged requests. Each broker has its own task, so one that hangs delays no other.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use minikafka_lab::RuleStatus;
use minikafka_request_rules::{
    ClientFaults, ClientFaultsReport, LogRequest, LoggedRequest, MAX_RULES, PlacedRule, RecordIds, Rule,
    RuleAction, RuleError, RuleSet,
};
use parking_lot::Mutex;
use tokio::time::sleep;

use super::request_log::RequestLog;
use crate::agent::POLL_TIMEOUT;
use crate::error::Error;
use crate::hub::{Hub, INTERVAL};
use crate::link::Link;

/// The interval between polls while requests may be waiting for a quota.
const QUOTA_INTERVAL: Duration = Duration::from_millis(40);

/// The largest owner id of a lab. Many JSON parsers read numbers exactly only up to this value.
const MAX_OWNER: u64 = (1 << 53) - 1;

/// A broker's id and incarnation.
type BrokerProcess = (i32, u64);

pub(super) struct Rules {
    hub: Arc<Hub>,
    pub(super) owner: u64,
    /// To avoid a deadlock, take this lock before the hub's.
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    last_id: u64,
    entries: BTreeMap<u64, Entry>,
    brokers: BTreeMap<i32, Arc<Broker>>,
    log: RequestLog,
}

struct Broker {
    id: i32,
    link: Link,
    /// Locked during an exchange, so that an older set of rules never overtakes a newer one.
    cursor: tokio::sync::Mutex<Cursor>,
}

/// What the lab knows of a broker from their last exchange.
#[derive(Default)]
struct Cursor {
    incarnation: u64,
    /// The sequence number of the last logged request that this incarnation has reported.
    after: u64,
    /// Whether the broker may have rules of this lab.
    has_rules: bool,
}

impl Cursor {
    fn advance(&mut self, report: &ClientFaultsReport) {
        // A restarted broker numbers its requests from the beginning.
        if report.incarnation != self.incarnation {
            self.incarnation = report.incarnation;
            self.after = 0;
        }
        if let Some(last) = report.requests.last() {
            self.after = last.seq;
        }
    }
}

/// A rule, and what each broker process has done with it.
struct Entry {
    rule: Rule,
    ends_at_ms: u64,
    /// The part of the rule's `count` that each process may use. The quotas never add up to more than the
    /// count.
    quotas: BTreeMap<BrokerProcess, u64>,
    hits: BTreeMap<BrokerProcess, u64>,
    /// Whether the rule lets all further requests pass.
    disarmed: bool,
    /// Whether the connections of the requests that the rule holds are to be closed.
    discard: bool,
}

impl Entry {
    /// The part of the count that no broker has been given.
    fn unassigned(&self) -> u64 {
        match self.rule.count {
            Some(count) if !self.disarmed => count - self.quotas.values().sum::<u64>(),
            _ => 0,
        }
    }

    fn status(&self, id: u64, now: u64) -> RuleStatus {
        let hits = self.hits.values().sum();
        let is_used_up =
            self.rule.action != RuleAction::Hold && self.rule.count.is_some_and(|count| hits >= count);
        let active = !self.disarmed && now < self.ends_at_ms && !is_used_up;
        RuleStatus { id, rule: self.rule.clone(), hits, active, ends_at_ms: self.ends_at_ms }
    }

    /// The rule as it is sent to one broker process, with that process's quota.
    fn for_process(&self, id: u64, process: BrokerProcess, now: u64) -> PlacedRule {
        let quota = self.rule.count.map(|_| self.quotas.get(&process).copied().unwrap_or(0));
        PlacedRule {
            id,
            rule: self.rule.clone(),
            expires_in_ms: self.ends_at_ms.saturating_sub(now),
            quota: if self.disarmed { Some(0) } else { quota },
            may_grow: self.unassigned() > 0,
            discard: self.discard,
        }
    }
}

impl State {
    /// Adds a rule and returns its id. If the list is full, it replaces the oldest rule that has ended.
    fn insert(&mut self, rule: Rule, now: u64) -> Result<u64, Error> {
        if let Some(id) = rule.broker.filter(|id| !self.brokers.contains_key(id)) {
            return Err(Error::NotFound(format!("broker {id}")));
        }
        if self.entries.len() == MAX_RULES {
            let ended = self.entries.iter().find(|(id, it)| !it.status(**id, now).active).map(|(id, _)| *id);
            self.entries.remove(&ended.ok_or(RuleError::TooMany)?);
        }

        self.last_id += 1;
        let entry = Entry {
            ends_at_ms: now + rule.duration_ms(),
            rule,
            quotas: BTreeMap::new(),
            hits: BTreeMap::new(),
            disarmed: false,
            discard: false,
        };
        self.entries.insert(self.last_id, entry);
        Ok(self.last_id)
    }

    /// Returns the interval at which the brokers must be polled now, or `None` if they need no polling.
    fn interval(&self, now: u64) -> Option<Duration> {
        let running = || self.entries.values().filter(|it| now < it.ends_at_ms);
        if running().any(|it| it.unassigned() > 0) {
            return Some(QUOTA_INTERVAL);
        }
        // A rule that has just ended may have hits that were not reported yet.
        let recent = self.entries.values().any(|it| now < it.ends_at_ms + 4 * INTERVAL.as_millis() as u64);
        (recent || self.log.ids.is_some()).then_some(INTERVAL)
    }

    /// Records the hits in a broker's report, and raises its quotas for requests that wait. Returns whether a
    /// quota was raised.
    fn receive(&mut self, process: BrokerProcess, report: &ClientFaultsReport) -> bool {
        let mut raised = false;
        for (id, counts) in &report.rules {
            let Some(entry) = self.entries.get_mut(id) else { continue };
            let hits = entry.hits.entry(process).or_default();
            *hits = counts.hits.max(*hits);
            let quota = entry.quotas.get(&process).copied().unwrap_or(0);
            let more = (counts.hits + counts.waiting).saturating_sub(quota).min(entry.unassigned());
            if more > 0 {
                entry.quotas.insert(process, quota + more);
                raised = true;
            }
        }
        raised
    }
}

impl Rules {
    pub(super) fn new(hub: Arc<Hub>) -> Arc<Self> {
        Arc::new(Self { hub, owner: rand::random_range(0..=MAX_OWNER), state: Mutex::default() })
    }

    pub(super) async fn add(self: &Arc<Self>, rule: Rule) -> Result<RuleStatus, Error> {
        let rule = rule.validated()?;
        self.find_brokers().await;
        let id = self.state.lock().insert(rule, self.hub.now())?;

        // The rule is withdrawn if a running broker fails to accept it, or if no broker accepts it. An error
        // from a broker that is down is tolerated, because that broker gets the rule when it returns.
        let results = self.exchange_with_all().await;
        let is_accepted = results.iter().any(Result::is_ok);
        let is_from_running_broker =
            |error: &Error| matches!(error, Error::Node(id, _) if self.hub.lock().view.responds(*id));
        let mut errors = results.into_iter().filter_map(Result::err);
        let error = errors.find(|error| !is_accepted || is_from_running_broker(error));
        if error.is_some() || !is_accepted {
            self.clear(Some(id)).await?;
            return Err(error.unwrap_or(Error::NoBroker));
        }

        let status = self.state.lock().entries.get(&id).map(|it| it.status(id, self.hub.now()));
        status.ok_or(Error::NoBroker)
    }

    pub(super) fn list(&self) -> Vec<RuleStatus> {
        self.state.lock().entries.iter().map(|(id, it)| it.status(*id, self.hub.now())).collect()
    }

    pub(super) async fn disarm(&self, discard: bool) {
        for entry in self.state.lock().entries.values_mut() {
            entry.disarmed = true;
            entry.discard = discard;
        }
        self.exchange_with_all().await;
    }

    /// Removes the rule `only`, or all rules. Returns their final status.
    pub(super) async fn clear(&self, only: Option<u64>) -> Result<Vec<RuleStatus>, Error> {
        let is_selected = |id: &u64| only.is_none_or(|only| only == *id);
        let ids: Vec<u64> = self.state.lock().entries.keys().copied().filter(is_selected).collect();
        if ids.is_empty() {
            return only.map_or(Ok(Vec::new()), |id| Err(Error::NotFound(format!("rule {id}"))));
        }
        // Disarm the rules first, so that the first exchange collects their final hits. The second exchange
        // then removes them from the brokers.
        for (id, entry) in &mut self.state.lock().entries {
            if ids.contains(id) {
                entry.disarmed = true;
            }
        }
        self.exchange_with_all().await;
        let removed = ids
            .iter()
            .filter_map(|id| Some(self.state.lock().entries.remove(id)?.status(*id, self.hub.now())));
        let removed = removed.collect();
        self.exchange_with_all().await;
        Ok(removed)
    }

    pub(super) async fn start_log(self: &Arc<Self>, ids: RecordIds) {
        self.state.lock().log.ids = Some(ids);
        self.find_brokers().await;
        self.exchange_with_all().await;
    }

    pub(super) fn read_log<T>(&self, read: impl FnOnce(&[LoggedRequest]) -> T) -> T {
        read(&self.state.lock().log.requests)
    }

    pub(super) fn note(&self, text: &str) {
        self.state.lock().log.note(&self.hub, text);
    }

    /// Starts a task for each broker that has none.
    async fn find_brokers(self: &Arc<Self>) {
        self.hub.refresh(POLL_TIMEOUT).await;
        let state = &mut *self.state.lock();
        let hub = self.hub.lock();
        for id in hub.view.brokers().map(|node| node.id) {
            if let Some(link) = hub.links.get(&id)
                && !state.brokers.contains_key(&id)
            {
                let broker = Arc::new(Broker { id, link: link.clone(), cursor: Default::default() });
                state.brokers.insert(id, Arc::clone(&broker));
                self.hub.spawn(Arc::clone(self).poll(broker));
            }
        }
    }

    /// Exchanges rules and reports with one broker, as often as the current rules require.
    async fn poll(self: Arc<Self>, broker: Arc<Broker>) {
        let mut polled_at = 0;
        loop {
            sleep(QUOTA_INTERVAL).await;
            let now = self.hub.now();
            let has_rules = broker.cursor.lock().await.has_rules;
            // A broker that was paused or unreachable while its rules were removed must still learn of it.
            let interval = self.state.lock().interval(now).or(has_rules.then_some(INTERVAL));
            if interval.is_some_and(|it| it == QUOTA_INTERVAL || now >= polled_at + it.as_millis() as u64) {
                polled_at = now;
                // A failure is harmless, because every exchange sends the complete set of rules.
                let _ = self.exchange(&broker).await;
            }
        }
    }

    pub(super) async fn exchange_with_all(&self) -> Vec<Result<(), Error>> {
        let brokers: Vec<_> = self.state.lock().brokers.values().cloned().collect();
        join_all(brokers.iter().map(|broker| self.exchange(broker))).await
    }

    /// Sends the rules to a broker and takes in its report. If that raises one of its quotas, the exchange is
    /// repeated at once, because requests are waiting for the quota.
    async fn exchange(&self, broker: &Broker) -> Result<(), Error> {
        let cursor = &mut *broker.cursor.lock().await;
        loop {
            let set = self.rule_set(broker.id, cursor);
            let has_rules = set.rules.iter().any(|rule| rule.expires_in_ms > 0);
            // The broker may receive the rules even if the call fails. So `has_rules` is set before the call,
            // and cleared only after a successful one.
            if has_rules {
                cursor.has_rules = true;
            }

            let reply = broker.link.client_faults(&ClientFaults::Rules(set)).await;
            let report = reply.result.map_err(|reason| Error::Node(broker.id, reason))?;
            cursor.has_rules = has_rules;
            cursor.advance(&report);

            let mut state = self.state.lock();
            let raised_quota = state.receive((broker.id, report.incarnation), &report);
            for request in report.requests {
                state.log.add(&self.hub, request);
            }
            if state.log.ids.is_some() {
                self.hub.demand();
            }

            if !raised_quota {
                return Ok(());
            }
        }
    }

    fn rule_set(&self, broker: i32, cursor: &Cursor) -> RuleSet {
        let state = self.state.lock();
        let now = self.hub.now();
        let incarnation = cursor.incarnation;
        RuleSet {
            owner: self.owner,
            incarnation,
            rules: state
                .entries
                .iter()
                .map(|(id, it)| it.for_process(*id, (broker, incarnation), now))
                .collect(),
            log: state.log.ids.map(|ids| LogRequest { after: cursor.after, ids: Some(ids) }),
        }
    }
}
