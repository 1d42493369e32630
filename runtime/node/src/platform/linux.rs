//! The implementation for Linux: `prctl`, `fallocate` and `/proc`.

use std::fs::{self, File};
use std::io;
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::fs::{Advice, AtFlags, FallocateFlags, StatxFlags, fadvise, fallocate, statx};
use rustix::io::{Errno, retry_on_intr};
use rustix::process::{Signal, set_parent_process_death_signal};

use super::posix::check_parent;
use super::stats::{CpuTicks, Machine, ProcessUsage};

/// The length of a clock tick in `/proc`.
const TICK_MS: u64 = 10;
/// The state of a listening socket in `/proc/net/tcp`.
const LISTENING: &str = "0A";

/// When a file was created, in nanoseconds since 1970, if its file system records that.
pub(crate) fn creation_time_ns(directory: BorrowedFd<'_>, path: &Path) -> Option<u64> {
    let stat = statx(directory, path, AtFlags::empty(), StatxFlags::BTIME).ok()?;
    let since_1970 = Duration::new(stat.stx_btime.tv_sec.try_into().ok()?, stat.stx_btime.tv_nsec);
    StatxFlags::from_bits_retain(stat.stx_mask)
        .contains(StatxFlags::BTIME)
        .then_some(since_1970.as_nanos() as u64)
}

/// Makes the kernel send SIGTERM to this process when the thread that started it, in process `parent`, exits.
///
/// # Errors
/// The parent has already exited.
pub fn end_with_parent(parent: u32) -> io::Result<()> {
    set_parent_process_death_signal(Some(Signal::TERM))?;
    check_parent(parent)
}

/// The processes of these process groups, except those that have exited and are not reaped yet.
pub fn processes_in_groups(groups: &[u32]) -> Vec<u32> {
    let is_member = |pid: u32| {
        // The program's name is in parentheses, and may contain any character.
        let stat = fs::read(format!("/proc/{pid}/stat")).ok()?;
        let stat = String::from_utf8_lossy(&stat);
        let mut fields = stat.rsplit_once(')')?.1.split_whitespace();
        let (state, _parent, group) = (fields.next()?, fields.next()?, fields.next()?);
        Some(state != "Z" && groups.contains(&group.parse().ok()?))
    };
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    pids.filter(|pid| is_member(*pid) == Some(true)).collect()
}

/// The running processes that were started with `variable`, given as `NAME=VALUE`, in their environment.
pub fn processes_with_variable(variable: &str) -> Vec<u32> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let has_variable = |pid: &u32| {
        let environment = fs::read(format!("/proc/{pid}/environ")).unwrap_or_default();
        environment.split(|byte| *byte == 0).any(|it| it == variable.as_bytes())
    };
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).filter(has_variable).collect()
}

/// Reserves disk space for the first `len` bytes, if the file system can. The file's size does not change.
///
/// # Errors
/// The disk is full or failing.
pub fn preallocate(file: &File, len: u64) -> io::Result<()> {
    if len == 0 {
        return Ok(());
    }
    match retry_on_intr(|| fallocate(file, FallocateFlags::KEEP_SIZE, 0, len)) {
        Ok(()) | Err(Errno::OPNOTSUPP | Errno::NOSYS) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Allocates blocks beyond the end of a file, but only on ext4, where delayed allocation takes a fifth of the
/// time of an append. XFS allocates ahead by itself, and on tmpfs and Btrfs doing so would be harmful.
pub(crate) fn allocate_ahead(file: &File, range: std::ops::Range<u64>) {
    const EXT4_MAGIC: rustix::fs::FsWord = 0xef53;
    /// Allocate ahead only if the disk has space for this many such ranges. Otherwise real writes need it.
    const SPARE_RANGES: u64 = 256;
    let length = range.end.saturating_sub(range.start);
    let has_space = |disk: &rustix::fs::StatFs| {
        i128::from(disk.f_bavail) * i128::from(disk.f_bsize) >= i128::from(length * SPARE_RANGES)
    };
    if rustix::fs::fstatfs(file).is_ok_and(|disk| disk.f_type == EXT4_MAGIC && has_space(&disk)) {
        // The append reports any error that matters.
        let _ = fallocate(file, FallocateFlags::KEEP_SIZE, range.start, length);
    }
}

/// Makes the next read of a file go to the disk.
///
/// # Errors
/// The disk is failing.
pub fn evict_from_page_cache(file: &File) -> io::Result<()> {
    file.sync_data()?;
    Ok(fadvise(file, 0, None, Advice::DontNeed)?)
}

/// Whether a path is on a file system in memory.
pub fn is_tmpfs(path: &Path) -> bool {
    const TMPFS_MAGIC: rustix::fs::FsWord = 0x0102_1994;
    rustix::fs::statfs(path).is_ok_and(|it| it.f_type == TMPFS_MAGIC)
}

/// Syncs every file on the file system of `file`. Returns `None` if the system cannot do that.
pub(crate) fn sync_file_system(file: &File) -> Option<io::Result<()>> {
    Some(rustix::fs::syncfs(file).map_err(Into::into))
}

/// CPU time and memory of a process.
pub fn process_usage(pid: u32) -> Option<ProcessUsage> {
    Some(ProcessUsage {
        cpu: cpu_time(Path::new(&format!("/proc/{pid}")))?,
        resident_bytes: bytes_field(&format!("/proc/{pid}/status"), "VmRSS")?,
    })
}

/// The anonymous resident memory of this process. Before Linux 4.5, the result includes mapped files.
#[cfg(target_env = "gnu")]
pub(super) fn anonymous_bytes() -> Option<u64> {
    ["RssAnon", "VmRSS"].into_iter().find_map(|name| bytes_field("/proc/self/status", name))
}

/// Name and CPU time of each thread of a process.
pub fn thread_cpu(pid: u32) -> Vec<(String, Duration)> {
    let thread = |task: PathBuf| Some((read(task.join("comm"))?, cpu_time(&task)?));
    entries(format!("/proc/{pid}/task")).filter_map(thread).collect()
}

/// The id of the process that listens on a TCP port. Processes of other users are not found.
pub fn listening_process(port: u16) -> Option<u32> {
    let suffix = format!(":{port:04X}");
    let socket = |line: &str| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let [_, local, _, LISTENING, _, _, _, _, _, inode, ..] = fields[..] else { return None };
        local.ends_with(&suffix).then(|| PathBuf::from(format!("socket:[{inode}]")))
    };
    let mut tables = ["/proc/net/tcp", "/proc/net/tcp6"].into_iter().filter_map(read);
    let socket = tables.find_map(|table| table.lines().find_map(socket))?;
    let mut pids = entries("/proc").filter_map(|path| path.file_name()?.to_str()?.parse::<u32>().ok());
    pids.find(|pid| {
        entries(format!("/proc/{pid}/fd")).any(|fd| fs::read_link(fd).is_ok_and(|it| it == socket))
    })
}

/// How the machine's processors have spent their time.
pub fn cpu_ticks() -> Option<CpuTicks> {
    let stat = read("/proc/stat")?;
    let ticks: Vec<u64> = stat.split_whitespace().skip(1).take(8).map_while(|it| it.parse().ok()).collect();
    let [_user, _nice, _system, idle, iowait, _irq, _softirq, stolen] = ticks[..] else { return None };
    Some(CpuTicks { total: ticks.iter().sum(), idle: idle + iowait, stolen })
}

/// Describes the machine.
pub fn machine() -> Machine {
    Machine {
        processor: field("/proc/cpuinfo", "model name"),
        memory_bytes: bytes_field("/proc/meminfo", "MemTotal"),
        kernel: read("/proc/sys/kernel/osrelease"),
    }
}

/// The user and system time of the process or thread whose directory in `/proc` is `task`.
fn cpu_time(task: &Path) -> Option<Duration> {
    let stat = read(task.join("stat"))?;
    // The name in parentheses may contain anything. User and system time are fields 14 and 15.
    let times = stat.rsplit_once(')')?.1.split_whitespace().skip(11).take(2);
    let ticks: u64 = times.map(|it| it.parse::<u64>().ok()).sum::<Option<_>>()?;
    Some(Duration::from_millis(ticks * TICK_MS))
}

fn read(path: impl AsRef<Path>) -> Option<String> {
    Some(fs::read_to_string(path).ok()?.trim().to_owned())
}

fn entries(directory: impl AsRef<Path>) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// The value of the first line of the form `name: value` in a file.
fn field(path: &str, name: &str) -> Option<String> {
    Some(read(path)?.lines().find(|line| line.starts_with(name))?.split_once(':')?.1.trim().to_owned())
}

/// Like [`field`], for a value such as `1234 kB`. Returns it in bytes.
fn bytes_field(path: &str, name: &str) -> Option<u64> {
    Some(field(path, name)?.strip_suffix(" kB")?.parse::<u64>().ok()? * 1024)
}
