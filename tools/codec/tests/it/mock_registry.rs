//! An HTTP server that responds in place of a schema registry.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use minikafka_codec::{Codec, Sources};
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};

use crate::converter::Converter;

/// It serves until the test process exits.
pub(crate) struct MockRegistry {
    url: String,
    requests: Arc<AtomicUsize>,
}

impl MockRegistry {
    /// `respond` receives the path with its query, still percent-encoded. `None` becomes the status 404.
    pub(crate) fn start(respond: impl Fn(&str) -> Option<Value> + Send + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let requests = Arc::new(AtomicUsize::new(0));

        let counter = Arc::clone(&requests);
        std::thread::spawn(move || {
            for connection in listener.incoming() {
                counter.fetch_add(1, Ordering::SeqCst);
                // The codec closes the connection in the middle of a response that is too large.
                let _ = serve(&connection.unwrap(), &respond);
            }
        });
        Self { url, requests }
    }

    /// Knows only these paths, with their queries.
    pub(crate) fn with_paths<P: Into<String>>(responses: impl IntoIterator<Item = (P, Value)>) -> Self {
        let responses: BTreeMap<String, Value> =
            responses.into_iter().map(|(path, body)| (path.into(), body)).collect();
        Self::start(move |path| responses.get(&*percent_decode_str(path).decode_utf8_lossy()).cloned())
    }

    /// Returns a converter that has not looked up anything yet.
    pub(crate) fn converter(&self, format: &str) -> Converter {
        let sources = Sources { registry: Some(self.url.clone()), ..Sources::default() };
        Converter::new(Codec::new(&sources).unwrap(), format)
    }

    pub(crate) fn requests(&self) -> usize {
        self.requests.load(Ordering::SeqCst)
    }
}

fn serve(mut connection: &TcpStream, respond: &impl Fn(&str) -> Option<Value>) -> io::Result<()> {
    let lines = BufReader::new(connection).lines().map_while(Result::ok);
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    let path = head.first().and_then(|line| line.split(' ').nth(1)).ok_or(io::ErrorKind::UnexpectedEof)?;

    let (status, body) = match respond(path) {
        Some(body) => ("200 OK", body.to_string()),
        None => ("404 Not Found", json!({"message": "Schema not found"}).to_string()),
    };
    let response = format!("HTTP/1.0 {status}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    connection.write_all(response.as_bytes())
}

/// A registry's response for an Avro schema. Each reference is a name, a subject and a version.
pub(crate) fn avro_response(schema: &Value, references: &[(&str, &str, u32)]) -> Value {
    let references: Vec<_> = references
        .iter()
        .map(|(name, subject, version)| json!({"name": name, "subject": subject, "version": version}))
        .collect();

    let mut response = json!({"schema": schema.to_string()});
    if !references.is_empty() {
        response["references"] = references.into();
    }
    response
}
