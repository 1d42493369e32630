//! CPU use of the fetcher threads and of the machine.

use std::collections::BTreeMap;
use std::time::Duration;

use minikafka_node::platform;

/// The kernel counts 100 ticks a second for each core.
const LOAD_SAMPLE_TIME: Duration = Duration::from_millis(300);

/// CPU seconds of every thread named `fetcher-...`, by its name.
pub(super) fn fetcher_cpu(pid: u32) -> BTreeMap<String, f64> {
    let fetchers = platform::thread_cpu(pid).into_iter().filter(|(name, _)| name.starts_with("fetcher-"));
    fetchers.map(|(name, cpu)| (name, cpu.as_secs_f64())).collect()
}

/// Returns the machine's busy and total CPU time, in ticks.
pub(super) fn machine_cpu() -> (u64, u64) {
    platform::cpu_ticks().map_or((0, 0), |ticks| (ticks.total - ticks.idle, ticks.total))
}

/// Returns how busy other programs keep the machine, in percent. The caller's clusters must be idle.
pub(super) async fn other_load() -> f64 {
    let (busy_before, all_before) = machine_cpu();
    tokio::time::sleep(LOAD_SAMPLE_TIME).await;
    let (busy, all) = machine_cpu();
    (100.0 * busy.saturating_sub(busy_before) as f64 / all.saturating_sub(all_before).max(1) as f64).round()
}
