//! Connects a client to a server over the loopback interface, each with its own `ssl.*` settings.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use minikafka_security::tls::{self, ClientAuth, TlsSettings};
use minikafka_security::{HandshakeError, SetupError};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// The password of every recorded PKCS#12 and JKS file.
pub(crate) const PASSWORD: &str = "hunter2-secret";

/// Returns the path of a recorded file. An absolute path stays as it is.
pub(crate) fn recorded(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data").join(file)
}

/// The settings of a client or a server.
#[derive(Clone, Default)]
pub(crate) struct Peer(BTreeMap<&'static str, String>);

impl Peer {
    pub(crate) fn trusting(file: &str) -> Self {
        Self::default().with("ssl.truststore.location", &recorded(file).to_string_lossy())
    }

    pub(crate) fn with_key(self, file: &str) -> Self {
        self.with("ssl.keystore.location", &recorded(file).to_string_lossy())
            .with("ssl.keystore.password", PASSWORD)
    }

    pub(crate) fn with(mut self, key: &'static str, value: &str) -> Self {
        self.0.insert(key, value.to_owned());
        self
    }

    pub(crate) fn load(&self) -> Result<TlsSettings, SetupError> {
        TlsSettings::load(&|key| self.0.get(key).cloned())
    }
}

/// How a handshake has ended for each side.
#[derive(Debug)]
pub(crate) struct Outcome {
    client: Result<(), HandshakeError>,
    server: Result<(), HandshakeError>,
}

impl Outcome {
    pub(crate) fn is_accepted(&self) -> bool {
        self.client.is_ok() && self.server.is_ok()
    }

    /// Whether both sides have failed, and the server gives this reason.
    pub(crate) fn is_refused_by_server(&self, reason: &str) -> bool {
        self.client.is_err() && self.server.as_ref().is_err_and(|error| error.to_string().contains(reason))
    }

    /// Whether both sides have failed, and the client gives this reason.
    pub(crate) fn is_refused_by_client(&self, reason: &str) -> bool {
        self.server.is_err() && self.client.as_ref().is_err_and(|error| error.to_string().contains(reason))
    }
}

/// A handshake in which the server requires a certificate.
pub(crate) async fn mutual(client: &Peer, server: &Peer) -> Outcome {
    handshake(client, server, "localhost", ClientAuth::Required).await
}

/// A handshake in which only the server has a certificate. The client checks it against `host`.
pub(crate) async fn one_way(client: &Peer, server: &Peer, host: &str) -> Outcome {
    handshake(client, server, host, ClientAuth::None).await
}

async fn handshake(client: &Peer, server: &Peer, host: &str, client_auth: ClientAuth) -> Outcome {
    let client_config = Arc::new(client.load().unwrap().client_config().unwrap());
    let server_config = Arc::new(server.load().unwrap().server_config(client_auth).unwrap());

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let outgoing = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let (incoming, _) = listener.accept().await.unwrap();

    // With TLS 1.3, a client learns from its first read whether its certificate was accepted.
    let connect = async {
        let mut stream = tls::connect(client_config, host, outgoing).await?;
        stream.read_u8().await?;
        Ok(())
    };
    let accept = async {
        let mut stream = tls::accept(server_config, incoming).await?;
        stream.write_u8(1).await?;
        stream.flush().await?;
        Ok(())
    };
    let (client, server) = tokio::join!(connect, accept);
    Outcome { client, server }
}
