//! `minikafka bench fetchers`: how fast a follower catches up, by number of fetcher threads, round trip, partitions and fetch sizes.

mod cell;
mod limit;
mod page;
mod threads;

use serde_json::{Value, json};

use super::args::Fetchers;
use super::figures::{spread, told};
use super::{lab, machine};
use crate::failure::{Failure, Outcome, answer};
use cell::{Bench, Cell};

/// Measures every cell, tells it, and writes the page.
pub(super) fn fetchers(asked: &Fetchers) -> Outcome {
    let watch = machine::Watch::begin();
    lab::run(async {
        let mut bench = Bench::start().await?;
        let measured = measure(asked, &mut bench).await;
        drop(bench);
        let mut report = measured?;
        limit::explain(&mut report.cells);
        if !asked.json {
            answer(&table(&report.cells))?;
            answer(&slow_source_in_words(&report.slow_source))?;
        }
        let whole = json!({
            "schema": 1,
            "bench": "fetchers",
            "machine": machine::describe(watch),
            "volume_mb": asked.volume,
            "repeat": asked.repeat,
            "cells": report.cells,
            "slow_source": report.slow_source,
        });
        if let Some(path) = &asked.html {
            let page = page::page(&whole);
            std::fs::write(path, page)
                .map_err(|error| Failure::error(format!("{}: {error}", path.display())))?;
            eprintln!("the page is {}", path.display());
        }
        if asked.json { answer(&whole.to_string()) } else { Ok(()) }
    })
}

struct Report {
    cells: Vec<Value>,
    slow_source: Value,
}

async fn measure(asked: &Fetchers, bench: &mut Bench) -> Outcome<Report> {
    let cells = cells(asked);
    let mut told_cells = Vec::new();
    for partitions in &asked.partitions {
        bench.fill(*partitions, asked.volume).await?;
        for cell in cells.iter().filter(|cell| cell.partitions == *partitions) {
            let mut runs = Vec::new();
            for _ in 0..asked.repeat {
                runs.push(bench.measure(cell).await?);
            }
            let figures: Vec<Value> = runs.iter().map(|run| run.figures.clone()).collect();
            let spread = spread(&figures);
            eprintln!(
                "{} of {}: {cell}: {} MB/s",
                told_cells.len() + 1,
                cells.len(),
                told(&spread, "/mb_per_s", 0)
            );
            let mut value = cell.to_json();
            value["figures"] = spread;
            value["threads_of"] = runs.pop().map_or(Value::Null, |run| run.threads);
            told_cells.push(value);
        }
    }
    let slow_source = bench.slow_source().await?;
    Ok(Report { cells: told_cells, slow_source })
}

/// Every combination that the flags ask for.
fn cells(asked: &Fetchers) -> Vec<Cell> {
    let mut cells = Vec::new();
    for partitions in &asked.partitions {
        for size in &asked.sizes {
            for spread in &asked.spread {
                for rtt_ms in &asked.rtt {
                    for threads in &asked.threads {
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
        let figure = |path: &str, digits| told(&cell["figures"], path, digits);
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

fn slow_source_in_words(found: &Value) -> String {
    let rate = |path: &str| found.pointer(path).and_then(Value::as_f64).unwrap_or(0.0);
    format!(
        "one slow source (broker 1, {} ms away): partitions led by broker 2 catch up with {:.0} MB/s, beside a near broker 1 with {:.0}; those of broker 1 with {:.0} instead of {:.0}",
        found["rtt_ms"],
        rate("/slow/2"),
        rate("/near/2"),
        rate("/slow/1"),
        rate("/near/1"),
    )
}
