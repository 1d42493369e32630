//! CPU use of the fetcher threads and of the machine.

use std::collections::BTreeMap;

use minikafka_node::platform;

/// CPU seconds of every thread named `fetcher-...`, by its name.
pub(super) fn fetcher_cpu(pid: u32) -> BTreeMap<String, f64> {
    let fetchers = platform::thread_cpu(pid).into_iter().filter(|(name, _)| name.starts_with("fetcher-"));
    fetchers.map(|(name, cpu)| (name, cpu.as_secs_f64())).collect()
}

/// Returns the machine's busy and total CPU time, in ticks.
pub(super) fn machine_cpu() -> (u64, u64) {
    platform::cpu_ticks().map_or((0, 0), |ticks| (ticks.total - ticks.idle, ticks.total))
}
