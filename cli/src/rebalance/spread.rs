//! Assigns brokers to partitions, for either replicas or leaderships.
//!
//! The goals, in order of priority, are:
//!
//! - Spread each partition over as many racks as possible.
//! - Give all brokers the same *load*, which is their number of partitions.
//! - Make the fewest *changes*. A change is a broker that a partition gets and does not have now.
//!
//! Each partition first takes the brokers that are best for it alone. The load is then evened out by
//! *exchanges*, each of which replaces one broker of one partition. The racks may forbid a direct exchange
//! from broker 1 to broker 3, so exchanges form chains: one partition goes from 1 to 2, and another from 2 to
//! 3. Always applying the cheapest chain is the successive-shortest-paths algorithm for a minimum-cost flow.
//!
//! Partitions, brokers, racks and topics are all identified by indexes.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// What one partition needs.
#[derive(Clone)]
pub(super) struct Demand<'a> {
    pub(super) topic: usize,
    /// The brokers that it keeps in any case.
    pub(super) fixed: Vec<usize>,
    /// How many brokers it needs, including the fixed ones.
    pub(super) count: usize,
    /// The brokers from which the rest are chosen. There must be enough of them to reach `count`.
    pub(super) candidates: &'a [usize],
    /// The brokers that it has now. Choosing any other broker counts as a change.
    pub(super) current: &'a [usize],
}

/// Returns the brokers of each partition. `racks` has the rack of each broker.
pub(super) fn spread(racks: &[usize], demands: &[Demand<'_>]) -> Vec<Vec<usize>> {
    let mut state = Spread {
        racks,
        demands,
        chosen: vec![Vec::new(); demands.len()],
        partitions_of: vec![BTreeSet::new(); racks.len()],
        topic_load: BTreeMap::new(),
        exchanges: vec![vec![[0; COSTS.len()]; racks.len()]; racks.len()],
    };
    for (partition, demand) in demands.iter().enumerate() {
        demand.fixed.iter().for_each(|broker| state.add(partition, *broker));
    }

    for partition in 0..demands.len() {
        state.choose_initial_brokers(partition);
        state.count_exchanges(partition, 1);
    }

    while let Some(chain) = state.find_improving_chain() {
        for Exchange { partition, from, to } in chain {
            state.count_exchanges(partition, -1);
            state.remove(partition, from);
            state.add(partition, to);
            state.count_exchanges(partition, 1);
        }
    }
    state.chosen
}

/// The possible costs of an exchange, which are its effects on the number of changes. An exchange can give a
/// partition one of its current brokers back (-1), leave the number as it is (0), or replace a current broker
/// by a new one (1).
const COSTS: [i32; 3] = [-1, 0, 1];

struct Spread<'a> {
    racks: &'a [usize],
    demands: &'a [Demand<'a>],
    /// The brokers of each partition.
    chosen: Vec<Vec<usize>>,
    /// The partitions of each broker.
    partitions_of: Vec<BTreeSet<usize>>,
    /// The number of partitions by topic and broker.
    topic_load: BTreeMap<(usize, usize), i32>,
    /// `exchanges[from][to][i]` counts the partitions that could replace broker `from` by broker `to` at a
    /// cost of `COSTS[i]`. These are the edges of the graph in which chains are searched.
    exchanges: Vec<Vec<[i32; COSTS.len()]>>,
}

/// The replacement of broker `from` by broker `to` in one partition.
struct Exchange {
    partition: usize,
    from: usize,
    to: usize,
}

/// The best known chain of exchanges that ends at a broker.
#[derive(Clone, Copy)]
struct Path {
    cost: i32,
    length: usize,
    previous: usize,
}

impl Spread<'_> {
    fn add(&mut self, partition: usize, broker: usize) {
        self.chosen[partition].push(broker);
        self.partitions_of[broker].insert(partition);
        *self.topic_load.entry((self.demands[partition].topic, broker)).or_default() += 1;
    }

    fn remove(&mut self, partition: usize, broker: usize) {
        self.chosen[partition].retain(|it| *it != broker);
        self.partitions_of[broker].remove(&partition);
        *self.topic_load.entry((self.demands[partition].topic, broker)).or_default() -= 1;
    }

    fn load(&self, broker: usize) -> usize {
        self.partitions_of[broker].len()
    }

    fn load_of_topic(&self, partition: usize, broker: usize) -> i32 {
        self.topic_load.get(&(self.demands[partition].topic, broker)).copied().unwrap_or(0)
    }

    /// How many brokers of the partition are in this broker's rack.
    fn count_in_rack(&self, partition: usize, broker: usize) -> usize {
        self.chosen[partition].iter().filter(|it| self.racks[**it] == self.racks[broker]).count()
    }

    fn is_change(&self, partition: usize, broker: usize) -> bool {
        !self.demands[partition].current.contains(&broker)
    }

    /// Gives a partition its missing brokers. It prefers the least used rack, then a current broker, then the
    /// broker with the fewest partitions of this topic, then the lowest load.
    fn choose_initial_brokers(&mut self, partition: usize) {
        let demand = &self.demands[partition];
        for _ in demand.fixed.len()..demand.count {
            let free = demand.candidates.iter().copied().filter(|it| !self.chosen[partition].contains(it));
            let best = free.min_by_key(|&broker| {
                let load = (self.load_of_topic(partition, broker), self.load(broker));
                (self.count_in_rack(partition, broker), self.is_change(partition, broker), load)
            });
            self.add(partition, best.expect("there are enough candidates"));
        }
    }

    /// Returns the cost of replacing broker `from` by broker `to` in a partition. Returns `None` if `from` is
    /// fixed, if the partition already has `to`, or if the exchange would worsen its spread over racks.
    fn exchange_cost(&self, partition: usize, from: usize, to: usize) -> Option<i32> {
        let keeps_racks = self.racks[from] == self.racks[to]
            || self.count_in_rack(partition, to) < self.count_in_rack(partition, from);
        let is_replaceable =
            !self.demands[partition].fixed.contains(&from) && !self.chosen[partition].contains(&to);
        (keeps_racks && is_replaceable)
            .then(|| i32::from(self.is_change(partition, to)) - i32::from(self.is_change(partition, from)))
    }

    /// Adds a partition's possible exchanges to `exchanges` if `step` is 1, or removes them if it is -1.
    fn count_exchanges(&mut self, partition: usize, step: i32) {
        for &from in &self.chosen[partition] {
            for &to in self.demands[partition].candidates {
                if let Some(cost) = self.exchange_cost(partition, from, to) {
                    self.exchanges[from][to][(cost - COSTS[0]) as usize] += step;
                }
            }
        }
    }

    fn lowest_cost(&self, from: usize, to: usize) -> Option<i32> {
        self.exchanges[from][to].iter().position(|count| *count > 0).map(|index| COSTS[index])
    }

    /// Finds the cheapest chain of exchanges from `source` to each broker, with Bellman-Ford. Load only ever
    /// shifts along cheapest chains, so no cycle has a negative cost. Of two equally cheap chains the shorter
    /// wins, which keeps two exchanges in one partition from conflicting.
    fn paths_from(&self, source: usize) -> Vec<Option<Path>> {
        let start = Path { cost: 0, length: 0, previous: source };
        let mut paths = vec![None; self.racks.len()];
        paths[source] = Some(start);
        let mut queue = VecDeque::from([(source, start)]);
        while let Some((from, reached)) = queue.pop_front() {
            assert!(reached.length < paths.len(), "a cycle of exchanges has a negative cost");
            for (to, best) in paths.iter_mut().enumerate() {
                let Some(cost) = self.lowest_cost(from, to) else { continue };
                let path = Path { cost: reached.cost + cost, length: reached.length + 1, previous: from };
                if best.is_none_or(|best| (path.cost, path.length) < (best.cost, best.length)) {
                    *best = Some(path);
                    queue.push_back((to, path));
                }
            }
        }
        paths
    }

    /// Finds a chain of exchanges that makes the load more even, or keeps it as even with fewer changes. It
    /// tries the most loaded broker first as the chain's source.
    fn find_improving_chain(&self) -> Option<Vec<Exchange>> {
        let mut sources = Vec::from_iter(0..self.racks.len());
        sources.sort_by_key(|it| Reverse(self.load(*it)));
        sources.into_iter().find_map(|source| {
            let paths = self.paths_from(source);
            // Of the brokers that a chain can reach, take the least loaded. Ties go to the cheaper chain, and
            // then to the lower index.
            let ends = paths.iter().enumerate().filter_map(|(to, it)| Some((self.load(to), (*it)?.cost, to)));
            let (load, cost, mut to) = ends.min()?;

            // A chain takes one partition from its source and gives one to its end. Loads of 5 and 3 become 4
            // and 4, which is more even. Loads of 4 and 3 merely swap, which is worthwhile only if it saves a
            // change.
            let gap = self.load(source) - load;
            let improves = gap > 1 || (gap == 1 && cost < 0);
            if !improves {
                return None;
            }

            let mut chain = Vec::new();
            while to != source {
                let from = paths[to]?.previous;
                chain.push(Exchange { partition: self.partition_to_move(from, to), from, to });
                to = from;
            }
            Some(chain)
        })
    }

    /// Chooses the partition for an exchange. Among the cheapest, it takes the one whose topic is most uneven
    /// between the two brokers. Otherwise a new broker could fill up with one idle topic.
    fn partition_to_move(&self, from: usize, to: usize) -> usize {
        let movable =
            self.partitions_of[from].iter().filter(|it| self.demands[**it].candidates.contains(&to));
        let ranked = movable.filter_map(|&partition| {
            let cost = self.exchange_cost(partition, from, to)?;
            let topic_surplus = self.load_of_topic(partition, from) - self.load_of_topic(partition, to);
            Some((cost, Reverse(topic_surplus), partition))
        });
        let (.., partition) = ranked.min().expect("the exchange was counted");
        partition
    }
}
