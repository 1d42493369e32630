//! Calls that every Unix system has.

use std::ffi::{CStr, CString};
use std::time::Duration;
use std::{io, ptr};

use rustix::io::Errno;
use rustix::process::{Pid, Resource, Rlimit, getrlimit, setrlimit, test_kill_process};
use rustix::time::{ClockId, clock_gettime};

/// Caps a limit on open files at what the system honours. macOS accepts a limit above `kern.maxfilesperproc`,
/// but does not honour it. Every Mac allows `OPEN_MAX`.
fn honoured(limit: u64) -> u64 {
    const OPEN_MAX: u64 = 10_240;
    if cfg!(target_os = "macos") { limit.min(OPEN_MAX) } else { limit }
}

/// The CPU time of the calling thread.
pub fn current_thread_cpu() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

/// The soft limit on open files.
pub fn open_file_limit() -> usize {
    let limit = honoured(getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX));
    limit.try_into().unwrap_or(usize::MAX)
}

/// Raises the soft limit on open files to the hard limit, as the JVM does for Kafka.
pub fn raise_open_file_limit() {
    let Rlimit { current: Some(soft), maximum } = getrlimit(Resource::Nofile) else { return };
    // A system without a hard limit may reject values above a kernel setting, so halve until one is accepted.
    let mut wanted = honoured(maximum.unwrap_or(1 << 20));
    while wanted > soft {
        if setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), maximum }).is_ok() {
            return tracing::info!("raised the limit on open files from {soft} to {wanted}");
        }
        wanted /= 2;
    }
}

/// Whether a process with this id exists. One that has exited counts until its parent reaps it.
pub fn process_exists(pid: u32) -> bool {
    let pid = i32::try_from(pid).ok().and_then(Pid::from_raw);
    pid.is_some_and(|pid| test_kill_process(pid) != Err(Errno::SRCH))
}

/// Whether SIGHUP is ignored, as under `nohup`.
#[allow(unsafe_code)]
pub fn ignores_hangup() -> bool {
    // SAFETY: all zeros is a valid `sigaction`, and without a new action the call only reads the current one.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        libc::sigaction(libc::SIGHUP, ptr::null(), &mut action) == 0 && action.sa_sigaction == libc::SIG_IGN
    }
}

/// Fails if `parent` is no longer the parent of this process, which means that it has exited.
pub(super) fn check_parent(parent: u32) -> io::Result<()> {
    if std::os::unix::process::parent_id() == parent {
        return Ok(());
    }
    Err(io::Error::other(format!("the supervisor (pid {parent}) has already ended")))
}

/// The machine's host name, or `localhost` if it has none.
#[allow(unsafe_code)]
pub fn host_name() -> String {
    let mut buffer = [0_u8; 256];
    // SAFETY: the pointer and the length describe a buffer that outlives the call.
    let status = unsafe { libc::gethostname(buffer.as_mut_ptr().cast(), buffer.len()) };
    let name = CStr::from_bytes_until_nul(&buffer).ok().filter(|name| status == 0 && !name.is_empty());
    name.unwrap_or(c"localhost").to_string_lossy().into_owned()
}

/// The machine's host name, with its domain if the resolver knows one. `None` if the name does not resolve.
#[allow(unsafe_code)]
pub fn canonical_host_name() -> Option<String> {
    let host = host_name();
    let query = CString::new(host.as_str()).ok()?;
    // SAFETY: all zeros is a valid `addrinfo`. On success `found` points to at least one entry, whose name is
    // null or a C string, and the name is copied before the list is freed.
    let canonical = unsafe {
        let mut hints: libc::addrinfo = std::mem::zeroed();
        hints.ai_flags = libc::AI_CANONNAME;
        let mut found = ptr::null_mut();
        if libc::getaddrinfo(query.as_ptr(), ptr::null(), &hints, &mut found) != 0 {
            return None;
        }
        let name = (*found).ai_canonname;
        let name = (!name.is_null()).then(|| CStr::from_ptr(name).to_string_lossy().into_owned());
        libc::freeaddrinfo(found);
        name
    };
    // Some hosts files list the machine's name as an alias of `localhost`.
    Some(canonical.filter(|name| !name.starts_with("localhost")).unwrap_or(host))
}
