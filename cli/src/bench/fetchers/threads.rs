//! The fetcher threads of a process: how much CPU each has used.

use std::collections::BTreeMap;

use minikafka_node::platform;

/// CPU seconds of every thread named `fetcher-...`, by its name.
pub(super) fn fetcher_cpu(pid: u32) -> BTreeMap<String, f64> {
    let fetchers = platform::thread_cpu(pid).into_iter().filter(|(name, _)| name.starts_with("fetcher-"));
    fetchers.map(|(name, cpu)| (name, cpu.as_secs_f64())).collect()
}

/// Busy and whole CPU time of the machine, in ticks.
pub(super) fn machine_cpu() -> (u64, u64) {
    platform::cpu_ticks().map_or((0, 0), |ticks| (ticks.total - ticks.idle, ticks.total))
}
