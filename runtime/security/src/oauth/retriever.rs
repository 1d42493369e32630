//! Gets a client's token: with the client credentials grant (RFC 6749), from the application, from a file,
//! or unsigned.

use std::sync::Arc;
use std::time::Duration;

use minikafka_model::encoding::decode;
use parking_lot::Mutex;
use serde::Deserialize;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::Settings;
use super::jwt::{self, Jwt};
use super::provider::TokenProvider;
use super::unsecured::UnsecuredLogin;
use crate::endpoint::{DEFAULT_TIMEOUT, Endpoint, Form};
use crate::error::{EndpointError, SetupError};
use crate::sasl::{LoginModule, oauthbearer};
use crate::secret::Secret;

const URL: &str = "sasl.oauthbearer.token.endpoint.url";
const READ_TIMEOUT: &str = "sasl.login.read.timeout.ms";
/// The least time between two requests to the endpoint. It also limits how often a client whose tokens the
/// brokers refuse can come back with a new one.
const MIN_REQUEST_INTERVAL: Duration = Duration::from_secs(1);
/// How long after the start of a renewal a login still waits for it, before it uses the old token. A login
/// does not wait if the previous request has failed and the old token is valid.
const RENEWAL_WAIT: Duration = Duration::from_secs(1);
/// The longest time for which a token is cached.
const MAX_LIFETIME: Duration = Duration::from_secs(24 * 3600);
/// The largest token that is accepted. Brokers do not read larger SASL messages.
const MAX_TOKEN_BYTES: usize = 64 << 10;

/// The source of tokens for all connections of a client.
///
/// A token is used for half of its lifetime, so that a session that starts with it lasts for the other half.
/// It is used for longer only while the endpoint fails or is slow. A request to the endpoint runs in its own
/// task, so it continues when a login stops waiting.
#[derive(Debug)]
pub struct TokenRetriever {
    source: Source,
    extensions: Vec<(String, String)>,
    cache: watch::Sender<Cache>,
    /// Holds the task that starts the next renewal. Replacing or dropping the set cancels that task.
    timer: Mutex<JoinSet<()>>,
}

#[derive(Debug)]
enum Source {
    Issued(Arc<Issuer>),
    /// A file with a token. Another program renews it, so it is read for each login.
    File(Endpoint),
    Unsecured(UnsecuredLogin),
}

/// A source whose tokens are cached.
#[derive(Debug)]
enum Issuer {
    ClientCredentials(Box<Endpoint>, Form),
    /// The application's function, and the time that a call may take.
    Application(TokenProvider, Duration),
}

impl Issuer {
    async fn request(&self) -> Result<(Secret, Duration), EndpointError> {
        match self {
            Issuer::ClientCredentials(endpoint, form) => request_token(endpoint, form).await,
            Issuer::Application(provider, limit) => {
                let (token, stated) = provider.request(*limit).await?;
                let lifetime = token_lifetime(token.expose(), Some(stated));
                Ok((validate_token(token.expose()).map_err(|problem| self.error(problem, false))?, lifetime))
            }
        }
    }

    fn error(&self, problem: String, is_retriable: bool) -> EndpointError {
        match self {
            Issuer::ClientCredentials(endpoint, _) => endpoint.error(problem, is_retriable),
            Issuer::Application(..) => TokenProvider::error(problem, is_retriable),
        }
    }
}

#[derive(Debug, Default)]
struct Cache {
    /// The latest token and its expiry.
    token: Option<(Secret, Instant)>,
    /// The error of the latest request, if it has failed.
    failure: Option<EndpointError>,
    /// The earliest time for the next request. `None` means at once.
    next_request: Option<Instant>,
    /// When the request in progress started.
    renewing_since: Option<Instant>,
}

impl Cache {
    fn valid_token(&self) -> Option<&Secret> {
        self.token.as_ref().filter(|(_, expiry)| Instant::now() < *expiry).map(|(token, _)| token)
    }

    /// When the next request is due, if that is before the token expires.
    fn renewal_before_expiry(&self) -> Option<Instant> {
        let (_, expiry) = self.token.as_ref()?;
        self.next_request.filter(|due| due < expiry)
    }

    /// Records the outcome of the request that began at `started`, and sets the time of the next.
    fn store(&mut self, started: Instant, response: Result<(Secret, Duration), EndpointError>) {
        match response {
            Ok((token, lifetime)) => {
                self.token = Some((token, started + lifetime));
                self.failure = None;
                self.next_request = Some((Instant::now() + MIN_REQUEST_INTERVAL).max(started + lifetime / 2));
            }
            Err(error) => {
                if self.token.is_some() && self.failure.is_none() {
                    tracing::warn!("cannot renew the OAuth token: {error}");
                }
                self.failure = Some(error);
                self.next_request = Some(Instant::now() + MIN_REQUEST_INTERVAL);
            }
        }
    }
}

/// Clears [`Cache::renewing_since`] when dropped. This releases the waiting logins even if the renewal's task
/// is cancelled because its runtime shuts down.
struct RenewalGuard(watch::Sender<Cache>);

impl Drop for RenewalGuard {
    fn drop(&mut self) {
        self.0.send_modify(|cache| cache.renewing_since = None);
    }
}

#[derive(Deserialize)]
struct TokenResponse {
    access_token: Option<String>,
    /// The OpenID Connect token. As in Kafka, it stands in for a missing access token.
    id_token: Option<String>,
    /// The lifetime in seconds. Some providers send it as a string.
    #[serde(default)]
    expires_in: serde_json::Value,
}

impl TokenRetriever {
    /// Loads a client's settings and its OAuthBearerLoginModule. A setting overrides the module's option.
    ///
    /// # Errors
    /// A setting is missing or invalid.
    pub fn load(get: Settings<'_>, module: Option<&LoginModule>) -> Result<TokenRetriever, SetupError> {
        let source = match (get(URL), module.map(UnsecuredLogin::load).transpose()?.flatten()) {
            (Some(url), _) => endpoint_source(url, get, module)?,
            (None, Some(login)) => Source::Unsecured(login),
            (None, None) => return Err(SetupError::missing(URL, "set it to the provider's token endpoint")),
        };
        TokenRetriever::with_source(source, get, module)
    }

    /// Like [`TokenRetriever::load`], with tokens from the application.
    ///
    /// # Errors
    /// A setting is invalid, or a token endpoint is configured as well.
    pub fn with_provider(
        provider: TokenProvider,
        get: Settings<'_>,
        module: Option<&LoginModule>,
    ) -> Result<TokenRetriever, SetupError> {
        if get(URL).is_some() {
            return Err(SetupError::invalid(URL, "this program has its own token provider; remove the key"));
        }
        let issuer = Issuer::Application(provider, timeout_setting(get, READ_TIMEOUT)?);
        TokenRetriever::with_source(Source::Issued(Arc::new(issuer)), get, module)
    }

    fn with_source(
        source: Source,
        get: Settings<'_>,
        module: Option<&LoginModule>,
    ) -> Result<TokenRetriever, SetupError> {
        let prefix =
            if let Source::Unsecured(_) = source { "unsecuredLoginExtension_" } else { "extension_" };
        let listed = get("sasl.oauthbearer.extensions").into_iter().flat_map(|list| list.split(','));
        let listed = listed.map(|pair| pair.trim().split_once('=').unwrap_or((pair, "")));
        let extensions = listed.chain(module.into_iter().flat_map(|it| it.options(prefix)));
        let extensions = extensions.zip(1..).map(|((name, value), number)| {
            let problem = "its name must be letters other than \"auth\", and its value printable ASCII";
            oauthbearer::is_extension(name, value)
                .then(|| (name.to_owned(), value.to_owned()))
                .ok_or_else(|| SetupError::invalid(&format!("SASL extension {number}"), problem))
        });
        Ok(TokenRetriever {
            source,
            extensions: extensions.collect::<Result<_, _>>()?,
            cache: watch::Sender::default(),
            timer: Mutex::default(),
        })
    }

    /// Returns the first SASL message, with a current token.
    ///
    /// # Errors
    /// The endpoint has failed, and there is no earlier token that is still valid.
    pub async fn initial_response(&self) -> Result<Secret, EndpointError> {
        let token = match &self.source {
            Source::Issued(source) => {
                let token = self.cached_token(source).await?;
                self.schedule_renewal(source);
                token
            }
            Source::File(endpoint) => {
                let text = endpoint.read(None).await?;
                validate_token(decode(&text).trim()).map_err(|problem| endpoint.error(problem, false))?
            }
            Source::Unsecured(login) => Secret::new(login.token()),
        };
        Ok(Secret::new(oauthbearer::initial_response(token.expose(), &self.extensions)))
    }

    /// Makes a renewal due within a second. Call it when a broker has refused the current token.
    pub fn expire(&self) {
        let soon = Instant::now() + MIN_REQUEST_INTERVAL;
        // Never postpone the next request. `None` means at once, and is less than any `Some`.
        self.cache.send_modify(|cache| cache.next_request = cache.next_request.min(Some(soon)));
    }

    /// Returns the cached token, after a renewal if one is due. Without a valid token it waits for the
    /// renewal, however long that takes.
    async fn cached_token(&self, source: &Arc<Issuer>) -> Result<Secret, EndpointError> {
        renew_if_due(&self.cache, source);
        let mut cache = self.cache.subscribe();
        let is_done = |cache: &Cache| cache.renewing_since.is_none();
        let renewing_since = cache.borrow().renewing_since;
        let has_failed = cache.borrow().failure.is_some();

        // Give a renewal in progress a short time to deliver a fresh token.
        if !has_failed && let Some(since) = renewing_since {
            drop(timeout_at(since + RENEWAL_WAIT, cache.wait_for(is_done)).await);
        }
        if let Some(token) = cache.borrow().valid_token() {
            return Ok(token.clone());
        }

        // There is no valid token, so use the outcome of the latest request. Its token is returned even if it
        // counts as expired, as a token of unknown lifetime does at once.
        drop(cache.wait_for(is_done).await);
        let cache = cache.borrow();
        match (&cache.token, &cache.failure) {
            (_, Some(failure)) => Err(failure.clone()),
            (Some((token, _)), None) => Ok(token.clone()),
            (None, None) => Err(source.error("the request was cancelled".to_owned(), true)),
        }
    }

    /// Schedules one renewal, so that the next token is there before a login needs it. Only logins call this,
    /// so a client that stops logging in stops requesting tokens.
    fn schedule_renewal(&self, source: &Arc<Issuer>) {
        let Some(due) = self.cache.borrow().renewal_before_expiry() else { return };
        let cache = self.cache.clone();
        let source = Arc::clone(source);
        let mut timer = JoinSet::new();
        timer.spawn(async move {
            sleep_until(due).await;
            renew_if_due(&cache, &source);
        });
        *self.timer.lock() = timer;
    }
}

/// Spawns a request for a new token, if one is due and none is in progress.
fn renew_if_due(cache: &watch::Sender<Cache>, source: &Arc<Issuer>) {
    let now = Instant::now();
    let should_start = cache.send_if_modified(|cache| {
        let is_due = cache.renewing_since.is_none() && cache.next_request.is_none_or(|due| due <= now);
        if is_due {
            cache.renewing_since = Some(now);
        }
        is_due
    });
    if should_start {
        let renewal = RenewalGuard(cache.clone());
        let source = Arc::clone(source);
        tokio::spawn(async move {
            let response = source.request().await;
            renewal.0.send_modify(|cache| cache.store(now, response));
            drop(renewal);
        });
    }
}

/// Builds the source for a token URL: a file, or an endpoint for the client credentials grant.
fn endpoint_source(url: &str, get: Settings<'_>, module: Option<&LoginModule>) -> Result<Source, SetupError> {
    let option = |name: &str| Some(module?.option(name)?.expose().to_owned());
    let tls = |key: &str| match key {
        "ssl.truststore.location" => get("https.ca.location").map(str::to_owned).or_else(|| option(key)),
        _ => option(key),
    };
    let mut endpoint = Endpoint::parse(URL, url, &tls)?;
    if endpoint.is_file() {
        return Ok(Source::File(endpoint));
    }
    endpoint.trust_setting = "https.ca.location";
    endpoint.connect_timeout = timeout_setting(get, "sasl.login.connect.timeout.ms")?;
    endpoint.read_timeout = timeout_setting(get, READ_TIMEOUT)?;

    let is_encoded =
        get("sasl.oauthbearer.header.urlencode").is_some_and(|it| it.eq_ignore_ascii_case("true"));
    let credential = |part: &str, name: &str| {
        let key = format!("sasl.oauthbearer.client.credentials.client.{part}");
        match get(&key).map(str::to_owned).or_else(|| option(name)) {
            Some(value) if is_encoded => Ok(form_urlencoded::byte_serialize(value.as_bytes()).collect()),
            Some(value) => Ok(value),
            None => {
                Err(SetupError::missing(key, format!("set it, or the {name} option of sasl.jaas.config")))
            }
        }
    };
    let scope = get("sasl.oauthbearer.scope").map(str::to_owned).or_else(|| option("scope"));
    let body = form_urlencoded::Serializer::new(String::new())
        .append_pair("grant_type", "client_credentials")
        .extend_pairs(scope.map(|scope| ("scope", scope)))
        .finish();
    let (user, password) = (credential("id", "clientId")?, credential("secret", "clientSecret")?);
    Ok(Source::Issued(Arc::new(Issuer::ClientCredentials(
        Box::new(endpoint),
        Form { user, password: Secret::new(password), body },
    ))))
}

/// Returns a new token and its lifetime, which is zero if neither the response nor the token states it.
async fn request_token(endpoint: &Endpoint, form: &Form) -> Result<(Secret, Duration), EndpointError> {
    let malformed = || endpoint.error("the response is not JSON with an access_token", false);
    let TokenResponse { access_token, id_token, expires_in } =
        serde_json::from_slice(&endpoint.read(Some(form)).await?).map_err(|_| malformed())?;
    let access_token = access_token.filter(|it| !it.is_empty()).or(id_token).ok_or_else(malformed)?;
    let stated = expires_in.as_u64().or_else(|| expires_in.as_str()?.parse().ok()).map(Duration::from_secs);
    let token = validate_token(&access_token).map_err(|problem| endpoint.error(problem, false))?;
    Ok((token, token_lifetime(&access_token, stated)))
}

/// How long a token can be used: the shorter of the lifetime that its source has `stated` and the time until
/// the JWT's `exp` claim. The claim matters because brokers enforce it, whatever the source states.
///
/// The result is zero if neither is known, and at most [`MAX_LIFETIME`].
fn token_lifetime(token: &str, stated: Option<Duration>) -> Duration {
    let claimed = || Some(Jwt::parse(token).ok()?.time("exp").ok()??.saturating_sub(jwt::now()));
    stated.into_iter().chain(claimed()).min().unwrap_or_default().min(MAX_LIFETIME)
}

/// Checks the size and the syntax of a token.
fn validate_token(token: &str) -> Result<Secret, String> {
    if token.len() > MAX_TOKEN_BYTES {
        Err(format!("the token has {} bytes; the limit is {MAX_TOKEN_BYTES}", token.len()))
    } else if !oauthbearer::is_token(token) {
        Err("the token is empty, or has characters that a bearer token cannot have".to_owned())
    } else {
        Ok(Secret::new(token))
    }
}

/// Reads a timeout in milliseconds. Unset or 0 means the default.
fn timeout_setting(get: Settings<'_>, key: &str) -> Result<Duration, SetupError> {
    match get(key).map(|text| text.trim().parse::<u32>()) {
        None | Some(Ok(0)) => Ok(DEFAULT_TIMEOUT),
        Some(Ok(millis)) => Ok(Duration::from_millis(millis.into())),
        Some(Err(_)) => Err(SetupError::invalid(key, "expected a number of milliseconds")),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
    use std::task::{Context, Waker};

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    /// Long enough that the time which a test really takes does not matter.
    const HOUR: Duration = Duration::from_secs(3600);

    /// Issues tokens for ten hours. Each is the number of its request.
    #[derive(Default)]
    struct Provider {
        requests: AtomicU32,
        is_down: AtomicBool,
        /// Responses wait while a test holds this.
        gate: tokio::sync::Mutex<()>,
    }

    impl Provider {
        async fn serve(self: Arc<Self>, listener: TcpListener) {
            loop {
                let (mut stream, mut request) = (listener.accept().await.unwrap().0, Vec::new());
                while !request.ends_with(b"client_credentials") {
                    request.push(stream.read_u8().await.unwrap());
                }
                let number = self.requests.fetch_add(1, Ordering::Relaxed) + 1;
                drop(self.gate.lock().await);
                let status = if self.is_down.load(Ordering::Relaxed) { 503 } else { 200 };
                let body = format!(r#"{{"access_token": "{number}", "expires_in": 36000}}"#);
                stream.write_all(format!("HTTP/1.0 {status} \r\n\r\n{body}").as_bytes()).await.unwrap();
            }
        }
    }

    async fn start() -> (Arc<Provider>, TokenRetriever) {
        let (listener, provider) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), Arc::default());
        let url = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(Provider::serve(Arc::clone(&provider), listener));
        let get = |key: &str| if key == URL { Some(&*url) } else { key.contains(".client.").then_some("a") };
        (provider, TokenRetriever::load(&get, None).unwrap())
    }

    /// Advances the clock and logs in. The clock runs during the request, or it would jump to the timeout.
    async fn token_after(time: Duration, retriever: &TokenRetriever) -> Result<u32, EndpointError> {
        tokio::time::pause();
        tokio::time::advance(time).await;
        tokio::time::resume();
        let message = retriever.initial_response().await?;
        Ok(message.expose().trim_matches(|it: char| !it.is_ascii_digit()).parse().unwrap())
    }

    #[tokio::test]
    async fn a_token_is_used_for_half_of_its_lifetime_unless_a_broker_refuses_it() {
        let (_, retriever) = start().await;
        assert_eq!(token_after(HOUR, &retriever).await, Ok(1));
        assert_eq!(token_after(4 * HOUR, &retriever).await, Ok(1));
        assert_eq!(token_after(HOUR, &retriever).await, Ok(2));
        retriever.expire();
        assert_eq!(token_after(MIN_REQUEST_INTERVAL, &retriever).await, Ok(3));
    }

    #[tokio::test]
    async fn a_token_is_renewed_before_a_login_needs_it() {
        let (_, retriever) = start().await;
        assert_eq!(token_after(HOUR, &retriever).await, Ok(1));
        tokio::time::pause();
        let mut cache = retriever.cache.subscribe();
        let started = cache.wait_for(|it| it.renewing_since.is_some());
        assert!(tokio::time::timeout(6 * HOUR, started).await.is_ok());
    }

    #[tokio::test]
    async fn no_login_waits_for_an_endpoint_that_has_failed() {
        let (provider, retriever) = start().await;
        assert_eq!(token_after(HOUR, &retriever).await, Ok(1));
        provider.is_down.store(true, Ordering::Relaxed);
        assert_eq!(token_after(6 * HOUR, &retriever).await, Ok(1));
        drop(retriever.cache.subscribe().wait_for(|it| it.renewing_since.is_none()).await);
        tokio::time::pause();
        tokio::time::advance(HOUR).await;
        let login = std::pin::pin!(retriever.initial_response());
        assert!(login.poll(&mut Context::from_waker(Waker::noop())).is_ready());
    }

    #[tokio::test(start_paused = true)]
    async fn a_late_token_without_a_lifetime_serves_the_login_that_waited_for_it() {
        let started = Instant::now();
        tokio::time::advance(4 * MIN_REQUEST_INTERVAL).await;
        let mut cache = Cache::default();
        cache.store(started, Ok((Secret::new("opaque"), Duration::ZERO)));
        assert!(cache.next_request > Some(Instant::now()));
    }

    #[tokio::test]
    async fn the_claim_limits_a_longer_stated_lifetime() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = Endpoint::parse(URL, &format!("http://{}", listener.local_addr().unwrap()), &|_| None);
        let claims = format!(r#"{{"exp": {}}}"#, (jwt::now() + HOUR).as_secs());
        let token = format!("{}.{}.x", jwt::encode(r#"{"alg":"ES256"}"#), jwt::encode(claims));
        tokio::spawn(async move {
            let (mut stream, mut request) = (listener.accept().await.unwrap().0, Vec::new());
            while !request.ends_with(b"the form") {
                request.push(stream.read_u8().await.unwrap());
            }
            let body = format!(r#"{{"access_token": "{token}", "expires_in": 36000}}"#);
            stream.write_all(format!("HTTP/1.0 200 \r\n\r\n{body}").as_bytes()).await.unwrap();
        });
        let form = Form { user: String::new(), password: Secret::new(""), body: "the form".to_owned() };
        let (_, lifetime) = request_token(&endpoint.unwrap(), &form).await.unwrap();
        assert!((HOUR / 2..=HOUR).contains(&lifetime), "{lifetime:?}");
    }

    #[tokio::test]
    async fn a_valid_token_is_used_while_its_renewal_hangs() {
        let (provider, retriever) = start().await;
        assert_eq!(token_after(HOUR, &retriever).await, Ok(1));
        let gate = provider.gate.lock().await;
        assert_eq!(token_after(6 * HOUR, &retriever).await, Ok(1));
        drop(gate);
        drop(retriever.cache.subscribe().wait_for(|it| it.renewing_since.is_none()).await);
        assert_eq!(token_after(Duration::ZERO, &retriever).await, Ok(2));
        assert_eq!(provider.requests.load(Ordering::Relaxed), 2);
    }

    #[tokio::test]
    async fn a_token_is_used_until_it_expires_while_the_endpoint_is_down() {
        let (provider, retriever) = start().await;
        assert_eq!(token_after(HOUR, &retriever).await, Ok(1));
        provider.is_down.store(true, Ordering::Relaxed);
        assert_eq!(token_after(9 * HOUR, &retriever).await, Ok(1));
        assert!(token_after(HOUR, &retriever).await.unwrap_err().is_retriable());
        provider.is_down.store(false, Ordering::Relaxed);
        assert_eq!(token_after(HOUR, &retriever).await, Ok(4));
    }
}
