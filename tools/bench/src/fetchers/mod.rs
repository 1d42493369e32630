//! `minikafka bench fetchers`: measures follower catch-up by threads, round-trip time, partitions and fetch
//! size.

mod cell;
mod limit;
mod page;
mod threads;

use minikafka_command::{Failure, Outcome, explained, print_line};
use serde_json::{Value, json};

use crate::args::Fetchers;
use crate::metrics::{format_metric, spread};
use crate::{cluster, machine};
use cell::{Bench, Cell};

/// Measures every combination, prints the results and writes the HTML page.
pub(crate) fn fetchers(args: &Fetchers) -> Outcome {
    let watch = machine::CpuBaseline::begin();
    cluster::run(async {
        let mut bench = Bench::start().await?;
        let measured = measure(args, &mut bench).await;
        let measured = explained(measured, bench.bootstrap()).await;
        drop(bench);
        let mut report = measured?;
        limit::explain(&mut report.cells);
        if !args.json {
            print_line(&table(&report.cells))?;
            print_line(&slow_source_text(&report.slow_source))?;
        }
        let document = json!({
            "schema": 1,
            "bench": "fetchers",
            "machine": machine::describe(watch),
            "volume_mb": args.volume,
            "repeat": args.repeat,
            "cells": report.cells,
            "slow_source": report.slow_source,
        });
        if let Some(path) = &args.html {
            let page = page::page(&document);
            std::fs::write(path, page)
                .map_err(|error| Failure::error(format!("{}: {error}", path.display())))?;
            eprintln!("wrote {}", path.display());
        }
        if args.json { print_line(&document.to_string()) } else { Ok(()) }
    })
}

struct Report {
    cells: Vec<Value>,
    slow_source: Value,
}

async fn measure(args: &Fetchers, bench: &mut Bench) -> Outcome<Report> {
    let cells = cells(args);
    let mut results = Vec::new();
    for partitions in &args.partitions {
        bench.fill(*partitions, args.volume).await?;
        for cell in cells.iter().filter(|cell| cell.partitions == *partitions) {
            let mut runs = Vec::new();
            for _ in 0..args.repeat {
                runs.push(bench.measure(cell).await?);
            }
            let metrics: Vec<Value> = runs.iter().map(|run| run.metrics.clone()).collect();
            let spread = spread(&metrics);
            eprintln!(
                "{} of {}: {cell}: {} MB/s",
                results.len() + 1,
                cells.len(),
                format_metric(&spread, "/mb_per_s", 0)
            );
            let mut value = cell.to_json();
            value["figures"] = spread;
            value["threads_of"] = runs.pop().map_or(Value::Null, |run| run.threads);
            results.push(value);
        }
    }
    let slow_source = bench.slow_source().await?;
    Ok(Report { cells: results, slow_source })
}

/// Returns every combination of the flag values.
fn cells(args: &Fetchers) -> Vec<Cell> {
    let mut cells = Vec::new();
    for partitions in &args.partitions {
        for size in &args.sizes {
            for spread in &args.spread {
                for rtt_ms in &args.rtt {
                    for threads in &args.threads {
                        let (partitions, size, spread) = (*partitions, *size, *spread);
                        cells.push(Cell { threads: *threads, rtt_ms: *rtt_ms, partitions, size, spread });
                    }
                }
            }
        }
    }
    cells
}

fn table(cells: &[Value]) -> String {
    let mut table = comfy_table::Table::new();
    table.load_style(comfy_table::presets::NOTHING);
    table.set_header([
        "threads",
        "round trip",
        "partitions",
        "response",
        "spread",
        "MB/s",
        "CPU %",
        "busiest thread %",
        "threads with partitions",
        "steady p99 ms",
        "limited by",
    ]);
    for cell in cells {
        let figure = |path: &str, digits| format_metric(&cell["figures"], path, digits);
        table.add_row([
            cell["threads"].to_string(),
            format!("{} ms", cell["rtt_ms"]),
            cell["partitions"].to_string(),
            format!("{} KiB", cell["response_bytes"].as_u64().unwrap_or(0) / 1024),
            cell["spread"].as_str().unwrap_or_default().to_owned(),
            figure("/mb_per_s", 0),
            figure("/cpu_percent", 0),
            figure("/busiest_thread_percent", 0),
            figure("/threads_with_partitions", 0),
            figure("/steady_latency_ms/p99", 1),
            cell["limit"]["short"].as_str().unwrap_or_default().to_owned(),
        ]);
    }
    table.to_string()
}

fn slow_source_text(found: &Value) -> String {
    let rate = |path: &str| found.pointer(path).and_then(Value::as_f64).unwrap_or(0.0);
    format!(
        "with a {} ms delay on broker 1: partitions of broker 2 catch up at {:.0} MB/s ({:.0} without the \
         delay), those of broker 1 at {:.0} MB/s ({:.0} without)",
        found["rtt_ms"],
        rate("/slow/2"),
        rate("/near/2"),
        rate("/slow/1"),
        rate("/near/1"),
    )
}
