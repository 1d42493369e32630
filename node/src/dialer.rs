//! Remembers what a node has learned from connecting to others: their addresses, and how long they need.
//!
//! A look-up has its own budget, and outlives the attempt that started it. A name server that is slow or down
//! therefore delays only the first connection to a host. Later ones use the addresses that it last had.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// How long a connection waits for the look-up of a name without known addresses, and of one with them.
const FIRST_LOOKUP_TIMEOUT: Duration = Duration::from_secs(30);
const REFRESH_TIMEOUT: Duration = Duration::from_millis(250);
/// The time between two look-ups of a name. It doubles until a connection succeeds.
const MIN_LOOKUP_BACKOFF: Duration = Duration::from_millis(100);
const MAX_LOOKUP_BACKOFF: Duration = Duration::from_secs(1);
/// Each attempt that times out gives the next this much more time. Faster growth, or a higher limit, would let
/// one dead controller keep a broker from finding the active one within its session.
const TIMEOUT_GROWTH: f64 = 1.25;
const MAX_CONNECT_TIMEOUT: Duration = Duration::from_secs(4);
/// Beyond this many names or addresses, all are forgotten.
const MAX_ENTRIES: usize = 4096;

type Lookup = Arc<dyn Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync>;

/// A host name has no known address.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ResolveError {
    /// The look-up is still running.
    #[error("the DNS look-up of {0} has not finished; check the name servers")]
    Pending(String),
    /// The look-up has failed, for the given reason.
    #[error("DNS cannot resolve {0}: {1}")]
    Failed(String, String),
}

/// Resolves the names of other nodes, and sets the time limit for connecting to each.
pub struct Dialer {
    lookup: Lookup,
    names: Mutex<HashMap<String, watch::Sender<Name>>>,
    /// The limit that each `host:port` last exceeded.
    exceeded: Mutex<HashMap<String, Duration>>,
}

#[derive(Debug, Default)]
struct Name {
    /// From the last look-up that succeeded.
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

impl Name {
    fn is_due(&self) -> bool {
        match self.state {
            LookupState::NotStarted => true,
            LookupState::RunningSince(_) => false,
            LookupState::EndedAt(end) => end.elapsed() >= self.backoff,
        }
    }

    fn finish(&mut self, result: io::Result<Vec<SocketAddr>>) {
        self.last_error = result.as_ref().err().map(ToString::to_string);
        if let Ok(addresses) = result {
            self.addresses = addresses;
        }
        self.state = LookupState::EndedAt(Instant::now());
        self.backoff = (self.backoff * 2).clamp(MIN_LOOKUP_BACKOFF, MAX_LOOKUP_BACKOFF);
    }

    fn known_addresses(&self, host: &str) -> Result<Vec<SocketAddr>, ResolveError> {
        match &self.last_error {
            _ if !self.addresses.is_empty() => Ok(self.addresses.clone()),
            Some(error) => Err(ResolveError::Failed(host.to_owned(), error.clone())),
            None => Err(ResolveError::Pending(host.to_owned())),
        }
    }
}

impl Default for Dialer {
    fn default() -> Dialer {
        Dialer::new(Arc::new(|host| Ok((host, 0).to_socket_addrs()?.collect())))
    }
}

impl std::fmt::Debug for Dialer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Dialer").finish_non_exhaustive()
    }
}

impl Dialer {
    fn new(lookup: Lookup) -> Dialer {
        Dialer { lookup, names: Mutex::default(), exceeded: Mutex::default() }
    }

    /// Returns the addresses of the host in `host:port`, with port 0.
    ///
    /// # Errors
    /// The name has never been resolved, and this look-up fails or takes too long.
    pub async fn resolve(&self, address: &str) -> Result<Vec<SocketAddr>, ResolveError> {
        let host = host_of(address);
        if let Ok(ip) = host.parse::<IpAddr>() {
            return Ok(vec![SocketAddr::new(ip, 0)]);
        }
        let mut name = self.refresh(host).subscribe();
        let state = name.borrow().state;
        if let LookupState::RunningSince(start) = state {
            let deadline = match name.borrow().addresses.is_empty() {
                true => Instant::now() + FIRST_LOOKUP_TIMEOUT,
                false => start + REFRESH_TIMEOUT,
            };
            let ended = name.wait_for(|it| matches!(it.state, LookupState::EndedAt(_)));
            // Without a result, the earlier addresses stand.
            drop(timeout_at(deadline, ended).await);
        }
        name.borrow().known_addresses(host)
    }

    /// Starts to resolve an address that will be needed in a hurry.
    pub fn prefetch(&self, address: &str) {
        if host_of(address).parse::<IpAddr>().is_err() {
            self.refresh(host_of(address));
        }
    }

    /// Why the host of an address that was dialled has no known address, if it has none.
    pub fn problem(&self, address: &str) -> Option<ResolveError> {
        let host = host_of(address);
        self.names.lock().get(host)?.borrow().known_addresses(host).err()
    }

    /// The time for the next connection and its handshake: `initial`, or more after timeouts.
    pub fn time_limit(&self, address: &str, initial: Duration) -> Duration {
        let grown = self.exceeded.lock().get(address).map(|it| it.mul_f64(TIMEOUT_GROWTH));
        grown.unwrap_or_default().min(MAX_CONNECT_TIMEOUT).max(initial)
    }

    /// Records that an attempt has exceeded its limit.
    pub fn timed_out(&self, address: &str, limit: Duration) {
        bounded(&mut self.exceeded.lock()).insert(address.to_owned(), limit);
    }

    /// Records that an attempt has succeeded.
    pub fn connected(&self, address: &str) {
        self.exceeded.lock().remove(address);
        if let Some(name) = self.names.lock().get(host_of(address)) {
            name.send_modify(|it| it.backoff = MIN_LOOKUP_BACKOFF);
        }
    }

    /// Starts a look-up if one is due. It gets a thread, because a runtime's shutdown waits for blocking tasks.
    fn refresh(&self, host: &str) -> watch::Sender<Name> {
        let mut names = self.names.lock();
        let name = bounded(&mut names).entry(host.to_owned()).or_default().clone();
        if name.borrow().is_due() {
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
        name
    }
}

fn host_of(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']'])
}

fn bounded<T>(map: &mut HashMap<String, T>) -> &mut HashMap<String, T> {
    if map.len() > MAX_ENTRIES {
        map.clear();
    }
    map
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    const ADDRESS: &str = "broker:9092";

    fn ip(last: u8) -> Vec<SocketAddr> {
        vec![SocketAddr::from(([127, 0, 0, last], 0))]
    }

    /// Each look-up waits for the next result that the test sends.
    fn scripted() -> (Dialer, mpsc::Sender<io::Result<Vec<SocketAddr>>>) {
        let (results, queue) = mpsc::channel();
        let queue = Mutex::new(queue);
        (Dialer::new(Arc::new(move |_| queue.lock().recv().map_err(io::Error::other)?)), results)
    }

    /// Lets the backoff pass, and waits for the end of the next look-up.
    async fn look_up_again(dialer: &Dialer) {
        dialer.names.lock()["broker"].send_modify(|it| it.backoff = Duration::ZERO);
        let mut name = dialer.refresh("broker").subscribe();
        name.wait_for(|it| matches!(it.state, LookupState::EndedAt(_))).await.unwrap();
        dialer.names.lock()["broker"].send_modify(|it| it.backoff = Duration::MAX / 2);
    }

    #[tokio::test]
    async fn a_lookup_outlives_its_attempt() {
        let (dialer, results) = scripted();
        tokio::time::timeout(Duration::from_millis(1), dialer.resolve(ADDRESS)).await.unwrap_err();
        assert_eq!(dialer.problem(ADDRESS), Some(ResolveError::Pending("broker".to_owned())));
        results.send(Ok(ip(1))).unwrap();
        assert_eq!(dialer.resolve(ADDRESS).await, Ok(ip(1)));
        assert_eq!(dialer.problem(ADDRESS), None);
    }

    #[tokio::test]
    async fn the_last_addresses_stand_in_while_lookups_fail_or_hang() {
        let (dialer, results) = scripted();
        results.send(Err(io::Error::other("no such name"))).unwrap();
        let error = dialer.resolve(ADDRESS).await.unwrap_err();
        assert_eq!(error.to_string(), "DNS cannot resolve broker: no such name");
        for (result, expected) in [(Ok(ip(1)), 1), (Err(io::Error::other("down")), 1), (Ok(ip(2)), 2)] {
            results.send(result).unwrap();
            look_up_again(&dialer).await;
            assert_eq!(dialer.resolve(ADDRESS).await, Ok(ip(expected)));
        }
        dialer.names.lock()["broker"].send_modify(|it| it.backoff = Duration::ZERO);
        assert_eq!(dialer.resolve(ADDRESS).await, Ok(ip(2)), "this look-up never ends");
    }

    #[test]
    fn lookups_back_off() {
        let mut name = Name::default();
        let backoffs = [(); 6].map(|()| {
            name.finish(Ok(ip(1)));
            name.backoff.as_millis()
        });
        assert_eq!(backoffs, [100, 200, 400, 800, 1000, 1000]);
    }

    #[test]
    fn the_time_limit_grows_until_a_connection_succeeds() {
        let (dialer, initial) = (Dialer::default(), Duration::from_secs(2));
        let limits = [(); 5].map(|()| {
            let limit = dialer.time_limit(ADDRESS, initial);
            dialer.timed_out(ADDRESS, limit);
            limit.as_millis()
        });
        assert_eq!(limits, [2000, 2500, 3125, 3906, 4000]);
        assert_eq!(dialer.time_limit("broker:9093", initial), initial);
        dialer.connected(ADDRESS);
        assert_eq!(dialer.time_limit(ADDRESS, initial), initial);
    }
}
