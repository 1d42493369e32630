//! Encodes and decodes requests and responses with their headers.

use bytes::Bytes;
use minikafka_model::ErrorCode;

use crate::api_table::{Api, ApiKey, Direction, MessageVisitor, Request, Response, visit};
use crate::codec::Codec;
use crate::messages::api_versions::{ApiVersion, ApiVersionsResponse};
use crate::table::Type;
use crate::writer::LENGTH_PREFIX_BYTES;
use crate::{Frame, Problem, Reader, Versions, WireError, Writer};

/// The count of tagged fields in the headers that this codec writes.
const NO_TAGGED_FIELDS: u32 = 0;

/// A request whose header is parsed and whose body is not. The broker chooses the handler from the header.
#[derive(Debug, Clone)]
pub struct RequestFrame {
    /// The API, which is one that brokers serve.
    pub key: ApiKey,
    /// The version of the API, which is a supported one.
    pub version: i16,
    /// Chosen by the client, repeated in the response.
    pub correlation_id: i32,
    /// The client id. Invalid UTF-8 is replaced by U+FFFD.
    pub client_id: Option<String>,
    frame: Bytes,
    /// Where the body begins in `frame`.
    body_at: usize,
}

/// A request that cannot be handed to a handler.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RequestRefusal {
    /// The header is malformed. Close the connection.
    #[error("request header: {0}")]
    Malformed(#[from] WireError),
    /// The API is not served. Close the connection, as Kafka does.
    #[error("API key {key} version {version} is not served{}", of_client(client_id.as_deref()))]
    UnknownApi {
        /// The API key in the request.
        key: i16,
        /// The version in the request.
        version: i16,
        /// The client id, as far as the header could be read.
        client_id: Option<String>,
    },
    /// The API is served, but not in this version. Close the connection, as Kafka does.
    #[error("{key} version {version} is not supported, only {supported}{}", of_client(client_id.as_deref()))]
    UnsupportedVersion {
        key: ApiKey,
        /// The version in the request.
        version: i16,
        /// The versions that are served.
        supported: Versions,
        /// The client id, as far as the header could be read.
        client_id: Option<String>,
    },
    /// An unknown ApiVersions version. Respond with [`encode_api_versions_fallback`] and keep the connection
    /// open.
    #[error("ApiVersions version {version} is not supported, only {}", ApiKey::ApiVersions.api().versions)]
    ApiVersionsFallback {
        /// The version in the request.
        version: i16,
        /// To be repeated in the response.
        correlation_id: i32,
    },
}

/// The suffix of an error message that names the client, if it is known.
fn of_client(client_id: Option<&str>) -> String {
    client_id.map_or_else(String::new, |id| format!(" (client id {id:?})"))
}

impl RequestFrame {
    /// Parses the header of a frame without its length prefix, and checks that the API and version are
    /// served.
    ///
    /// # Errors
    /// The request cannot be handled. Each [`RequestRefusal`] says what to do instead.
    pub fn parse(frame: Bytes) -> Result<RequestFrame, RequestRefusal> {
        let header = RequestHeader::read(&frame)?;
        let RequestHeader { key: code, version, correlation_id, .. } = header;
        let Some(api) = ApiKey::from_code(code).map(ApiKey::api).filter(|api| api.served) else {
            return Err(RequestRefusal::UnknownApi { key: code, version, client_id: header.client_id });
        };
        if !api.versions.contains(version) {
            return Err(match api.key {
                ApiKey::ApiVersions => RequestRefusal::ApiVersionsFallback { version, correlation_id },
                key => {
                    let supported = api.versions;
                    RequestRefusal::UnsupportedVersion {
                        key,
                        version,
                        supported,
                        client_id: header.client_id,
                    }
                }
            });
        }
        let RequestHeader { client_id, body_at, .. } = header;
        Ok(RequestFrame { key: api.key, version, correlation_id, client_id, frame, body_at })
    }

    /// The body, not decoded.
    pub fn body(&self) -> Bytes {
        self.frame.slice(self.body_at..)
    }

    /// Reads the body. Record sets in it are slices of the frame. Bytes after the body are ignored, as in
    /// Kafka.
    ///
    /// # Errors
    /// The body is malformed. The caller should close the connection, as Kafka does.
    ///
    /// # Panics
    /// If `R` is not the request type of [`RequestFrame::key`].
    pub fn decode<R: Request>(&self) -> Result<R, WireError> {
        self.decode_within(usize::MAX)
    }

    /// Like [`RequestFrame::decode`], but allocates at most the frame's length plus `overhead` bytes.
    ///
    /// # Errors
    /// The body is malformed or has too many elements.
    ///
    /// # Panics
    /// As [`RequestFrame::decode`].
    pub fn decode_within<R: Request>(&self, overhead: usize) -> Result<R, WireError> {
        assert_eq!(R::KEY, self.key, "decoded as another API than its header says");
        let memory = self.frame.len().saturating_add(overhead);
        read_body_within(self.key.api(), self.version, &self.frame, self.body_at, memory)
    }
}

/// The request header, as far as it could be parsed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestHeader {
    /// Number of the API.
    pub key: i16,
    /// Version of the API.
    pub version: i16,
    /// Chosen by the client.
    pub correlation_id: i32,
    pub client_id: Option<String>,
    /// Where the body begins.
    body_at: usize,
}

impl RequestHeader {
    /// Reads a request header: version 2 (with tagged fields) for flexible versions of a known API, else
    /// version 1. Where the API or the version is unknown only the first eight bytes are required.
    ///
    /// # Errors
    /// The header is truncated, or has an invalid length field.
    pub fn read(frame: &Bytes) -> Result<RequestHeader, WireError> {
        let mut from = Reader::new(frame, 0, false);
        Self::read_from(&mut from).map_err(|error| error.in_message("request header", 2))
    }

    /// Where in the frame the body begins.
    pub fn body_at(&self) -> usize {
        self.body_at
    }

    fn read_from(from: &mut Reader<'_>) -> Result<RequestHeader, WireError> {
        let key = from.int16().map_err(|error| error.in_field("RequestApiKey"))?;
        let version = from.int16().map_err(|error| error.in_field("RequestApiVersion"))?;
        let correlation_id = from.int32().map_err(|error| error.in_field("CorrelationId"))?;
        let client_id = from.string().map_err(|error| error.in_field("ClientId"));
        // The layout of the rest of the header depends on the API and version. If either is unknown, the
        // request will be refused, and the client id only serves the error message. A failure to read it is
        // then ignored.
        let known_api = ApiKey::from_code(key).map(ApiKey::api).filter(|api| api.versions.contains(version));
        let client_id = match known_api {
            Some(api) => {
                let client_id = client_id?;
                if api.is_flexible(version) {
                    // Skip the tagged fields of the header.
                    from.tagged(|_, _| Ok(()))?;
                }
                client_id
            }
            None => client_id.ok().flatten(),
        };
        Ok(RequestHeader { key, version, correlation_id, client_id, body_at: from.position() })
    }
}

/// The message's name for errors, for example `ProduceRequest`.
fn name_of<T: Codec>(api: &Api) -> &'static str {
    match T::TYPE {
        Type::Struct(table) => table.name,
        _ => api.name,
    }
}

fn check_version<T: Codec>(api: &Api, version: i16) -> Result<(), WireError> {
    if api.versions.contains(version) {
        return Ok(());
    }
    let error = WireError::new(0, Problem::UnsupportedVersion(api.versions));
    Err(error.in_message(name_of::<T>(api), version))
}

fn read_body<T: Codec>(api: &Api, version: i16, frame: &Bytes, body_at: usize) -> Result<T, WireError> {
    read_body_within(api, version, frame, body_at, usize::MAX)
}

/// Decodes the body that starts at `body_at`, allocating at most `memory` bytes.
fn read_body_within<T: Codec>(
    api: &Api,
    version: i16,
    frame: &Bytes,
    body_at: usize,
    memory: usize,
) -> Result<T, WireError> {
    check_version::<T>(api, version)?;
    let mut from = Reader::new(frame, version, api.is_flexible(version)).starting_at(body_at).within(memory);
    T::read(&mut from, false).map_err(|error| error.in_message(name_of::<T>(api), version))
}

/// Appends the body to a writer that holds the header, and finishes the frame.
fn write_body<T: Codec>(api: &Api, version: i16, mut to: Writer, body: &T) -> Result<Frame, WireError> {
    check_version::<T>(api, version)?;
    body.write(&mut to, false);
    to.finish().map_err(|error| error.in_message(name_of::<T>(api), version))
}

/// Encodes a client's request as a frame.
///
/// Fields that the version does not have are silently omitted. The caller must check whether that matters.
///
/// # Errors
/// The version is not supported, or a string or array does not fit its length field.
pub fn encode_request<R: Request>(
    correlation_id: i32,
    client_id: Option<&str>,
    version: i16,
    request: &R,
) -> Result<Frame, WireError> {
    let api = R::KEY.api();
    let flexible = api.is_flexible(version);
    let mut to = Writer::new(version, flexible);
    to.int16(api.key.code());
    to.int16(version);
    to.int32(correlation_id);
    to.short_string(client_id);
    if flexible {
        to.uvarint(NO_TAGGED_FIELDS);
    }
    write_body(api, version, to, request)
}

/// Encodes a broker's response as a frame. Large record sets are not copied.
///
/// # Errors
/// The version is not supported, or a string or array does not fit its length field.
pub fn encode_response<R: Response>(
    correlation_id: i32,
    version: i16,
    response: &R,
) -> Result<Frame, WireError> {
    let api = R::KEY.api();
    let mut to = Writer::new(version, api.is_flexible(version));
    to.int32(correlation_id);
    if response_header_is_flexible(api, version) {
        to.uvarint(NO_TAGGED_FIELDS);
    }
    write_body(api, version, to, response)
}

/// The response to an unknown ApiVersions version: a version 0 body with `UNSUPPORTED_VERSION` and only the
/// range of ApiVersions.
pub fn encode_api_versions_fallback(correlation_id: i32) -> Frame {
    let versions = ApiKey::ApiVersions.api().versions;
    let supported_range = ApiVersion {
        api_key: ApiKey::ApiVersions.code(),
        min_version: versions.min,
        max_version: versions.max,
    };
    let response = ApiVersionsResponse {
        error_code: ErrorCode::UnsupportedVersion.code(),
        api_keys: vec![supported_range],
        ..ApiVersionsResponse::default()
    };
    encode_response(correlation_id, 0, &response).expect("version 0 is written, and one row fits")
}

/// Decodes the response to a request of type `R` from a frame without its length prefix. An ApiVersions
/// response with `UNSUPPORTED_VERSION` is always decoded as version 0.
///
/// # Errors
/// The response is malformed or has the wrong correlation id.
pub fn decode_response<R: Request>(
    frame: &Bytes,
    correlation_id: i32,
    version: i16,
) -> Result<R::Response, WireError> {
    let api = R::KEY.api();
    let mut from = Reader::new(frame, version, false);
    let in_header = |error: WireError| error.in_message("response header", 1);
    let found = from.int32().map_err(in_header)?;
    if found != correlation_id {
        let error = WireError::new(0, Problem::Correlation { expected: correlation_id, found });
        return Err(in_header(error));
    }
    if response_header_is_flexible(api, version) {
        from.tagged(|_, _| Ok(())).map_err(in_header)?;
    }
    let body_at = from.position();
    if api.key == ApiKey::ApiVersions && from.int16() == Ok(ErrorCode::UnsupportedVersion.code()) {
        // A broker that does not support the requested version answers in the format of version 0. Some, such
        // as librdkafka's mock cluster, send a body that does not decode in that format. Substitute a body
        // that has only the error code.
        return read_body(api, 0, frame, body_at)
            .or_else(|_| read_body(api, 0, &Bytes::from_static(UNSUPPORTED_VERSION_BODY), 0));
    }
    read_body(api, version, frame, body_at)
}

/// The body of an ApiVersions response of version 0, with UNSUPPORTED_VERSION (35) and an empty list of APIs.
const UNSUPPORTED_VERSION_BODY: &[u8] = &[0, 35, 0, 0, 0, 0];

/// Reads the correlation id of a response, by which a client finds the request.
///
/// # Errors
/// The frame is shorter than four bytes.
pub fn peek_correlation_id(frame: &Bytes) -> Result<i32, WireError> {
    Reader::new(frame, 0, false).int32().map_err(|error| error.in_message("response header", 0))
}

/// Whether a response header has tagged fields. The header of an ApiVersions response never does, because the
/// client does not yet know which versions the broker supports.
fn response_header_is_flexible(api: &Api, version: i16) -> bool {
    api.key != ApiKey::ApiVersions && api.is_flexible(version)
}

/// Decodes and re-encodes a body of any known API, for tests and fuzzers. `body` must not include a header.
///
/// # Errors
/// The body is malformed.
pub fn rewrite(key: ApiKey, direction: Direction, version: i16, body: &Bytes) -> Result<Bytes, WireError> {
    visit(key, direction, Rewrite { api: key.api(), version, body })
}

struct Rewrite<'a> {
    api: &'static Api,
    version: i16,
    body: &'a Bytes,
}

impl MessageVisitor for Rewrite<'_> {
    type Output = Result<Bytes, WireError>;

    fn visit<T: Codec>(self) -> Self::Output {
        let Rewrite { api, version, body } = self;
        let value: T = read_body(api, version, body, 0)?;
        let to = Writer::new(version, api.is_flexible(version));
        Ok(write_body(api, version, to, &value)?.to_bytes().slice(LENGTH_PREFIX_BYTES..))
    }
}
