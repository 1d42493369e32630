//! Encodes input and decodes output, with their formats or the commands of `--encode` and `--decode`.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;

use bytes::Bytes;
use minikafka_client::ConsumerRecord;
use minikafka_codec::Origin;

use super::Launcher;
use crate::error::Error;

const MAX_CACHED_BYTES: usize = 64 << 20;

/// Encodes the input and decodes the output. It caches the results of commands: all runs have the same input,
/// so each value needs only one process.
#[derive(Default)]
pub(crate) struct Codec {
    /// The output of a command, by its flag and its input.
    cache: RefCell<HashMap<(&'static str, Vec<u8>), Bytes>>,
    cached_bytes: Cell<usize>,
}

impl Codec {
    pub(crate) async fn encode(&self, launcher: &Launcher<'_>, value: String) -> Result<Bytes, Error> {
        match &launcher.options.encode {
            Some(script) => self.convert(launcher, "--encode", script, value.as_bytes()).await,
            None => launcher.options.formats.input_value.encode(value.into()).map_err(Error::input),
        }
    }

    /// Returns the text of an output record's value, or the value itself if it needs no decoding.
    pub(crate) async fn decode(
        &self,
        launcher: &Launcher<'_>,
        record: &ConsumerRecord,
    ) -> Result<Bytes, Error> {
        let value = &record.value.clone().unwrap_or_default();
        match &launcher.options.decode {
            Some(script) if !value.is_empty() => self.convert(launcher, "--decode", script, value).await,
            None if !value.is_empty() => {
                let formats = &launcher.options.formats;
                let origin = Origin { topic: &record.topic, part: "value", headers: &record.headers };
                let decoded =
                    formats.codec.decode(origin, &formats.output_value, value).await.map_err(|error| {
                        Error::Inconclusive(format!(
                            "cannot decode an output value (--output-value-format): {error}"
                        ))
                    })?;
                Ok(decoded.map_or_else(|| value.clone(), |it| it.text.into()))
            }
            _ => Ok(value.clone()),
        }
    }

    /// Returns the text of an output record's key. A key that cannot be decoded is returned unchanged,
    /// because a binary number can look as if it began with a schema id.
    pub(crate) async fn decode_key(&self, launcher: &Launcher<'_>, record: &ConsumerRecord) -> Bytes {
        let key = record.key.clone().unwrap_or_default();
        let origin = Origin { topic: &record.topic, part: "key", headers: &record.headers };
        let formats = &launcher.options.formats;
        let decoded = formats.codec.decode(origin, &formats.output_key, &key).await;
        decoded.ok().flatten().map_or(key, |it| it.text.into())
    }

    /// Pipes `value` through `script`, the command of `flag`, unless the result is cached.
    async fn convert(
        &self,
        launcher: &Launcher<'_>,
        flag: &'static str,
        script: &str,
        value: &[u8],
    ) -> Result<Bytes, Error> {
        let key = (flag, value.to_vec());
        if let Some(converted) = self.cache.borrow().get(&key) {
            return Ok(converted.clone());
        }
        let converted = Bytes::from(launcher.pipe(script, value).await.map_err(|error| error.of(flag))?);
        if self.cached_bytes.get() < MAX_CACHED_BYTES {
            self.cached_bytes.update(|bytes| bytes + value.len() + converted.len());
            self.cache.borrow_mut().insert(key, converted.clone());
        }
        Ok(converted)
    }
}
