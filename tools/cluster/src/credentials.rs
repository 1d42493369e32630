//! The certificates, admin user and client configurations of a secured local cluster.
//!
//! The private keys and other secrets persist, so copies of a client configuration keep working. All
//! other files are written again at each start, which renews the certificates.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use minikafka_model::properties;
use minikafka_node::CertificateAuthority;
use minikafka_security::oauth::TokenSigner;
use minikafka_security::{Secret, random_token};

use crate::data_dir::write_atomically;
use crate::error::Error;
use crate::external::ExternalHost;
use crate::token_endpoint::{self, AUDIENCE, TokenEndpoint};

const PLAIN_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const SCRAM_MODULE: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required;";
const OAUTH_PACKAGE: &str = "org.apache.kafka.common.security.oauthbearer";
const MECHANISMS: &str = "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512";

/// The files with which a Java client and librdkafka log in with OAuth, in [`crate::Cluster::security_dir`].
pub const OAUTH_CLIENT_FILES: [&str; 2] = ["oauth-client.properties", "oauth-librdkafka.properties"];

type Settings = Vec<(String, String)>;

/// The security settings of the nodes and of the admin's clients. Both are empty for a plaintext cluster.
#[derive(Default)]
pub(crate) struct Credentials {
    pub(crate) node: Settings,
    pub(crate) client: Settings,
    pub(crate) token_endpoint: Option<Arc<TokenEndpoint>>,
}

impl std::fmt::Debug for Credentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Credentials").finish_non_exhaustive()
    }
}

impl Credentials {
    /// Settings that refer to the files in `directory`, which need not exist yet.
    pub(crate) fn new(directory: &Path, password: &str, token: &str) -> Self {
        let [ca, node] = ["ca.pem", "node.pem"].map(|name| directory.join(name).display().to_string());
        let users = format!("{PLAIN_MODULE} user_admin=\"{password}\";");
        let node = owned(&[
            ("ssl.keystore.type", "PEM"),
            ("ssl.keystore.location", &node),
            ("ssl.truststore.type", "PEM"),
            ("ssl.truststore.location", &ca),
            ("sasl.enabled.mechanisms", MECHANISMS),
            ("listener.name.sasl_ssl.plain.sasl.jaas.config", &users),
            ("listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config", SCRAM_MODULE),
            ("listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config", SCRAM_MODULE),
            ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
            ("super.users", "User:admin"),
            ("minikafka.http.token", token),
        ]);
        let client = owned(&[
            ("security.protocol", "SASL_SSL"),
            ("ssl.truststore.type", "PEM"),
            ("ssl.truststore.location", &ca),
            ("sasl.mechanism", "PLAIN"),
            ("sasl.jaas.config", &format!("{PLAIN_MODULE} username=\"admin\" password=\"{password}\";")),
        ]);
        Self { node, client, token_endpoint: None }
    }

    /// Makes the nodes also accept the tokens of the endpoint on `port`.
    pub(crate) fn accept_tokens(&mut self, port: u16) {
        let issuer = token_endpoint::issuer(port);
        self.node.extend(owned(&[
            ("sasl.enabled.mechanisms", &format!("{MECHANISMS},OAUTHBEARER")),
            ("sasl.oauthbearer.jwks.endpoint.url", &format!("{issuer}/jwks")),
            ("sasl.oauthbearer.expected.issuer", &issuer),
            ("sasl.oauthbearer.expected.audience", AUDIENCE),
            // The endpoint and the nodes run on one machine, so their clocks cannot differ.
            ("sasl.oauthbearer.clock.skew.seconds", "0"),
        ]));
    }

    /// Creates or refreshes the files in `directory`, which only this user can read.
    pub(crate) fn write(
        directory: &Path,
        bootstrap: &str,
        host: Option<&ExternalHost>,
    ) -> Result<Self, Error> {
        DirBuilder::new().recursive(true).mode(0o700).create(directory).map_err(Error::at(directory))?;
        let write = |name: &str, text: &str| write_atomically(&directory.join(name), text);
        let key_file = directory.join("ca.key");
        let invalid = |source| Error::Certificate { path: key_file.clone(), source };
        let key = read_or_create(&key_file, CertificateAuthority::generate().map_err(invalid)?.key())?;
        let authority = CertificateAuthority::from_key(&key).map_err(invalid)?;
        write("ca.pem", &authority.certificate().map_err(invalid)?)?;
        let (key, certificate) =
            authority.issue_local(host.map(ToString::to_string).as_deref()).map_err(invalid)?;
        write("node.pem", &(key + &certificate))?;

        let password = read_or_create(&directory.join("admin-password"), random_token())?;
        let token = read_or_create(&directory.join("http-token"), random_token())?;
        let credentials = Self::new(directory, &password, &token);
        let head =
            format!("# Connects as admin. Overwritten at every start.\nbootstrap.servers={bootstrap}\n");
        write("client.properties", &format!("{head}{}", properties::format(&credentials.client)))?;
        let librdkafka = format!(
            "{head}security.protocol=SASL_SSL\nssl.ca.location={}\nsasl.mechanism=PLAIN\n\
             sasl.username=admin\nsasl.password={password}\n",
            directory.join("ca.pem").display()
        );
        write("librdkafka.properties", &librdkafka)?;
        // Remove the OAuth files of an earlier start. If OAuth is on, `write_oauth` creates them again.
        for path in OAUTH_CLIENT_FILES.map(|name| directory.join(name)).iter().filter(|path| path.exists()) {
            fs::remove_file(path).map_err(Error::at(path))?;
        }
        Ok(credentials)
    }

    /// Creates a token endpoint, and writes the files for its clients. Call it after [`Credentials::write`].
    pub(crate) fn write_oauth(
        &mut self,
        directory: &Path,
        bootstrap: &str,
        port: u16,
        lifetime: Duration,
    ) -> Result<(), Error> {
        let key_file = directory.join("oauth.key");
        let key = read_or_create(&key_file, TokenSigner::generate_key())?;
        let signer = TokenSigner::new(&key, &token_endpoint::issuer(port), AUDIENCE)
            .ok_or(Error::SigningKey(key_file))?;
        let secret = read_or_create(&directory.join("oauth-client-secret"), random_token())?;
        let endpoint = TokenEndpoint::new(port, signer, Secret::new(&secret), lifetime);

        let ca = directory.join("ca.pem").display().to_string();
        let head = format!(
            "# Connects as admin. Overwritten at every start.\nbootstrap.servers={bootstrap}\n\
             security.protocol=SASL_SSL\nsasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url={}\n",
            endpoint.url()
        );
        let module = format!(
            "{OAUTH_PACKAGE}.OAuthBearerLoginModule required clientId=\"admin\" clientSecret=\"{secret}\";"
        );
        let java = properties::format(&owned(&[
            (
                "sasl.login.callback.handler.class",
                &format!("{OAUTH_PACKAGE}.OAuthBearerLoginCallbackHandler"),
            ),
            ("sasl.jaas.config", &module),
            ("ssl.truststore.type", "PEM"),
            ("ssl.truststore.location", &ca),
        ]));
        let librdkafka = format!(
            "sasl.oauthbearer.method=oidc\nsasl.oauthbearer.client.id=admin\n\
             sasl.oauthbearer.client.secret={secret}\nssl.ca.location={ca}\n"
        );
        for (name, text) in OAUTH_CLIENT_FILES.into_iter().zip([java, librdkafka]) {
            write_atomically(&directory.join(name), &format!("{head}{text}"))?;
        }
        self.accept_tokens(port);
        self.token_endpoint = Some(Arc::new(endpoint));
        Ok(())
    }
}

fn owned(settings: &[(&str, &str)]) -> Settings {
    settings.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect()
}

/// Returns the secret in the file. If the file is missing or empty, stores `new` in it and returns that.
fn read_or_create(path: &Path, new: String) -> Result<String, Error> {
    match fs::read_to_string(path) {
        Ok(text) if !text.trim().is_empty() => Ok(text.trim().to_owned()),
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(Error::at(path)(error)),
        _ => write_atomically(path, &new).map(|()| new),
    }
}
