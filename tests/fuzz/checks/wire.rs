//! Kafka requests and responses.

use bytes::{Buf, Bytes};
use minikafka_wire::api::rewrite;
use minikafka_wire::api_versions::ApiVersionsRequest;
use minikafka_wire::fetch::FetchRequest;
use minikafka_wire::seed::{UnknownTags, sample};
use minikafka_wire::{APIS, ApiKey, Direction, RequestFrame, decode_response, peek_correlation_id};

use super::Target;
use super::fixtures::oracle;

/// A request frame without its length.
pub const REQUEST: Target = Target { check: request, seeds: || seeds(Direction::Request) };
/// API key, version, and a response frame without its length.
pub const RESPONSE: Target = Target { check: response, seeds: || seeds(Direction::Response) };

fn request(data: &[u8]) -> Option<()> {
    let frame = RequestFrame::parse(Bytes::copy_from_slice(data)).ok()?;
    round_trip(frame.key, Direction::Request, frame.version, &frame.body())
}

fn response(data: &[u8]) -> Option<()> {
    let mut frame = Bytes::copy_from_slice(data);
    let key = ApiKey::from_code(frame.try_get_i16().ok()?)?;
    let version = frame.try_get_i16().ok().filter(|version| key.api().versions.contains(*version))?;
    let id = peek_correlation_id(&frame).ok()?;
    // These two cover every form of the response header.
    match key {
        ApiKey::ApiVersions => drop(decode_response::<ApiVersionsRequest>(&frame, id, version)),
        ApiKey::Fetch => drop(decode_response::<FetchRequest>(&frame, id, version)),
        _ => {}
    }
    let body = frame.slice_ref(frame.get(header_bytes(key, Direction::Response, version)..)?);
    round_trip(key, Direction::Response, version, &body)
}

/// Encoding drops unknown tags and redundant bytes once; after that the bytes are stable.
fn round_trip(key: ApiKey, direction: Direction, version: i16, body: &Bytes) -> Option<()> {
    let encoded = rewrite(key, direction, version, body).ok()?;
    assert_eq!(rewrite(key, direction, version, &encoded).unwrap(), encoded);
    Some(())
}

/// The size of a minimal header after API key and version.
fn header_bytes(key: ApiKey, direction: Direction, version: i16) -> usize {
    let flexible = key.api().is_flexible(version);
    match direction {
        Direction::Request => 6 + usize::from(flexible),
        Direction::Response => 4 + usize::from(flexible && key != ApiKey::ApiVersions),
    }
}

fn seeds(direction: Direction) -> Vec<Vec<u8>> {
    let mut seeds = Vec::new();
    for line in String::from_utf8(oracle("wire", ".jsonl").concat()).unwrap().lines() {
        let exchange: serde_json::Value = serde_json::from_str(line).unwrap();
        let frame = |name: &str| -> Option<Vec<u8>> {
            let hex = exchange[name].as_str()?;
            (8..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).ok()).collect()
        };
        let (Some(request), Some(response)) = (frame("request"), frame("response")) else { continue };
        seeds.push(match direction {
            Direction::Request => request,
            Direction::Response => [&request[..4], &response].concat(),
        });
    }
    for api in APIS.iter() {
        for version in api.versions.iter() {
            let header = vec![0; header_bytes(api.key, direction, version)];
            let body =
                sample(api.table(direction), version, api.is_flexible(version), 1, UnknownTags::Present);
            seeds.push([&api.key.code().to_be_bytes()[..], &version.to_be_bytes(), &header, &body].concat());
        }
    }
    seeds
}
