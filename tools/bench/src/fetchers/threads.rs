//! CPU use of the fetcher threads and of the machine.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use minikafka_node::platform;

/// The unit in which the kernel counts the time of each core.
const TICK: Duration = Duration::from_millis(10);
const LOAD_SAMPLE_TIME: Duration = Duration::from_millis(300);
const START_SAMPLES: usize = 3;
/// The clusters count as idle up to this percentage of all CPU time. Heartbeats and empty fetches take less.
const IDLE_PERCENT: f64 = 10.0;
const MAX_IDLE_WAIT: Duration = Duration::from_secs(10);

/// CPU seconds of every thread named `fetcher-...`, by its name.
pub(super) fn fetcher_cpu(pid: u32) -> BTreeMap<String, f64> {
    let fetchers = platform::thread_cpu(pid).into_iter().filter(|(name, _)| name.starts_with("fetcher-"));
    fetchers.map(|(name, cpu)| (name, cpu.as_secs_f64())).collect()
}

/// Returns the machine's busy and total CPU time, in ticks.
pub(super) fn machine_cpu() -> (u64, u64) {
    platform::cpu_ticks().map_or((0, 0), |ticks| (ticks.total - ticks.idle, ticks.total))
}

/// How busy the machine is between two runs, in percent.
pub(super) struct IdleLoad {
    /// The share of the benchmark's own clusters. It can be high, because a JVM goes on compiling after a
    /// run.
    clusters: f64,
    pub(super) other_programs: f64,
}

impl IdleLoad {
    /// Measures the load for [`LOAD_SAMPLE_TIME`]. `pids` are the nodes of all clusters.
    pub(super) async fn sample(pids: &[u32]) -> IdleLoad {
        let clusters_cpu =
            || pids.iter().filter_map(|pid| platform::process_usage(*pid)).map(|it| it.cpu).sum::<Duration>();
        let (busy_before, all_before) = machine_cpu();
        let clusters_before = clusters_cpu();
        tokio::time::sleep(LOAD_SAMPLE_TIME).await;
        let (busy, all) = machine_cpu();

        let clusters = clusters_cpu().saturating_sub(clusters_before);
        IdleLoad::of(clusters, busy.saturating_sub(busy_before), all.saturating_sub(all_before))
    }

    /// Divides the machine's busy time between the clusters, which used `clusters` of CPU time, and other
    /// programs.
    fn of(clusters: Duration, busy_ticks: u64, all_ticks: u64) -> IdleLoad {
        let percent = |ticks: f64| (100.0 * ticks / all_ticks.max(1) as f64).round();
        let clusters = clusters.div_duration_f64(TICK).min(busy_ticks as f64);
        IdleLoad { clusters: percent(clusters), other_programs: percent(busy_ticks as f64 - clusters) }
    }
}

/// The share of the machine that other programs use before the benchmark starts, in percent. It is the lowest of
/// a few samples, so that the end of a build does not count.
pub(super) async fn load_at_start() -> f64 {
    let mut lowest = f64::INFINITY;
    for _ in 0..START_SAMPLES {
        lowest = lowest.min(IdleLoad::sample(&[]).await.other_programs);
    }
    lowest
}

/// Waits until the clusters are idle, so that work left from one's last run does not slow down the other.
pub(super) async fn wait_until_idle(pids: &[u32]) {
    let started = Instant::now();
    while IdleLoad::sample(pids).await.clusters > IDLE_PERCENT && started.elapsed() < MAX_IDLE_WAIT {}
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clusters_are_no_other_programs() {
        for (clusters_ms, expected) in [(0, (0.0, 50.0)), (240, (40.0, 10.0)), (310, (50.0, 0.0))] {
            let load = IdleLoad::of(Duration::from_millis(clusters_ms), 30, 60);
            assert_eq!((load.clusters, load.other_programs), expected);
        }
    }
}
