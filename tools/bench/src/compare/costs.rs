//! `minikafka bench compare --costs`: compares minikafka with and without a setting.
//!
//! Retention cannot bound a thousand partitions without tiny segments, so each run writes a fixed volume to
//! a new cluster instead.

use std::time::Duration;

use minikafka_command::{Failure, Outcome, errln, explained, print_line};
use minikafka_node::platform;
use serde::{Deserialize, Serialize};

use super::workload::{
    Mode, RECORDS_PER_16K_BATCH, RECORDS_PER_64K_BATCH, SINGLE, SMALL_BATCHES, Settings, TOP_RATE, Workload,
};
use crate::args::{Compare, Cost, System, TopicShape, borrow_keys};
use crate::load::{Amount, Collector, Load, RoundRobin, send, send_all};
use crate::machine::Machine;
use crate::page_reserve::PageReserve;
use crate::paired::{Ratio, Summary, alternate};
use crate::system::{Running, client, first_write};
use crate::table::{Entry, Table};
use crate::{cluster, machine, table, topic};

const TOPIC: &str = "cost";
const REPLICAS: u64 = 3;
/// How often the [`PageReserve`] frees memory during a run.
const RELEASE_INTERVAL: Duration = Duration::from_millis(10);

/// The topic on one side of a comparison: with the setting, or the baseline without it.
#[derive(Clone, Copy)]
struct Side {
    partitions: i32,
    configs: Settings,
}

const BASELINE: Side = Side { partitions: 6, configs: &[] };

/// The JSON output, which `bench report` reads back.
#[derive(Serialize, Deserialize)]
pub(crate) struct Results {
    schema: u8,
    bench: String,
    command: String,
    machine: Machine,
    volume_mb: u64,
    #[serde(default)]
    tmpfs: bool,
    metrics: Vec<Metric>,
}

/// The figures of one workload, with and without one setting. Runs with the same index are a pair.
#[derive(Serialize, Deserialize)]
struct Metric {
    setting: String,
    name: String,
    with: Vec<f64>,
    without: Vec<f64>,
}

pub(super) fn costs(args: &Compare) -> Outcome {
    let baseline = machine::CpuBaseline::begin();
    let metrics = cluster::run(Box::pin(measure(args)))?;
    let results = Results {
        schema: 1,
        bench: "costs".to_owned(),
        command: machine::command_line(),
        machine: machine::describe(baseline),
        volume_mb: args.volume,
        tmpfs: platform::is_tmpfs(&tempfile::env::temp_dir()),
        metrics,
    };
    print_line(&if args.json {
        serde_json::to_string(&results).map_err(Failure::error)?
    } else {
        results.table().text()
    })
}

/// Measures two workloads for each setting of `--costs`. Runs with and without the setting alternate.
async fn measure(args: &Compare) -> Outcome<Vec<Metric>> {
    let reserve = PageReserve::new(args.volume * 1_000_000 * REPLICAS)?;
    let mut metrics = Vec::new();
    for cost in &args.costs {
        // Each workload comes with the number of records that fill one of its batches.
        let (setting, side, workloads) = match cost {
            Cost::Partitions => (
                "1,000 partitions",
                Side { partitions: 1000, ..BASELINE },
                [(SMALL_BATCHES, RECORDS_PER_16K_BATCH), (TOP_RATE, RECORDS_PER_64K_BATCH)],
            ),
            Cost::Flush => (
                "flush.messages=1",
                Side { configs: &[("flush.messages", "1")], ..BASELINE },
                [(TOP_RATE, RECORDS_PER_64K_BATCH), (SINGLE, 1)],
            ),
        };

        for (workload, batch) in workloads {
            let unit = if workload.mode == Mode::OneAtATime { "p50 µs" } else { "MB/s" };
            let name = format!("{}, {unit}", workload.name);
            let sides = [(setting, side), ("baseline", BASELINE)];
            let mut runs = alternate(&sides, args.repeat.into(), async |(label, side)| {
                let figure = run(args, *side, &workload, batch, &reserve).await?;
                errln!("{label}: {name}: {figure:.0}");
                Ok(figure)
            })
            .await?;

            let with = runs.remove(0);
            let without = runs.remove(0);
            let metric = Metric { setting: setting.to_owned(), name, with, without };
            errln!("  => {}", table::texts(&metric.row()).join(" | "));
            metrics.push(metric);
        }
    }
    Ok(metrics)
}

/// Runs a workload once on a new cluster, with `batch` records for each partition in turn.
///
/// Returns the median latency in microseconds for single records, and otherwise the rate in MB/s.
async fn run(
    args: &Compare,
    side: Side,
    workload: &Workload,
    batch: u64,
    reserve: &PageReserve,
) -> Outcome<f64> {
    reserve.refill()?;
    let (running, started) = Running::start(System::Minikafka, &borrow_keys(&args.node_config)).await?;
    let client = client(running.bootstrap(), workload.client)?;
    let Side { partitions, configs } = side;
    let load = |amount, records| Load {
        partitions: Some(RoundRobin { partitions, records }),
        ..Load::new(TOPIC, workload.values(), amount)
    };

    let measure = async {
        first_write(&client, started).await?;
        let shape = TopicShape { partitions, ..TopicShape::default() };
        topic::create_if_missing(&client, TOPIC, &shape, configs).await?;
        let producer = client.producer();
        // Once each partition has committed a record, every replica exists and is being fetched.
        send_all(&producer, &load(Amount::Records(partitions as u64), 1)).await?;

        if workload.mode == Mode::OneAtATime {
            let load = Load { window: Some(1), ..load(Amount::For(args.duration / 10), batch) };
            return Ok(send_all(&producer, &load).await?.latencies.quantile_ms(0.5) * 1000.0);
        }

        // While the records are sent, the reserve frees memory just ahead of the growing logs.
        let load = load(Amount::Records(args.volume * 1_000_000 / workload.record_bytes as u64), batch);
        let collector = Collector::default();
        let mut sending = std::pin::pin!(send(&producer, &load, &collector));
        let mut ticks = tokio::time::interval(RELEASE_INTERVAL);
        let took = loop {
            tokio::select! {
                biased;
                _ = ticks.tick() => reserve.release(collector.bytes() * REPLICAS)?,
                took = &mut sending => break took?,
            }
        };
        Ok(collector.take().checked()?.bytes as f64 / 1e6 / took.as_secs_f64())
    };
    explained(measure.await, running.bootstrap()).await
}

impl Metric {
    fn row(&self) -> Vec<Entry> {
        let [with, without] = [&self.with, &self.without].map(|runs| Entry::figure(Summary::of(runs), 0));
        let ratio = Entry::Ratio(Ratio::of(&self.with, &self.without));
        vec![Entry::Text(self.setting.clone()), Entry::Text(self.name.clone()), with, without, ratio]
    }
}

impl Results {
    fn table(&self) -> Table {
        Table {
            header: vec!["setting", "workload", "with", "without", "with / without"],
            rows: self.metrics.iter().map(Metric::row).collect(),
        }
    }

    pub(crate) fn markdown(&self) -> String {
        format!(
            "## Cost of settings{}\n\n{}\n\
             Each throughput run writes {} MB in full batches to a new minikafka cluster, \
             without retention.\n\
             The baseline has six partitions and does not sync. It is measured again beside each setting,\n\
             so compare figures only within a row.\n",
            if self.tmpfs { ", on tmpfs" } else { "" },
            self.table().markdown(),
            self.volume_mb,
        )
    }
}
