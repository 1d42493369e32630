//! Resolves host names for nodes and clients, with one cache for the process.
//!
//! A look-up outlives the connection attempt that started it. A name server that is slow or down therefore
//! delays only the first connection to a host. Later ones use the addresses that the name last had.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::timeout;

/// The least time between two look-ups of a name. It doubles up to [`MAX_BACKOFF`] until a connection
/// succeeds.
const MIN_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(1);
/// A look-up that has run for this long is reported as a problem, even if earlier addresses are still known.
const SLOW_LOOKUP: Duration = Duration::from_secs(1);
/// Once the cache has more names than this, it drops all that have no look-up running.
const MAX_NAMES: usize = 4096;

type Lookup = Arc<dyn Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync>;

/// DNS has given no current address for a host name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ResolveError {
    /// The look-up is still running.
    #[error("the DNS look-up of {0} has not finished")]
    Pending(String),
    /// The look-up has failed, for the given reason.
    #[error("DNS cannot resolve {0}: {1}")]
    Failed(String, String),
}

/// How long a caller waits for a look-up.
#[derive(Debug, Clone, Copy)]
pub struct LookupBudget {
    /// The wait for a name without known addresses.
    pub first: Duration,
    /// The wait for a name with known addresses, counted from the start of the look-up.
    pub refresh: Duration,
}

/// Runs at most one look-up of a name at a time, and remembers the last result.
pub struct Resolver {
    lookup: Lookup,
    names: Mutex<HashMap<String, watch::Sender<HostEntry>>>,
}

/// What is known about one host name.
#[derive(Debug, Default)]
struct HostEntry {
    /// The result of the last look-up that succeeded.
    addresses: Vec<SocketAddr>,
    last_error: Option<String>,
    state: LookupState,
    backoff: Duration,
}

#[derive(Debug, Default, Clone, Copy)]
enum LookupState {
    #[default]
    NotStarted,
    RunningSince(Instant),
    EndedAt(Instant),
}

impl HostEntry {
    fn needs_lookup(&self) -> bool {
        match self.state {
            LookupState::NotStarted => true,
            LookupState::RunningSince(_) => false,
            LookupState::EndedAt(end) => end.elapsed() >= self.backoff,
        }
    }

    fn running_for(&self) -> Option<Duration> {
        match self.state {
            LookupState::RunningSince(start) => Some(start.elapsed()),
            LookupState::NotStarted | LookupState::EndedAt(_) => None,
        }
    }

    fn finish(&mut self, result: io::Result<Vec<SocketAddr>>) {
        self.last_error = result.as_ref().err().map(ToString::to_string);
        if let Ok(addresses) = result {
            self.addresses = addresses;
        }
        self.state = LookupState::EndedAt(Instant::now());
        self.backoff = (self.backoff * 2).clamp(MIN_BACKOFF, MAX_BACKOFF);
    }

    /// Why the addresses are missing or may be outdated: the last look-up failed, none has returned an
    /// address yet, or the current one is slow.
    fn problem(&self, host: &str) -> Option<ResolveError> {
        let is_slow = || self.running_for().is_some_and(|elapsed| elapsed >= SLOW_LOOKUP);
        let is_pending = self.addresses.is_empty() || is_slow();
        match &self.last_error {
            Some(error) => Some(ResolveError::Failed(host.to_owned(), error.clone())),
            None => is_pending.then(|| ResolveError::Pending(host.to_owned())),
        }
    }
}

impl std::fmt::Debug for Resolver {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Resolver").finish_non_exhaustive()
    }
}

impl Resolver {
    /// The process-wide resolver, which looks up names through the operating system.
    pub fn system() -> &'static Resolver {
        static SYSTEM: LazyLock<Resolver> =
            LazyLock::new(|| Resolver::new(Arc::new(|host| Ok((host, 0).to_socket_addrs()?.collect()))));
        &SYSTEM
    }

    fn new(lookup: Lookup) -> Resolver {
        Resolver { lookup, names: Mutex::default() }
    }

    /// Returns at least one address of `host`, which may also be an IP address.
    ///
    /// # Errors
    /// The name has never been resolved, and this look-up fails or takes too long.
    pub async fn resolve(
        &self,
        host: &str,
        port: u16,
        budget: LookupBudget,
    ) -> Result<Vec<SocketAddr>, ResolveError> {
        if let Ok(ip) = host.parse::<IpAddr>() {
            return Ok(vec![SocketAddr::new(ip, port)]);
        }

        let mut name = self.refresh(host);
        let running_for = name.borrow().running_for();
        if let Some(elapsed) = running_for {
            let is_first = name.borrow().addresses.is_empty();
            let limit = if is_first { budget.first } else { budget.refresh.saturating_sub(elapsed) };
            // A timeout is not an error here, because the addresses from an earlier look-up can still be
            // used.
            drop(timeout(limit, name.wait_for(|it| it.running_for().is_none())).await);
        }

        let name = name.borrow();
        let mut addresses = name.addresses.clone();
        addresses.iter_mut().for_each(|address| address.set_port(port));
        match name.problem(host) {
            Some(problem) if addresses.is_empty() => Err(problem),
            _ => Ok(addresses),
        }
    }

    /// Starts the first look-up of a name that will be needed later.
    pub fn prefetch(&self, host: &str) {
        if host.parse::<IpAddr>().is_err() && !self.names.lock().contains_key(host) {
            self.refresh(host);
        }
    }

    /// Why the addresses of a name that was looked up are missing, or may be outdated.
    pub fn problem(&self, host: &str) -> Option<ResolveError> {
        self.names.lock().get(host)?.borrow().problem(host)
    }

    /// Resets the backoff after a connection to `host` has succeeded.
    pub fn connected(&self, host: &str) {
        if let Some(name) = self.names.lock().get(host).filter(|it| it.borrow().last_error.is_none()) {
            name.send_modify(|it| it.backoff = MIN_BACKOFF);
        }
    }

    /// Starts a look-up if one is due, and returns a receiver for the host's entry.
    ///
    /// The look-up runs on its own thread. With `spawn_blocking`, a hanging look-up would delay the shutdown
    /// of the runtime.
    fn refresh(&self, host: &str) -> watch::Receiver<HostEntry> {
        let mut names = self.names.lock();
        if names.len() > MAX_NAMES {
            names.retain(|_, name| name.borrow().running_for().is_some());
        }
        let name = names.entry(host.to_owned()).or_default();
        if name.borrow().needs_lookup() {
            name.send_modify(|it| it.state = LookupState::RunningSince(Instant::now()));
            let lookup = Arc::clone(&self.lookup);
            let host = host.to_owned();
            let running = name.clone();
            let spawned = std::thread::Builder::new().name("dns".to_owned()).spawn(move || {
                let result = lookup(&host);
                running.send_modify(|it| it.finish(result));
            });
            if let Err(error) = spawned {
                name.send_modify(|it| it.finish(Err(error)));
            }
        }
        name.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    const HOST: &str = "broker";
    const NONE: LookupBudget = LookupBudget { first: Duration::ZERO, refresh: Duration::ZERO };
    const AMPLE: LookupBudget = LookupBudget { first: Duration::MAX, refresh: Duration::MAX };

    fn ip(last: u8) -> Vec<SocketAddr> {
        vec![SocketAddr::from(([127, 0, 0, last], 0))]
    }

    /// Each look-up waits for the next result that the test sends.
    fn scripted() -> (Resolver, mpsc::Sender<io::Result<Vec<SocketAddr>>>) {
        let (results, queue) = mpsc::channel();
        let queue = Mutex::new(queue);
        (Resolver::new(Arc::new(move |_| queue.lock().recv().map_err(io::Error::other)?)), results)
    }

    fn end_backoff(resolver: &Resolver) {
        resolver.names.lock()[HOST].send_modify(|it| it.backoff = Duration::ZERO);
    }

    #[tokio::test]
    async fn a_lookup_outlives_its_attempt() {
        let (resolver, results) = scripted();
        assert_eq!(resolver.resolve(HOST, 0, NONE).await, Err(ResolveError::Pending(HOST.to_owned())));
        results.send(Ok(ip(1))).unwrap();
        let budget = LookupBudget { refresh: Duration::ZERO, ..AMPLE };
        assert_eq!(resolver.resolve(HOST, 0, budget).await, Ok(ip(1)));
    }

    #[tokio::test]
    async fn the_last_addresses_stand_in_while_lookups_fail_or_hang() {
        let (resolver, results) = scripted();
        results.send(Err(io::Error::other("no such name"))).unwrap();
        let error = resolver.resolve(HOST, 0, AMPLE).await.unwrap_err();
        assert_eq!(error.to_string(), "DNS cannot resolve broker: no such name");
        for (result, expected) in [(Ok(ip(1)), 1), (Err(io::Error::other("down")), 1), (Ok(ip(2)), 2)] {
            let fails = result.is_err();
            results.send(result).unwrap();
            end_backoff(&resolver);
            assert_eq!(resolver.resolve(HOST, 0, AMPLE).await, Ok(ip(expected)));
            assert_eq!(resolver.problem(HOST).is_some(), fails);
        }
        end_backoff(&resolver);
        assert_eq!(resolver.resolve(HOST, 0, NONE).await, Ok(ip(2)), "this look-up never ends");
    }

    #[test]
    fn lookups_back_off() {
        let mut name = HostEntry::default();
        let backoffs = [(); 6].map(|()| {
            name.finish(Ok(ip(1)));
            name.backoff.as_millis()
        });
        assert_eq!(backoffs, [100, 200, 400, 800, 1000, 1000]);
    }
}
