//! What both programs share. Each takes `produce|consume TOPIC RECORDS SIZE KEY=VALUE...`.

pub type Error = Box<dyn std::error::Error>;

/// How many deliveries a producer has outstanding. The clients' own limits differ.
pub const WINDOW: usize = 10_000;

pub struct Workload {
    pub produces: bool,
    pub topic: String,
    pub records: usize,
    pub size: usize,
    pub settings: Vec<(String, String)>,
}

impl Workload {
    pub fn from_arguments() -> Result<Workload, Error> {
        let arguments = Vec::from_iter(std::env::args().skip(1));
        let [role, topic, records, size, settings @ ..] = arguments.as_slice() else {
            return Err("expected produce|consume TOPIC RECORDS SIZE KEY=VALUE...".into());
        };
        let settings = settings.iter().filter_map(|setting| setting.split_once('='));
        Ok(Workload {
            produces: role == "produce",
            topic: topic.clone(),
            records: records.parse()?,
            size: size.parse()?,
            settings: settings.map(|(key, value)| (key.to_owned(), value.to_owned())).collect(),
        })
    }
}

/// Prints the peak resident memory in KiB. The parent's `rusage` would include its own size at the fork.
pub fn print_peak_memory() -> Result<(), Error> {
    let status = std::fs::read_to_string("/proc/self/status")?;
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.strip_suffix("kB"));
    println!("{}", peak.ok_or("no VmHWM")?.trim());
    Ok(())
}
