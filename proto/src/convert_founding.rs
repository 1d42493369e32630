//! A founding on the wire: its id and its time, or no bytes for none.

use bytes::{Buf, Bytes};
use minikafka_model::{Founding, Uuid, WallMs};

pub fn encode_founding(founding: Option<Founding>) -> Bytes {
    founding.map(|it| [&it.id.to_bytes()[..], &it.time.0.to_be_bytes()].concat().into()).unwrap_or_default()
}

pub fn decode_founding(mut bytes: &[u8]) -> Option<Founding> {
    Some(Founding::new(Uuid(bytes.try_get_u128().ok()?), WallMs(bytes.try_get_i64().ok()?)))
}
