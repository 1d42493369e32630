//! Encodes and decodes the gRPC messages of a fetch stream without copying their records.
//!
//! tonic copies each message into one buffer at both ends. At replication factor 3, with two followers, that
//! makes four copies of every record. This codec produces the same wire format as tonic.

use std::task::{Context, Poll, ready};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use h2::RecvStream;
use minikafka_proto::replica::{FetchRequest, FetchResponse};
use minikafka_wire::Frame;
use prost::encoding::{WireType, encode_key, encode_varint};
use prost::{DecodeError, Message};

/// The path of the `Fetch` method of the `Replica` service.
pub(crate) const FETCH_PATH: &str = "/minikafka.replica.v1.Replica/Fetch";
pub(crate) const CONTENT_TYPE: &str = "application/grpc";

/// A compression flag and a length precede each gRPC message.
const PREFIX_BYTES: usize = 5;
/// The value of that flag for a message without compression.
const UNCOMPRESSED: u8 = 0;
/// The field numbers of `FetchResponse.partitions` and `PartitionData.batches`.
const PARTITIONS: u32 = 2;
const BATCHES: u32 = 8;
/// A batch of at least this size is sent from its own buffer. A smaller one is copied, because one system
/// call takes only a few buffers.
const SHARED_BATCH_BYTES: usize = 8 << 10;

/// Encodes a response as a gRPC message. Large batches are not copied: they become parts of the frame.
pub(crate) fn encode(mut response: FetchResponse) -> Frame {
    let length = response.encoded_len();
    let batches = response.partitions.iter().flat_map(|it| &it.batches);
    let shared: usize = batches.map(Bytes::len).filter(|size| *size >= SHARED_BATCH_BYTES).sum();
    let mut frame = Frame::default();
    let mut buffer = BytesMut::with_capacity(PREFIX_BYTES + length - shared);
    buffer.put_u8(UNCOMPRESSED);
    buffer.put_u32(u32::try_from(length).expect("a batch is smaller than 2 GiB"));

    // Protobuf allows fields in any order, so the repeated ones can follow the rest of their message.
    let partitions = std::mem::take(&mut response.partitions);
    response.encode_raw(&mut buffer);
    for mut partition in partitions {
        start_field(PARTITIONS, partition.encoded_len(), &mut buffer);
        let batches = std::mem::take(&mut partition.batches);
        partition.encode_raw(&mut buffer);
        for batch in batches {
            start_field(BATCHES, batch.len(), &mut buffer);
            if batch.len() < SHARED_BATCH_BYTES {
                buffer.put_slice(&batch);
            } else {
                frame.push(buffer.split().freeze());
                frame.push(batch);
            }
        }
    }
    frame.push(buffer.freeze());
    frame
}

pub(crate) fn record_bytes(message: &FetchResponse) -> usize {
    message.partitions.iter().flat_map(|it| &it.batches).map(Bytes::len).sum()
}

pub(crate) fn encode_request(request: &FetchRequest) -> Bytes {
    let length = request.encoded_len();
    let mut buffer = Vec::with_capacity(PREFIX_BYTES + length);
    buffer.put_u8(UNCOMPRESSED);
    buffer.put_u32(u32::try_from(length).expect("a session has a limited number of partitions"));
    request.encode_raw(&mut buffer);
    buffer.into()
}

/// Writes the tag and the length of a protobuf field. The caller appends its `length` bytes.
fn start_field(number: u32, length: usize, buffer: &mut BytesMut) {
    encode_key(number, WireType::LengthDelimited, buffer);
    encode_varint(length as u64, buffer);
}

/// Why received bytes are not a sequence of messages.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CodecError {
    #[error("a message has the compression flag {0}, but compression was not requested")]
    Compressed(u8),
    #[error(transparent)]
    Protobuf(#[from] DecodeError),
    #[error("a message has {length} bytes, more than {limit}")]
    TooLarge { length: usize, limit: usize },
    #[error("it ended within a message")]
    Truncated,
    #[error(transparent)]
    Http(#[from] h2::Error),
}

/// Reads the gRPC messages that arrive on an HTTP/2 stream.
#[derive(Debug)]
pub(crate) struct MessageReader {
    pub(crate) body: RecvStream,
    decoder: Decoder,
    limit: usize,
    /// The bytes of the body so far, including those of an incomplete message.
    pub(crate) body_bytes: u64,
}

impl MessageReader {
    /// Creates a reader for messages of up to `limit` bytes. Its memory grows only as bytes arrive.
    pub(crate) fn new(body: RecvStream, limit: usize) -> MessageReader {
        MessageReader { body, decoder: Decoder::default(), limit, body_bytes: 0 }
    }

    /// Returns the next message, or `None` after the last.
    pub(crate) fn poll_message<M: Message + Default>(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Result<Option<M>, CodecError>> {
        loop {
            if let Some(message) = self.decoder.decode()? {
                return Poll::Ready(Ok(Some(message)));
            }
            if let Some(length) = self.decoder.length.filter(|length| *length > self.limit) {
                return Poll::Ready(Err(CodecError::TooLarge { length, limit: self.limit }));
            }

            let Some(bytes) = ready!(self.body.poll_data(context)).transpose()? else {
                return Poll::Ready(if self.decoder.is_incomplete() {
                    Err(CodecError::Truncated)
                } else {
                    Ok(None)
                });
            };
            self.body.flow_control().release_capacity(bytes.len())?;
            self.body_bytes += bytes.len() as u64;
            self.decoder.push(bytes);
        }
    }
}

/// Splits received bytes into messages, whose batches are slices of those bytes.
#[derive(Debug, Default)]
struct Decoder {
    received: Frame,
    /// The length of the message whose prefix has been consumed.
    length: Option<usize>,
}

impl Decoder {
    fn push(&mut self, bytes: Bytes) {
        self.received.push(bytes);
    }

    /// Whether part of a message has been received.
    fn is_incomplete(&self) -> bool {
        self.length.is_some() || !self.received.is_empty()
    }

    /// Returns the next message if it is complete.
    fn decode<M: Message + Default>(&mut self) -> Result<Option<M>, CodecError> {
        if self.length.is_none() && self.received.len() >= PREFIX_BYTES {
            match self.received.get_u8() {
                UNCOMPRESSED => self.length = Some(self.received.get_u32() as usize),
                flag => return Err(CodecError::Compressed(flag)),
            }
        }
        let Some(length) = self.length.take_if(|length| *length <= self.received.len()) else {
            return Ok(None);
        };
        // Nearly every message lies in one contiguous buffer, which is faster to decode.
        Ok(Some(if length <= self.received.chunk().len() {
            M::decode(self.received.copy_to_bytes(length))?
        } else {
            M::decode((&mut self.received).take(length))?
        }))
    }
}

#[cfg(test)]
mod tests {
    use minikafka_proto::replica::{Diverging, PartitionData, TracedBatch};

    use super::*;

    fn response() -> FetchResponse {
        let partition = |sizes: &[usize]| PartitionData {
            topic_id: vec![7; 16].into(),
            high_watermark: 300,
            batches: sizes.iter().map(|size| (0..*size).map(|n| (n % 251) as u8).collect()).collect(),
            diverging: Some(Diverging { epoch: Some(3), end_offset: 9 }),
            traced: vec![TracedBatch { trace_id: vec![1; 16].into(), last_offset: 5, base_offset: Some(4) }],
            ..PartitionData::default()
        };
        let partitions = vec![partition(&[SHARED_BATCH_BYTES, 0, 70]), partition(&[]), partition(&[20_000])];
        FetchResponse { sequence: 4, last: true, partitions, ..FetchResponse::default() }
    }

    fn decode_all(parts: impl IntoIterator<Item = Bytes>) -> Result<Vec<FetchResponse>, CodecError> {
        let (mut decoder, mut messages) = (Decoder::default(), Vec::new());
        for part in parts {
            decoder.push(part);
            while let Some(message) = decoder.decode()? {
                messages.push(message);
            }
        }
        Ok(messages)
    }

    #[test]
    fn prost_reads_what_is_encoded() {
        let mut bytes = encode(response()).to_bytes();
        assert_eq!((bytes.get_u8(), bytes.get_u32() as usize), (0, bytes.len()));
        assert_eq!(FetchResponse::decode(bytes), Ok(response()));
    }

    #[test]
    fn messages_from_prost_are_decoded_however_they_are_split() {
        let (sent, mut bytes) = ([response(), FetchResponse::default(), response()], Vec::new());
        for message in &sent {
            bytes.put_u8(0);
            bytes.put_u32(message.encoded_len() as u32);
            bytes.extend(message.encode_to_vec());
        }
        for size in [1, 2, 3, 7, 4096, bytes.len() - 1, bytes.len()] {
            let parts = bytes.chunks(size).flat_map(|part| [Bytes::copy_from_slice(part), Bytes::new()]);
            assert_eq!(decode_all(parts).expect("valid"), sent, "parts of {size} bytes");
        }
    }

    #[test]
    fn large_batches_are_never_copied() {
        let sent = response();
        let received = decode_all(encode(sent.clone()).into_chunks()).expect("valid");
        let address = |message: &FetchResponse| message.partitions[2].batches[0].as_ptr();
        assert_eq!(address(&received[0]), address(&sent));
    }

    #[test]
    fn malformed_messages_are_errors() {
        let decode = |bytes: &'static [u8]| decode_all([Bytes::from(bytes)]);
        assert!(matches!(decode(&[1, 0, 0, 0, 0]), Err(CodecError::Compressed(1))));
        // The partition claims bytes of the next message.
        assert!(matches!(decode(&[0, 0, 0, 0, 2, 0x12, 5, 0, 0, 0, 0, 0]), Err(CodecError::Protobuf(_))));
        let mut decoder = Decoder::default();
        assert!(!decoder.is_incomplete());
        decoder.push(Bytes::from_static(&[0, 255, 255, 255, 255]));
        assert!(matches!(decoder.decode::<FetchResponse>(), Ok(None)) && decoder.is_incomplete());
    }
}
