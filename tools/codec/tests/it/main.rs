//! Tests of the codec through its public interface, in one binary.
//!
//! The right bytes and values are those of fastavro and Google's Protobuf library.
//! `tests/harness/record_codec_samples.py` records them in `tests/data`.

mod avro;
mod converter;
mod edits;
mod generated_avro;
mod lookups;
mod malformed;
mod mock_registry;
mod protobuf;
mod samples;
mod scalars;
