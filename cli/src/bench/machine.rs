//! The machine that a measurement ran on.

use minikafka_node::platform;
use serde_json::{Value, json};

/// Looks at the machine from the beginning of a measurement to its end.
#[derive(Debug, Clone, Copy)]
pub(super) struct Watch {
    stolen: f64,
    all: f64,
}

impl Watch {
    /// The measurement begins.
    pub(super) fn begin() -> Watch {
        let (stolen, all) = processor_time();
        Watch { stolen, all }
    }

    /// Of the processor time since the beginning, the part that a host gave to others although it was wanted here.
    fn stolen_percent(self) -> f64 {
        let (stolen, all) = processor_time();
        (100.0 * (stolen - self.stolen) / (all - self.all).max(1.0)).round()
    }
}

/// Ticks that were stolen, and all.
fn processor_time() -> (f64, f64) {
    platform::cpu_ticks().map_or((0.0, 0.0), |ticks| (ticks.stolen as f64, ticks.total as f64))
}

/// Processor, memory, kernel and what others took of it, as far as this system tells.
pub(super) fn describe(watch: Watch) -> Value {
    let machine = platform::machine();
    let memory = machine.memory_bytes.map(|bytes| (bytes as f64 / f64::from(1 << 30)).round() as u64);
    json!({
        "processor": machine.processor,
        "cores": std::thread::available_parallelism().map_or(0, usize::from),
        "memory_gib": memory,
        "kernel": machine.kernel.unwrap_or_default(),
        "version": env!("CARGO_PKG_VERSION"),
        "stolen_percent": watch.stolen_percent(),
        "at": minikafka_node::log_time(std::time::SystemTime::now()),
    })
}
