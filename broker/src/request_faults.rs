//! The rules that inject faults into client requests, and the log of those requests.
//!
//! A rule selects requests and names a fault, such as a disconnect or a lost response. It *hits* a request
//! when it is applied to it. Rules come from a cluster that is embedded in a test, or from a *lab*, a running
//! `minikafka lab` process. A lab sends its complete list of rules periodically. Each has an expiry time, so
//! it ends even if the lab has stopped.
//!
//! To limit a rule's hits across all brokers, a lab gives each broker a *quota*. When that is used up, a
//! matching request waits briefly for the lab to raise it.
//!
//! Without rules or a log, a request costs one atomic load. `kafka::intercept` applies the rules.

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use minikafka_request_rules::{
    ClientFaultsReport, LoggedRequest, MAX_RULES, PlacedRule, RecordIds, Rule, RuleAction, RuleCounts,
    RuleError, RuleSet,
};
use minikafka_wire::ApiKey;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout_at};

/// How long a request waits for the lab to raise a quota. After that, the rule does not hit it.
const QUOTA_TIMEOUT: Duration = Duration::from_secs(3);
/// How long requests are logged after the lab last asked for them, and how long an expired rule is kept.
const LOG_TIMEOUT: Duration = Duration::from_secs(30);
/// How many requests the log holds. The oldest is dropped first.
const MAX_LOGGED: usize = 4096;
/// The maximum number of rules, for all labs together.
const MAX_ENTRIES: usize = 4 * MAX_RULES;
/// How many requests one rule may hold. Further ones are disconnected, because a held request keeps its
/// socket even if its client has gone.
const MAX_HELD_PER_RULE: usize = 256;
/// Stands for "forever" without overflowing the clock.
const NO_EXPIRY: Duration = Duration::from_secs(365 * 24 * 3600);

/// The rules of one broker, or of all brokers of an embedded cluster.
#[derive(Debug)]
pub struct RequestFaults {
    /// Whether any rule can hit or requests are logged. It can be read without the lock.
    active: AtomicBool,
    table: Mutex<Table>,
    /// Notified when a lab has sent its rules, which may raise a quota.
    changed: Notify,
    /// A random id by which a lab notices that the process has restarted and lost its counts.
    incarnation: u64,
}

/// The number of requests that a rule has been applied to.
#[derive(Debug, Clone, Default)]
pub struct RuleHits(Arc<AtomicU64>);

impl RuleHits {
    /// Reads the count.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::SeqCst)
    }
}

#[derive(Debug, Default)]
struct Table {
    /// Oldest first. The first rule that hits a request wins.
    entries: Vec<Entry>,
    log: Option<Log>,
    /// The sequence number of the last logged request.
    last_seq: u64,
}

/// The logged requests that the lab has not confirmed yet.
#[derive(Debug)]
struct Log {
    until: Instant,
    ids: Option<RecordIds>,
    requests: VecDeque<LoggedRequest>,
}

/// A rule and its counts.
#[derive(Debug)]
struct Entry {
    /// The id of the lab that owns the rule, and that lab's id for the rule. `None` for a rule of an embedded
    /// cluster.
    key: Option<(u64, u64)>,
    rule: Arc<Rule>,
    api: Option<ApiKey>,
    until: Instant,
    /// If set to n, only the n-th matching request is hit, counting from 1.
    call: Option<u64>,
    /// How many requests have matched the rule, whether or not it hit them.
    matched: u64,
    /// The most hits that are allowed so far.
    quota: u64,
    /// Whether the lab may still raise `quota`.
    may_grow: bool,
    hits: RuleHits,
    /// Counts the requests that wait for a higher quota. Each holds a clone, so their number is the strong
    /// count minus this reference, and a cancelled request stops counting by itself.
    waiting: Arc<()>,
    /// Draws the rule's probability. It is seeded at the first matching request.
    rng: Option<StdRng>,
    /// Controls the requests that the rule is holding back. Sending `true` closes their connections, and
    /// dropping the sender lets them continue.
    discard: watch::Sender<bool>,
}

/// A rule that applies to a request.
#[derive(Debug)]
pub(crate) struct Hit {
    pub(crate) rule: Arc<Rule>,
    until: Instant,
    discard: watch::Receiver<bool>,
    /// Whether the rule already held [`MAX_HELD_PER_RULE`] requests.
    is_over_limit: bool,
}

impl Hit {
    /// Waits until the rule ends, or at most for `limit`. Returns true if the request may continue, and false
    /// if its connection must be closed.
    pub(crate) async fn wait(&mut self, limit: Option<Duration>) -> bool {
        let deadline = self.until.min(Instant::now() + limit.unwrap_or(NO_EXPIRY).min(NO_EXPIRY));
        if self.is_over_limit {
            return false;
        }
        let discarded = self.discard.wait_for(|discard| *discard);
        let is_discarded = matches!(timeout_at(deadline, discarded).await, Ok(Ok(_)));
        !is_discarded
    }
}

impl Entry {
    fn new(key: Option<(u64, u64)>, rule: Rule, call: Option<u64>) -> Entry {
        Entry {
            key,
            api: rule.api_key(),
            rule: Arc::new(rule),
            until: Instant::now() + NO_EXPIRY,
            call,
            matched: 0,
            quota: u64::MAX,
            may_grow: false,
            hits: RuleHits::default(),
            waiting: Arc::default(),
            rng: None,
            discard: watch::Sender::new(false),
        }
    }

    fn can_hit(&self) -> bool {
        self.may_grow || self.hits.get() < self.quota
    }

    /// Counts a hit against the quota, and returns it.
    fn hit(&self) -> Hit {
        self.hits.0.fetch_add(1, Ordering::SeqCst);
        let is_over_limit =
            self.rule.action == RuleAction::Hold && self.discard.receiver_count() >= MAX_HELD_PER_RULE;
        Hit {
            rule: Arc::clone(&self.rule),
            until: self.until,
            discard: self.discard.subscribe(),
            is_over_limit,
        }
    }

    /// Counts a matching request, and returns whether its number and the rule's probability select it.
    fn count_and_select(&mut self, broker: i32) -> bool {
        self.matched += 1;
        // Mixing in the broker id gives each broker its own reproducible sequence.
        let seed = self.rule.seed.unwrap_or(0) ^ (u64::from(broker.unsigned_abs()) << 32);
        let rng = self.rng.get_or_insert_with(|| StdRng::seed_from_u64(seed));
        self.call.is_none_or(|call| call == self.matched)
            && self.rule.probability.is_none_or(|probability| rng.random_bool(probability))
    }
}

impl Default for RequestFaults {
    fn default() -> RequestFaults {
        RequestFaults {
            active: AtomicBool::new(false),
            table: Mutex::default(),
            changed: Notify::new(),
            // Every JSON reader represents an integer below 2^53 exactly.
            incarnation: rand::random_range(1..1 << 53),
        }
    }
}

impl RequestFaults {
    /// Adds a rule that lasts until [`RequestFaults::clear`]. With `call`, it hits only the n-th matching
    /// request.
    pub fn add(&self, rule: Rule, call: Option<u64>) -> RuleHits {
        let entry = Entry::new(None, rule, call);
        let hits = entry.hits.clone();
        self.update(|table| table.entries.push(entry));
        hits
    }

    /// Removes all rules.
    pub fn clear(&self) {
        self.update(|table| table.entries.clear());
    }

    /// Replaces the rules of one lab, and reports their hits and the new entries of the log.
    pub(crate) fn replace(&self, set: RuleSet) -> Result<ClientFaultsReport, RuleError> {
        let RuleSet { owner, incarnation, rules, log } = set;
        rules.iter().try_for_each(|it| it.rule.clone().validated().map(drop))?;
        let is_for_this_process = incarnation == self.incarnation;
        let now = Instant::now();

        let report = self.update(|table| {
            let belongs_to_lab = |entry: &Entry| entry.key.is_some_and(|(lab, _)| lab == owner);
            if table.entries.iter().filter(|it| !belongs_to_lab(it)).count() + rules.len() > MAX_ENTRIES {
                return Err(RuleError::TooMany);
            }

            // A rule that the lab lists again keeps its entry, and so its counts. The lab's other rules end.
            let (mut old, others): (Vec<_>, _) = table.entries.drain(..).partition(belongs_to_lab);
            table.entries = others;
            let mut report = ClientFaultsReport { incarnation: self.incarnation, ..Default::default() };
            for PlacedRule { id, rule, expires_in_ms, quota, may_grow, discard } in rules {
                let key = Some((owner, id));
                let known = old.extract_if(.., |it| it.key == key).next();
                let mut entry = known.unwrap_or_else(|| Entry::new(key, rule, None));
                entry.until = now + Duration::from_millis(expires_in_ms.min(entry.rule.duration_ms()));
                // If the lab has not noticed yet that this broker has restarted, the previous process may
                // have used up this quota already, so none of it is granted.
                entry.quota = quota.map_or(u64::MAX, |quota| if is_for_this_process { quota } else { 0 });
                entry.may_grow = may_grow;
                entry.discard.send_replace(discard);
                let waiting = Arc::strong_count(&entry.waiting) as u64 - 1;
                report.rules.insert(id, RuleCounts { hits: entry.hits.get(), waiting });
                table.entries.push(entry);
            }

            // Drop the logged requests that the lab has confirmed, which are those up to `after`. If the
            // broker has restarted, `after` refers to the previous process's sequence numbers, and nothing is
            // dropped.
            if let Some(request) = log {
                let mut requests = table.log.take().map(|it| it.requests).unwrap_or_default();
                requests.retain(|it| !is_for_this_process || it.seq > request.after);
                report.requests = requests.iter().cloned().collect();
                table.log = Some(Log { until: now + LOG_TIMEOUT, ids: request.ids, requests });
            }
            Ok(report)
        });

        self.changed.notify_waiters();
        report
    }

    /// Runs `change` on the table, from which everything that has expired is removed first.
    fn update<T>(&self, change: impl FnOnce(&mut Table) -> T) -> T {
        let table = &mut *self.table.lock();
        let now = Instant::now();
        table.log.take_if(|log| log.until <= now);
        // An expired rule is kept a little longer, so that the lab can still read its last hits.
        table.entries.retain(|entry| now < entry.until + LOG_TIMEOUT);
        let result = change(table);
        let has_rules = table.entries.iter().any(|entry| now < entry.until && entry.can_hit());
        self.active.store(has_rules || table.log.is_some(), Ordering::Release);
        result
    }

    pub(crate) fn is_active(&self) -> bool {
        self.active.load(Ordering::Acquire)
    }

    /// Returns the rule that hits a request, and counts the hit. `matches` checks a rule's selectors other
    /// than the broker and the API.
    pub(crate) async fn decide(
        &self,
        broker: i32,
        api: ApiKey,
        matches: impl Fn(&Rule) -> bool,
    ) -> Option<Hit> {
        let candidates: Vec<Arc<Rule>> = self.update(|table| {
            let selects = |entry: &&mut Entry| {
                entry.api.is_none_or(|wanted| wanted == api)
                    && entry.rule.broker.is_none_or(|wanted| wanted == broker)
                    && matches(&entry.rule)
            };
            let matching = table.entries.iter_mut().filter(selects);
            matching.filter_map(|it| it.count_and_select(broker).then(|| Arc::clone(&it.rule))).collect()
        });
        let deadline = Instant::now() + QUOTA_TIMEOUT;
        for rule in candidates {
            if let Some(hit) = self.claim(&rule, deadline).await {
                return Some(hit);
            }
        }
        None
    }

    /// Takes one hit from a rule's quota. If the quota is used up but may grow, waits until `deadline` for
    /// the lab to raise it.
    async fn claim(&self, rule: &Arc<Rule>, deadline: Instant) -> Option<Hit> {
        let mut waiting = None;
        loop {
            let changed = self.changed.notified();
            let attempt = self.update(|table| {
                let entry = table.entries.iter().find(|it| Arc::ptr_eq(&it.rule, rule));
                let Some(entry) = entry.filter(|it| it.can_hit() && Instant::now() < it.until) else {
                    // The rule has ended, or its quota is used up for good.
                    return ControlFlow::Break(None);
                };
                // While this clone lives, the lab sees one more request that waits for a higher quota.
                waiting = (entry.hits.get() >= entry.quota).then(|| Arc::clone(&entry.waiting));
                if waiting.is_some() {
                    ControlFlow::Continue(())
                } else {
                    ControlFlow::Break(Some(entry.hit()))
                }
            });
            if let ControlFlow::Break(hit) = attempt {
                return hit;
            }
            timeout_at(deadline, changed).await.ok()?;
        }
    }

    /// Returns the record ids that the request log looks for, if the lab has named any.
    pub(crate) fn logged_ids(&self) -> Option<RecordIds> {
        self.table.lock().log.as_ref()?.ids
    }

    /// Appends a request to the log, if a lab has asked for one.
    pub(crate) fn log(&self, request: LoggedRequest) {
        let Table { log: Some(log), last_seq, .. } = &mut *self.table.lock() else { return };
        if log.requests.len() == MAX_LOGGED {
            log.requests.pop_front();
        }
        *last_seq += 1;
        log.requests.push_back(LoggedRequest { seq: *last_seq, ..request });
    }
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt, poll};

    use super::*;

    fn rule(action: RuleAction) -> Rule {
        Rule::new(ApiKey::Produce, action)
    }

    fn decide(faults: &RequestFaults, broker: i32, api: ApiKey) -> Option<RuleAction> {
        faults.decide(broker, api, |_| true).now_or_never().expect("no wait").map(|hit| hit.rule.action)
    }

    fn placed(rule: Rule) -> PlacedRule {
        PlacedRule { id: 1, rule, expires_in_ms: 60_000, quota: None, may_grow: false, discard: false }
    }

    fn place(faults: &RequestFaults, rule: PlacedRule) -> RuleCounts {
        let set = RuleSet { owner: 1, incarnation: faults.incarnation, rules: vec![rule], log: None };
        faults.replace(set).expect("a valid rule").rules[&1]
    }

    #[test]
    fn a_rule_counts_matching_requests() {
        let faults = RequestFaults::default();
        assert!(!faults.is_active());
        let second = faults.add(Rule { broker: Some(2), ..rule(RuleAction::Disconnect) }, Some(2));
        let all = faults.add(rule(RuleAction::LoseResponse), None);
        assert_eq!(decide(&faults, 2, ApiKey::Fetch), None);
        assert_eq!(decide(&faults, 1, ApiKey::Produce), Some(RuleAction::LoseResponse), "another broker");
        assert_eq!(decide(&faults, 2, ApiKey::Produce), Some(RuleAction::LoseResponse), "its first call");
        assert_eq!(decide(&faults, 2, ApiKey::Produce), Some(RuleAction::Disconnect));
        assert_eq!((second.get(), all.get()), (1, 2));
        faults.clear();
        assert!(!faults.is_active());
        assert_eq!(decide(&faults, 2, ApiKey::Produce), None);
    }

    #[test]
    fn a_seed_repeats_the_hits() {
        let hits = |seed| {
            let faults = RequestFaults::default();
            faults.add(Rule { probability: Some(0.25), seed: Some(seed), ..rule(RuleAction::Hold) }, None);
            (0..400).filter(|_| decide(&faults, 1, ApiKey::Produce).is_some()).collect::<Vec<_>>()
        };
        assert_eq!(hits(5), hits(5));
        assert_ne!(hits(5), hits(6));
        assert!((60..140).contains(&hits(5).len()));
    }

    #[tokio::test]
    async fn requests_beyond_the_quota_wait_for_the_lab() {
        let faults = RequestFaults::default();
        let with =
            |quota, may_grow| PlacedRule { quota: Some(quota), may_grow, ..placed(rule(RuleAction::Hold)) };
        place(&faults, with(0, true));
        let [mut first, mut second] = [(); 2].map(|()| Box::pin(faults.decide(1, ApiKey::Produce, |_| true)));
        assert!(poll!(&mut first).is_pending() && poll!(&mut second).is_pending());
        assert_eq!(place(&faults, with(1, false)), RuleCounts { hits: 0, waiting: 2 });
        assert!(first.await.is_some() && second.await.is_none());
        assert!(!faults.is_active(), "a rule that is used up costs nothing");
    }

    #[test]
    fn the_quota_of_an_earlier_process_is_not_used_again() {
        let faults = RequestFaults::default();
        let rules = vec![PlacedRule { quota: Some(5), ..placed(rule(RuleAction::Hold)) }];
        faults.replace(RuleSet { owner: 1, incarnation: 0, rules, log: None }).expect("a valid rule");
        assert_eq!(decide(&faults, 1, ApiKey::Produce), None);
    }

    #[tokio::test]
    async fn a_held_request_is_released_or_discarded() {
        for discard in [false, true] {
            let faults = RequestFaults::default();
            place(&faults, placed(rule(RuleAction::Hold)));
            let mut hit = faults.decide(1, ApiKey::Produce, |_| true).await.expect("a hit");
            let mut held = Box::pin(hit.wait(None));
            assert!(poll!(&mut held).is_pending());
            place(&faults, PlacedRule { discard, ..placed(rule(RuleAction::Hold)) });
            faults.clear();
            assert_eq!(held.await, !discard);
        }
    }

    #[tokio::test]
    async fn a_rule_holds_a_bounded_number_of_requests() {
        let faults = RequestFaults::default();
        faults.add(rule(RuleAction::Hold), None);
        let mut hits = Vec::new();
        for _ in 0..=MAX_HELD_PER_RULE {
            hits.push(faults.decide(1, ApiKey::Produce, |_| true).await.expect("a hit"));
        }
        assert_eq!(hits[MAX_HELD_PER_RULE - 1].wait(None).now_or_never(), None);
        assert_eq!(hits[MAX_HELD_PER_RULE].wait(None).now_or_never(), Some(false));
    }

    #[test]
    fn a_rule_expires_without_its_lab() {
        let faults = RequestFaults::default();
        place(&faults, PlacedRule { expires_in_ms: 0, ..placed(rule(RuleAction::Hold)) });
        assert_eq!(decide(&faults, 1, ApiKey::Produce), None);
        assert!(!faults.is_active());
    }
}
