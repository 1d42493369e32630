//! Tests of the protocol codec, in one binary.

mod layouts;
mod public_api;
mod recorded;
mod second_codec;
mod support;
