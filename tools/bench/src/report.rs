//! `minikafka bench report`: renders JSON results as one Markdown page with SVG plots.

use minikafka_command::{Failure, Outcome, print_line, read_text};
use serde::Deserialize;
use serde_json::Value;

use crate::args::Report;
use crate::metrics::format_metric;
use crate::paired::Summary;
use crate::table::{Table, optional};
use crate::{chart, compare, fetchers, groups, transactions};

const HEAD: &str = "Figures are medians, with the range in parentheses. Two sides run alternately and each pair of runs gives one
ratio; against Kafka, a ratio above 1 favours minikafka. A ratio is inconclusive (`?`) if a pair is more than
25 % from the median, or if the pairs disagree on the winner by more than 5 %. Clients, brokers and
controllers share one machine, so ratios and CPU time say more than absolute rates. 1 MB is 10^6 bytes.
";

const COMMANDS: &str = "## Commands and hardware

`minikafka bench report` generates this page from the JSON results of these commands. `tests/performance/run`
repeats the project's own, whose results are in [performance/](performance/).
";

const IN_FLIGHT: &str = "## Fetches in flight

An empty follower copies from two leaders, with several values of `minikafka.replica.fetch.max.in.flight`. Kafka
always has one fetch in flight. At equal settings it has the same fetch sizes, and at equal bytes they are multiplied
by that value. Only runs in the same row alternate. The writes have acks=all and come at 2,000 records a second from
one idempotent producer with linger.ms=1, once the follower is in sync and after a lead-in of 300 ms. Each partition
has two replicas.
";

/// The kinds of results, in the order of their sections.
const KINDS: [&str; 9] = [
    "compare",
    "compare-tls",
    "stock-client",
    "fetchers",
    "costs",
    "growth",
    "groups",
    "transactions",
    "failover",
];

#[derive(Default)]
struct Page {
    summary: String,
    sections: Vec<String>,
    /// The rows of all failover results, which share one table.
    failover: Vec<Vec<String>>,
    commands: Vec<Vec<String>>,
    /// The names and contents of the files that the page links.
    files: Vec<(String, String)>,
}

/// Parsed JSON can take a hundred times the memory of its text.
const MAX_RESULT_BYTES: usize = 2 << 20;

/// Reads the files, writes the plots and prints the page.
pub(crate) fn report(args: &Report) -> Outcome {
    let (mut files, mut page) = (Vec::new(), Page::default());
    for path in &args.files {
        let named = |error: String| Failure::usage(format!("{}: {error}", path.display()));
        let text = read_text(path).map_err(|error| named(error.to_string()))?;
        if text.len() > MAX_RESULT_BYTES {
            return Err(named(format!("a result file has at most {} MiB", MAX_RESULT_BYTES >> 20)));
        }
        if path.extension().is_some_and(|it| it == "md") {
            page.summary += &format!("{}\n\n", text.trim());
            continue;
        }
        files.push((path, serde_json::from_str::<Value>(&text).map_err(|error| named(error.to_string()))?));
    }
    files.sort_by_key(|(path, results)| {
        (KINDS.iter().position(|it| results["bench"] == *it), path.file_stem())
    });
    for (path, results) in &files {
        let expected =
            "expected the --json output of bench compare, failover, fetchers, groups or transactions";
        page.add(results).ok_or_else(|| Failure::usage(format!("{}: {expected}", path.display())))?;
    }
    if let Some(directory) = &args.plots {
        for (name, content) in &page.files {
            std::fs::create_dir_all(directory)
                .and_then(|()| std::fs::write(directory.join(name), content))
                .map_err(|error| Failure::error(format!("{}: {error}", directory.join(name).display())))?;
        }
    }
    print_line(page.markdown().trim_end())
}

impl Page {
    fn add(&mut self, results: &Value) -> Option<()> {
        let kind = results["bench"].as_str()?;
        let alone = kind
            .starts_with("compare")
            .then(|| compare::Results::deserialize(results).ok()?.single_system_markdown());
        match kind {
            _ if let Some(Some(section)) = alone => self.sections.push(section),
            "compare" => {
                let results = compare::Results::deserialize(results).ok()?;
                // The method is described once.
                if results.has_only_reads() && !self.sections.is_empty() {
                    self.sections.push(results.reads_markdown());
                } else if results.is_on_tmpfs() && !self.sections.is_empty() {
                    self.sections.push(results.tmpfs_markdown());
                } else {
                    let plot = self.plot(kind, "Ratios by workload", &results.plot());
                    self.sections.push(results.markdown(&plot));
                }
            }
            "compare-tls" => self.sections.push(compare::Results::deserialize(results).ok()?.tls_markdown()),
            "costs" => self.sections.push(compare::costs::Results::deserialize(results).ok()?.markdown()),
            "groups" => self.sections.push(groups::markdown(&Deserialize::deserialize(results).ok()?)),
            "transactions" => {
                self.sections.push(transactions::markdown(&Deserialize::deserialize(results).ok()?));
            }
            "growth" => self.sections.push(growth(results)?),
            "stock-client" => self.sections.push(stock_client(results)),
            "fetchers" => self.add_fetchers(results)?,
            "failover" => self.add_failover(results)?,
            _ => return None,
        }
        if results["machine"].is_object() {
            let command =
                results["command"].as_str().map_or(format!("minikafka bench {kind}"), str::to_owned);
            self.commands.push(vec![format!("`{command}`"), machine(&results["machine"])]);
        }
        Some(())
    }

    /// Adds a plot and returns the Markdown that shows it.
    fn plot(&mut self, kind: &str, description: &str, svg: &str) -> String {
        let number = self.files.iter().filter(|(name, _)| name.starts_with(kind)).count() + 1;
        self.files.push((format!("{kind}-{number}.svg"), chart::standalone(svg)));
        format!("![{description}](performance/{kind}-{number}.svg)\n")
    }

    fn add_fetchers(&mut self, results: &Value) -> Option<()> {
        let cells = results["cells"].as_array()?;
        if let Some(table) = fetchers::in_flight_table(cells) {
            self.sections.push(format!("{IN_FLIGHT}\n{}", table.markdown()));
            return Some(());
        }
        let plots: String = fetchers::charts(cells)
            .map(|(chart, _)| self.plot("fetchers", &chart.y_label, &chart.svg()))
            .collect();
        self.files.push(("fetchers.html".to_owned(), fetchers::page(results)));
        let kafka = if results["kafka_version"].is_string() {
            "Both systems fetch through the same delaying proxy, even at 0 ms. Kafka's follower stays warm\n\
             between runs, and the partitions are placed so that its hash uses every thread.\n"
        } else {
            ""
        };
        self.sections.push(format!(
            "## Fetcher threads\n\n\
             An empty follower copies up to {} MB from two leaders. A rate is inconclusive if its {} runs\n\
             differ by more than 15 %. The threads needed are the fewest within 15 % of the best rate.\n\
             {kafka}[Details](performance/fetchers.html) cover each combination.\n\n{plots}\n{}",
            results["volume_mb"],
            results["repeat"],
            fetchers::overview(cells).markdown(),
        ));
        Some(())
    }

    fn add_failover(&mut self, results: &Value) -> Option<()> {
        let configs = Vec::<(String, String)>::deserialize(&results["node_config"]).unwrap_or_default();
        let configs: String = configs.iter().map(|(key, value)| format!(", `{key}={value}`")).collect();
        for result in results["results"].as_array()? {
            for (field, name) in [
                ("without_writes_ms", "longest gap between writes"),
                ("topic_created_ms", "time to create a topic"),
            ] {
                if let Some(times) = result.get(field) {
                    let mut row = vec![format!("{}{configs}", result["event"].as_str()?), name.to_owned()];
                    row.extend(["trials", "median", "p90", "max"].map(|it| optional(times[it].as_f64(), 0)));
                    self.failover.push(row);
                }
            }
        }
        Some(())
    }

    fn markdown(mut self) -> String {
        if !self.failover.is_empty() {
            let header = vec!["event", "metric", "trials", "median ms", "p90 ms", "max ms"];
            self.sections.push(format!(
                "## Failover\n\n\
                 A leader or the active controller fails while three partitions receive single records with \
                 acks=all.\n\n{}",
                Table { header, rows: self.failover }.markdown()
            ));
        }
        let commands = Table { header: vec!["command", "measured on"], rows: self.commands };
        format!(
            "# Performance\n\n{}{HEAD}\n{}\n{COMMANDS}\n{}",
            self.summary,
            self.sections.join("\n"),
            commands.markdown()
        )
    }
}

fn machine(machine: &Value) -> String {
    let text = |name: &str| machine[name].to_string().replace('"', "");
    format!(
        "{}, {} cores, {} GiB, kernel {}, {} % CPU steal; minikafka {}{}; {}",
        text("processor"),
        text("cores"),
        text("memory_gib"),
        text("kernel"),
        text("stolen_percent"),
        text("version"),
        machine["commit"].as_str().map(|commit| format!(" at `{commit}`")).unwrap_or_default(),
        text("at").split(' ').next().unwrap_or_default()
    )
}

fn stock_client(results: &Value) -> String {
    format!(
        "With its defaults and acks=all, {} writes {} MB/s of {} B records to minikafka\n\
         (`tests/performance/stock_client.py`, {} runs of {} s).\n",
        results["client"].as_str().unwrap_or_default(),
        format_metric(&results["spread"], "/mb_per_s", 0),
        results["record_bytes"],
        results["repeat"],
        results["seconds"],
    )
}

fn growth(results: &Value) -> Option<String> {
    let mut rows = Vec::new();
    for (key, unit) in
        [("partitions", "partitions"), ("data", "MB of records"), ("connections", "connections")]
    {
        let Some(result) = results.get(key) else { continue };
        let mut row = vec![format!("{} to {} {unit}", result["sizes"][0], result["sizes"][1])];
        for (figure, digits) in [("seconds", 2), ("cpu_seconds", 2), ("peak_mb", 0)] {
            let [small, large] =
                ["small", "large"].map(|size| Summary::deserialize(&result[figure][size]).ok());
            let ratio = optional(result[figure]["ratio"].as_f64(), 1);
            row.push(format!("{:.digits$} to {:.digits$}: {ratio} times", small?, large?));
        }
        rows.push(row);
    }
    Some(format!(
        "## Scale\n\n\
         `tests/performance/scale.py --growth` ran each size {} times on new clusters, with three replicas\n\
         and at most 4,096 open files. It creates, writes, reads, fails over, recovers and deletes the\n\
         partitions. It writes and reads the records, and recovers them after a crash. The connections send\n\
         Metadata requests.{}\n\n{}",
        results["rounds"],
        results["version"].as_str().map(|it| format!(" Measured with {it}.")).unwrap_or_default(),
        Table { header: vec!["size", "seconds", "broker CPU seconds", "peak MB of a broker"], rows }
            .markdown()
    ))
}
