//! The implementation for Unix systems other than Linux: polling and standard tools.
#![cfg_attr(target_os = "linux", allow(unreachable_pub))]

use std::fs::File;
use std::io;
use std::process::Command;
use std::time::Duration;

use rustix::process::{Signal, getpid, kill_process};

use super::posix::check_parent;
use super::stats::{CpuTicks, Machine, ProcessUsage};

const PARENT_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Unknown, because macOS moves the creation time back with the modification time, which compaction sets. APFS
/// reuses no inode number, so that alone identifies a file.
#[cfg(not(target_os = "linux"))]
pub(crate) fn creation_time_ns(
    _directory: std::os::fd::BorrowedFd<'_>,
    _path: &std::path::Path,
) -> Option<u64> {
    None
}

/// Starts a thread that sends SIGTERM to this process when process `parent` exits.
///
/// # Errors
/// The parent has already exited, or no thread can be started.
pub fn end_with_parent(parent: u32) -> io::Result<()> {
    check_parent(parent)?;
    let watch = move || {
        while check_parent(parent).is_ok() {
            std::thread::sleep(PARENT_POLL_INTERVAL);
        }
        kill_process(getpid(), Signal::TERM)
    };
    crate::spawn_named("parent-watch", watch).map(drop)
}

/// Does nothing: preallocation is only a hint, and POSIX cannot reserve space without growing the file.
///
/// # Errors
/// None on this system.
pub fn preallocate(_file: &File, _len: u64) -> io::Result<()> {
    Ok(())
}

/// Does nothing: POSIX cannot allocate blocks without growing the file.
#[cfg_attr(target_os = "linux", allow(dead_code))]
pub(crate) fn allocate_ahead(_file: &File, _range: std::ops::Range<u64>) {}

/// Fails on this system. On Linux, it makes the next read of a file go to the disk.
///
/// # Errors
/// Always: this system cannot evict one file.
#[cfg_attr(target_os = "linux", allow(dead_code))]
pub fn evict_from_page_cache(_file: &File) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Returns false: POSIX does not report the type of a file system.
#[cfg_attr(target_os = "linux", allow(dead_code))]
pub fn is_tmpfs(_path: &std::path::Path) -> bool {
    false
}

/// Returns `None`: POSIX `sync` neither waits for the writes nor reports their errors.
#[cfg_attr(target_os = "linux", allow(dead_code))]
pub(crate) fn sync_file_system(_file: &File) -> Option<io::Result<()>> {
    None
}

/// CPU time and memory of a process, from `ps`.
pub fn process_usage(pid: u32) -> Option<ProcessUsage> {
    parse_usage(&output("ps", &["-o", "rss=", "-o", "time=", "-p", &pid.to_string()])?)
}

/// Parses `KiB [[days-]hours:]minutes:seconds[.fraction]`.
pub(super) fn parse_usage(line: &str) -> Option<ProcessUsage> {
    let (kib, time) = line.split_once(' ')?;
    let parts = time.trim().rsplit([':', '-']).zip([1.0, 60.0, 3600.0, 86_400.0]);
    let seconds = parts.map(|(part, unit)| Some(part.parse::<f64>().ok()? * unit)).sum::<Option<f64>>()?;
    Some(ProcessUsage {
        cpu: Duration::try_from_secs_f64(seconds).ok()?,
        resident_bytes: kib.parse::<u64>().ok()? * 1024,
    })
}

/// Returns no threads, because no standard tool reports their CPU time by name.
pub fn thread_cpu(_pid: u32) -> Vec<(String, Duration)> {
    Vec::new()
}

/// The id of the process that listens on a TCP port, from `lsof`.
pub fn listening_process(port: u16) -> Option<u32> {
    output("lsof", &["-t", "-n", &format!("-iTCP:{port}"), "-sTCP:LISTEN"])?.lines().next()?.parse().ok()
}

/// Returns `None`, because no standard tool reports how the processors have spent their time.
pub fn cpu_ticks() -> Option<CpuTicks> {
    None
}

/// Describes the machine.
pub fn machine() -> Machine {
    let sysctl = |name| output("sysctl", &["-n", name]);
    Machine {
        processor: sysctl("machdep.cpu.brand_string").or_else(|| sysctl("hw.model")),
        memory_bytes: sysctl("hw.memsize").or_else(|| sysctl("hw.physmem")).and_then(|it| it.parse().ok()),
        kernel: output("uname", &["-r"]),
    }
}

/// Runs a program, and returns its trimmed standard output if it succeeds.
fn output(program: &str, arguments: &[&str]) -> Option<String> {
    let output = Command::new(program).args(arguments).env("LC_ALL", "C").output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// The processes of these process groups, except those that have exited and are not reaped yet.
#[cfg_attr(target_os = "linux", allow(dead_code))]
pub fn processes_in_groups(groups: &[u32]) -> Vec<u32> {
    let member = |line: &str| {
        let mut fields = line.split_whitespace();
        let (pid, group, state) = (fields.next()?, fields.next()?, fields.next()?);
        let is_member = !state.starts_with('Z') && groups.contains(&group.parse().ok()?);
        if is_member { pid.parse().ok() } else { None }
    };
    let table = output("ps", &["-A", "-o", "pid=", "-o", "pgid=", "-o", "stat="]).unwrap_or_default();
    table.lines().filter_map(member).collect()
}

/// Returns no processes: POSIX has no way to read the environment of another process.
#[cfg_attr(target_os = "linux", allow(dead_code))]
pub fn processes_with_variable(_variable: &str) -> Vec<u32> {
    Vec::new()
}
