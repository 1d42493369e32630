use minikafka_model::PartitionIndex;
use proptest::collection::{btree_set, vec};
use proptest::prelude::*;
use proptest::sample::subsequence;

use super::*;

type Brokers = BTreeMap<BrokerId, Broker>;

const BALANCE: Goal = Goal::Balance { min_replicas: 1 };

fn cases(max_brokers: i32, max_partitions: usize) -> impl Strategy<Value = (Brokers, Assignment, Goal)> {
    (3..=max_brokers, 1..=4).prop_flat_map(move |(count, racks)| {
        let broker = (0..racks, prop::bool::weighted(0.9)).prop_map(|(rack, accepts_replicas): (i32, _)| {
            Broker { rack: (rack > 0).then(|| rack.to_string()), accepts_replicas }
        });
        let brokers = vec(broker, count as usize).prop_map(|it| (0..).map(BrokerId).zip(it).collect());
        // The last brokers may be new.
        let lists = (3..=count).prop_flat_map(move |used| {
            let replicas = subsequence(Vec::from_iter((0..used).map(BrokerId)), 1..=3).prop_shuffle();
            vec(replicas, 0..=max_partitions)
        });
        let names = || (0..).map(|n| (format!("t{}", n % 3), PartitionIndex(n)));
        let goal = prop_oneof![
            btree_set((0..count).prop_map(BrokerId), 1..=2).prop_map(Goal::Drain),
            Just(BALANCE),
            (2..=4usize).prop_map(|min_replicas| Goal::Balance { min_replicas }),
        ];
        (brokers, lists.prop_map(move |it| names().zip(it).collect()), goal)
    })
}

fn applied(brokers: &Brokers, before: &Assignment, goal: &Goal) -> Option<Assignment> {
    let mut after = before.clone();
    after.extend(plan(brokers, before, goal).ok()?);
    Some(after)
}

fn counts<T: Ord>(items: impl Iterator<Item = T>) -> Vec<usize> {
    let mut counts = BTreeMap::new();
    items.for_each(|it| *counts.entry(it).or_default() += 1);
    counts.into_values().collect()
}

/// Lowest if all items occur equally often.
fn unevenness<T: Ord>(items: impl Iterator<Item = T>) -> usize {
    counts(items).iter().map(|it| it * it).sum()
}

fn added(before: &[BrokerId], after: &[BrokerId]) -> usize {
    after.iter().filter(|id| !before.contains(id)).count()
}

fn must_stay(brokers: &Brokers, goal: &Goal, id: BrokerId) -> bool {
    !goal.drains(id) && (matches!(goal, Goal::Drain(_)) || !brokers[&id].accepts_replicas)
}

/// Every allowed replica set that is spread best over the racks.
fn replica_sets(brokers: &Brokers, before: &[BrokerId], goal: &Goal) -> Vec<Vec<BrokerId>> {
    let least = if let Goal::Balance { min_replicas } = goal { *min_replicas } else { 0 };
    let subset = |bits: u32| Vec::from_iter(brokers.keys().copied().filter(|id| bits & (1 << id.0) != 0));
    let mut sets = Vec::from_iter((0..1 << brokers.len()).map(subset));
    sets.retain(|set| {
        set.len() == before.len().max(least)
            && set.iter().all(|id| !goal.drains(*id) && (before.contains(id) || brokers[id].accepts_replicas))
            && before.iter().all(|id| set.contains(id) || !must_stay(brokers, goal, *id))
    });
    let crowding = |set: &Vec<BrokerId>| unevenness(set.iter().map(|id| &brokers[id].rack));
    let best = sets.iter().map(crowding).min();
    sets.retain(|set| Some(crowding(set)) == best);
    sets
}

/// Tries all combinations of the partitions' options, and returns the lowest unevenness and its fewest changes.
fn optimum<'a>(
    options: impl Iterator<Item = (&'a [BrokerId], Vec<Vec<BrokerId>>)>,
) -> Option<(usize, usize)> {
    let mut changes_by_load = BTreeMap::from([([0; 5], 0)]);
    for (before, sets) in options {
        for (load, changes) in std::mem::take(&mut changes_by_load) {
            for set in &sets {
                let mut load = load;
                set.iter().for_each(|id| load[id.0 as usize] += 1);
                let fewest = changes_by_load.entry(load).or_insert(usize::MAX);
                *fewest = (changes + added(before, set)).min(*fewest);
            }
        }
    }
    changes_by_load.into_iter().map(|(load, changes)| (load.iter().map(|it| it * it).sum(), changes)).min()
}

proptest! {
    #[test]
    fn no_plan_is_more_even_or_as_even_with_fewer_moves((brokers, before, goal) in cases(5, 8)) {
        let best = optimum(before.values().map(|it| (&it[..], replica_sets(&brokers, it, &goal))));
        let found = applied(&brokers, &before, &goal).map(|after| {
            let moves = before.iter().map(|(key, it)| added(it, &after[key])).sum();
            (unevenness(after.values().flatten()), moves)
        });
        prop_assert_eq!(found, best);
    }

    #[test]
    fn preferred_leaders_are_even_with_the_fewest_changes((brokers, before, goal) in cases(5, 8)) {
        let Some(after) = applied(&brokers, &before, &goal) else { return Ok(()) };
        let best = optimum(before.iter().map(|(key, old)| {
            let stays = must_stay(&brokers, &goal, old[0]);
            let may_lead = |id: &&BrokerId| if stays { **id == old[0] } else { brokers[id].accepts_replicas };
            (&old[..1], after[key].iter().filter(may_lead).map(|id| vec![*id]).collect())
        }));
        let changes = before.iter().filter(|(key, it)| it[0] != after[key][0]).count();
        prop_assert_eq!(Some((unevenness(after.values().map(|it| it[0])), changes)), best);
    }

    #[test]
    fn a_plan_respects_racks_and_cordons_and_leaves_nothing_to_do((brokers, before, goal) in cases(8, 40)) {
        let Some(after) = applied(&brokers, &before, &goal) else { return Ok(()) };
        for (key, replicas) in &after {
            let mut sorted = replicas.clone();
            sorted.sort();
            prop_assert!(replica_sets(&brokers, &before[key], &goal).contains(&sorted));
        }
        prop_assert_eq!(plan(&brokers, &after, &goal), Ok(Assignment::new()));
    }
}

/// Brokers in three racks, and topics with three replicas on the first `used` of them.
fn striped(count: i32, used: i32, topics: &[(&str, i32)]) -> (Brokers, Assignment) {
    let broker =
        |id: i32| (BrokerId(id), Broker { rack: Some((id % 3).to_string()), accepts_replicas: true });
    let partitions = topics.iter().flat_map(|(name, partitions)| {
        (0..*partitions).map(move |n| {
            ((name.to_string(), PartitionIndex(n)), (n..n + 3).map(|id| BrokerId(id % used)).collect())
        })
    });
    ((0..count).map(broker).collect(), partitions.collect())
}

#[test]
fn new_brokers_get_their_share_of_each_topic() {
    let (brokers, before) = striped(6, 3, &[("idle", 48), ("orders", 6)]);
    let after = applied(&brokers, &before, &BALANCE).unwrap();
    let orders = after.iter().filter(|((topic, _), _)| topic == "orders");
    assert_eq!(counts(orders.flat_map(|(_, replicas)| replicas)), [3; 6]);
    assert_eq!(counts(after.values().map(|it| it[0])), [9; 6]);
}

#[test]
fn doubling_a_large_cluster_moves_half_of_its_replicas() {
    let (brokers, before) = striped(30, 15, &[("t", 3000)]);
    let after = applied(&brokers, &before, &BALANCE).unwrap();
    assert_eq!(before.iter().map(|(key, it)| added(it, &after[key])).sum::<usize>(), 4500);
    assert_eq!(counts(after.values().flatten()), [300; 30]);
    assert_eq!(counts(after.values().map(|it| it[0])), [100; 30]);
}

#[test]
fn internal_topics_keep_no_broker_from_its_share_of_new_replicas() {
    let (brokers, mut before) = striped(6, 3, &[("__consumer_offsets", 50)]);
    before.extend((0..12).map(|n| (("orders".to_owned(), PartitionIndex(n)), vec![BrokerId(0)])));
    let after = applied(&brokers, &before, &Goal::Balance { min_replicas: 3 }).unwrap();
    let orders = after.iter().filter(|((topic, _), _)| topic == "orders");
    assert_eq!(counts(orders.flat_map(|(_, replicas)| replicas)), [6; 6]);
    assert_eq!(plan(&brokers, &after, &BALANCE), Ok(Assignment::new()));
}
